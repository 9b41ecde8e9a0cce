name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      full:
        description: Whether to add the planted bugs and the long runs, on a random seed.
        type: boolean

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # These only detect a hang. CONTRIBUTING.md says how long the checks take.
    timeout-minutes: ${{ inputs.full && 240 || 120 }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(inputs.full && '["checks", "histories", "crashes", "stores", "bugs", "wine"]' || '["checks"]') }}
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
      - run: .ci/run ${{ inputs.full && format('--full {0}', matrix.part) || '' }}

  readme:
    runs-on: ${{ matrix.host }}
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        host: [macos-15, windows-2025, ubuntu-24.04-arm]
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
      - run: npm ci && npm start -- --all-combinations
      - run: npm test
      # Without its engine, a protocol's tests would be skipped.
      - run: node cluster/scripts/build-engines.ts --require
      - run: npm run test:cluster
