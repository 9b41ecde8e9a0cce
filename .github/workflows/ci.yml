name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      seed:
        description: Seed of the generated tests. By default, they use a fixed one.
        type: string

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
          cache: npm
      - uses: actions/setup-go@v6
        with:
          go-version-file: engines/etcd-raft/go.mod
          cache-dependency-path: "**/go.sum"
      - run: .ci/run
        env:
          HOLDFAST_SEED: ${{ inputs.seed }}
