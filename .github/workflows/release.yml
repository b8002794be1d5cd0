# Attaches the tarball and the Debian package to the release of a tag such as v0.2.0.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-24.04
    # The binary needs at least the C library that it was built with: that of Debian 12.
    container: rust:1.95-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: cargo build --locked --profile dist -p millrace
      - name: Compare the tag with the version
        run: test "$(target/dist/millrace --version)" = "millrace ${GITHUB_REF_NAME#v}"
      - run: examples/deploy/package target/dist/millrace packages
        env:
          DEBFULLNAME: The Millrace authors
          DEBEMAIL: ${{ github.repository_owner }}@users.noreply.github.com
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: packages
          if-no-files-found: error

  publish:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: sha256sum millrace* >SHA256SUMS
      - name: Create the release unless it exists
        run: gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes
      - run: gh release upload "$GITHUB_REF_NAME" --clobber millrace* SHA256SUMS
