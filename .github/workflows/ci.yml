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
    timeout-minutes: ${{ inputs.full && 90 || 45 }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(inputs.full && '["checks", "histories", "crashes", "stores", "bugs"]' || '["checks"]') }}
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
          go-version-file: cluster/engines/etcd-raft/go.mod
          cache-dependency-path: "**/go.sum"
      - run: .ci/run ${{ inputs.full && format('--full {0}', matrix.part) || '' }}

  macos:
    runs-on: macos-15
    timeout-minutes: 30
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
          go-version-file: cluster/engines/etcd-raft/go.mod
          cache-dependency-path: "**/go.sum"
      - run: npm ci && npm start
      # Without its engine, a protocol's tests would be skipped.
      - run: npm run build:engines -- --require
      - run: npm test
