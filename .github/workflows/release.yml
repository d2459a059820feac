# Publishes a release from a tag such as v1.2.3: binaries and packages on GitHub, and the image and the Helm chart in the
# repository owner's namespace on ghcr.io. Nothing is published unless all checks pass.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - name: Check that the tag matches the version in Cargo.toml
        run: |
          version=$(cargo metadata --format-version 1 --no-deps | jq -r '.packages[] | select(.name == "cli") | .version')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but the version in Cargo.toml is $version."
            exit 1
          fi

  checks:
    needs: version
    uses: ./.github/workflows/ci.yml

  build:
    needs: checks
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      matrix:
        include:
          - {architecture: amd64, flags: --pgo}
          # Profile-guided optimisation benchmarks the binary, so it is not available when cross-compiling.
          - {architecture: arm64, flags: --target aarch64-unknown-linux-gnu}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: packages
          create-args: --channel conda-forge syft
      - name: Install the build tools
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y gcc-aarch64-linux-gnu help2man libc6-dev-arm64-cross podman qemu-user
          rustup component add llvm-tools
          rustup target add aarch64-unknown-linux-gnu
      - run: micromamba run --name packages cargo xtask dist ${{ matrix.flags }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: target/packages
          if-no-files-found: error

  test-arm:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {path: packages}
      - uses: actions/setup-python@v5
        with: {python-version-file: .python-version}
      - run: sudo apt-get update -q && sudo apt-get install -q -y qemu-user
      # Artifacts do not keep their file modes.
      - run: install packages/amd64/trimaran-*-linux-amd64 "$RUNNER_TEMP/trimaran"
      - run: python3 -B interop/programs/arm.py "$RUNNER_TEMP/trimaran" --packages packages/arm64

  publish:
    needs: test-arm
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {path: packages}
      - name: Choose the published names
        # Registries only accept lowercase names.
        run: |
          {
            echo "VERSION=${GITHUB_REF_NAME#v}"
            echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}"
            echo "CHARTS=oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >> "$GITHUB_ENV"
      - name: Package the chart and collect the release files
        run: |
          mkdir release
          for architecture in amd64 arm64; do
            (cd "packages/$architecture" && sha256sum --check SHA256SUMS)
          done
          cp packages/*/trimaran* release
          yq --inplace '.image.repository = strenv(IMAGE)' deploy/helm/trimaran/values.yaml
          helm package deploy/helm/trimaran --version "$VERSION" --app-version "$VERSION" --destination release
          (cd release && sha256sum trimaran* > SHA256SUMS)
      - name: Publish the multi-architecture image
        run: |
          podman login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          podman manifest create release
          for archive in release/*.image.tar; do
            podman manifest add release "docker-archive:$archive"
          done
          podman manifest push --all release "docker://$IMAGE:$VERSION"
      - name: Publish the chart
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm push "release/trimaran-$VERSION.tgz" "$CHARTS"
      - name: Create the GitHub release
        run: |
          gh release create "$GITHUB_REF_NAME" release/* --verify-tag --title "Trimaran $VERSION" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
