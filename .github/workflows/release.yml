# For a tag such as v0.2.0, attaches the packages of the broker and the client libraries to the
# release, and pushes the image. It publishes to no package registry.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  broker:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The binary needs at least the C library that it was built with: that of Debian 12.
    container: rust:1.100-bookworm
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup component add llvm-tools
      - run: examples/deploy/optimize
      - name: Compare the tag with the version
        run: test "$(target/optimized/dist/millrace --version)" = "millrace ${GITHUB_REF_NAME#v}"
      - run: examples/deploy/package target/optimized/dist/millrace packages
        env:
          DEBFULLNAME: The Millrace authors
          DEBEMAIL: ${{ github.repository_owner }}@users.noreply.github.com
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: packages
          if-no-files-found: error

  clients:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Install Python and Maven
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends python3-venv default-jdk-headless maven \
            libgoogle-gson-java junit4 libsurefire-java libmaven-{compiler,jar,resources}-plugin-java
      - name: Build the packages, and compare the tag with their versions
        run: broker/clients/package packages "${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-clients
          path: packages
          if-no-files-found: error

  # Pushes an untagged image for each architecture, once all packages are built.
  image:
    needs: [broker, clients]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: packages
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Build the image from the tarball, start it, and push it
        run: |
          mkdir unpacked
          tar --extract --strip-components 1 --directory unpacked --file packages/*-linux.tar.gz
          docker buildx create --use
          build() {
            docker buildx build --file examples/deploy/Containerfile --build-context build=unpacked \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --provenance=false "$@" .
          }
          build --load --tag millrace
          test "$(docker run --rm millrace --version)" = "millrace ${GITHUB_REF_NAME#v}"
          image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/millrace
          build --metadata-file built.json \
            --output "type=image,name=$image,push-by-digest=true,name-canonical=true,push=true"
          jq --exit-status --raw-output '."containerimage.digest"' built.json >"digest-$RUNNER_ARCH"
      - uses: actions/upload-artifact@v4
        with:
          name: digest-${{ runner.arch }}
          path: digest-*
          if-no-files-found: error

  tag-image:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: digest-*
          merge-multiple: true
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Give both images one tag
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/millrace
          docker buildx imagetools create --tag "$image:${GITHUB_REF_NAME#v}" \
            "$image@$(cat digest-X64)" "$image@$(cat digest-ARM64)"

  publish:
    needs: [broker, clients]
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
          pattern: packages-*
          merge-multiple: true
      - run: sha256sum millrace* >SHA256SUMS
      - name: Create the release unless it exists
        run: gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes
      - run: gh release upload "$GITHUB_REF_NAME" --clobber millrace* SHA256SUMS
