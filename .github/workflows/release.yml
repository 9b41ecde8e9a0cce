name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      full: true

  # Builds without permission to write, because it runs the code of dependencies.
  pack:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: cluster/engines/etcd-raft/go.mod
          cache: false
      - run: npm ci
      - run: scripts/pack-release.sh "$GITHUB_REF_NAME" release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release
          if-no-files-found: error

  publish:
    needs: [test, pack]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - run: >-
          gh release create "$GITHUB_REF_NAME" release/* --repo "$GITHUB_REPOSITORY" --verify-tag
          --notes 'Download the tarball of holdfast, which includes the crash tests, and that of holdfast-cluster if you
          need it. Commit them to the folder "vendor" of your project, and run "npm install ./vendor/holdfast-*.tgz".
          Packages with these names on npm are not this project.
          holdfast-docs has the guides and the API reference: unpack it, and open index.html.
          CHANGELOG.md lists the changes.'
        env:
          GH_TOKEN: ${{ github.token }}
