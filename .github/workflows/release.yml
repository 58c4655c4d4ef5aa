# Publishes the artefacts of a tag such as v0.11.0 as a GitHub release.
# Untested: this workflow is checked with actionlint, and has never run on GitHub. Nothing has been built on arm64.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  gate:
    uses: ./.github/workflows/gate.yml
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: ./.github/actions/tools
      - run: test "$GITHUB_REF_NAME" = "v$(tools/version)"
      - run: deploy/release
      - run: sudo --preserve-env env "PATH=$PATH" tools/check-release
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/release-files
  publish:
    needs: [gate, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
      # Both runners make the chart and the client packages. The copies of amd64 are published.
      - run: |
          cp ubuntu-24.04-arm/*arm64* ubuntu-24.04/
          cd ubuntu-24.04
          sha256sum thalweg* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes "See CHANGELOG.md." ./*
        env:
          GH_TOKEN: ${{ github.token }}
