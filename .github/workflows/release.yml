# Pushing a tag such as v0.4.0 builds the packages and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # The binaries require the glibc of the machine that builds them: 2.36 here.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - name: Build the packages
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          cargo install --locked cargo-deb@3.8.0
          cli/deploy/package
      - name: Install the package, and check that the tag is its version
        run: |
          dpkg --install target/artefacts/*.deb
          ifrit demo
          test "$(ifrit --version)" = "ifrit ${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          if-no-files-found: error
          path: |
            target/artefacts/*.tar.gz
            target/artefacts/*.deb
            target/artefacts/SHA256SUMS

  release:
    needs: [ci, packages]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*.tar.gz ./*.deb SHA256SUMS
