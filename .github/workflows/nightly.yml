name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      full: true

  random:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - uses: actions/setup-go@v6
        with:
          go-version-file: cluster/engines/etcd-raft/go.mod
          cache-dependency-path: "**/go.sum"
      - run: npm ci
      - run: HOLDFAST_EFFORT=10 npm run test:random -- 30 .property.ts .model.ts
