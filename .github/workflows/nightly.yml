name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      seeds: ${{ steps.draw.outputs.seeds }}
    steps:
      - id: draw
        run: echo "seeds=[$(shuf -i 1-1000000000 -n 3 | paste -sd,)]" >>"$GITHUB_OUTPUT"

  # Replay a failure with the seed in the job's name: HOLDFAST_SEED=N .ci/run
  test:
    needs: seeds
    strategy:
      fail-fast: false
      matrix:
        seed: ${{ fromJSON(needs.seeds.outputs.seeds) }}
    uses: ./.github/workflows/ci.yml
    with:
      seed: ${{ format('{0}', matrix.seed) }}

  random:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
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
      - run: npm ci
      - run: npm run test:random -- 30
