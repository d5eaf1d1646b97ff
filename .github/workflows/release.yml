# Publishes the archives, the Debian packages, the images, the Helm chart and the manifests for a version tag.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  tag:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: broker/flotilla/packaging/publish --check "$GITHUB_REF_NAME"

  checks:
    needs: tag
    uses: ./.github/workflows/ci.yml

  build:
    needs: tag
    runs-on: ubuntu-24.04
    # The program is compiled three times: twice for x86-64, with profile-guided optimisation, and once for ARM64.
    timeout-minutes: 330
    # The scripts install their tools from Debian, and the tests create namespaces.
    container:
      image: rust:1.95.0-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/package static arm64 contents mixed
      # An artifact would lose the file modes and the symbolic links.
      - run: tar -cf packages.tar -C target/packaging packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: packages.tar

  publish:
    needs: [checks, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
      IMAGE: ghcr.io/${{ github.repository }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: tar -xpf packages.tar
      - run: buildah login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}" <<<"$GH_TOKEN"
      # The name of an image must be in lower case.
      - run: broker/flotilla/packaging/publish "$GITHUB_REF_NAME" packages "docker://${IMAGE,,}"
