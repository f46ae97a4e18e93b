# Builds the release artifacts and attaches them to the workflow run. It pushes to no package feed or container registry.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

  artifacts:
    needs: tests
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-dotnet@a98b56852c35b8e3190ac28c8c2271da59106c68 # v6.0.0
        with:
          global-json-file: global.json
      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: |
          version="$(dotnet msbuild Firecloud.Host -getProperty:Version)"
          if [[ "$GITHUB_REF_NAME" != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Directory.Build.props sets the version $version."
            exit 1
          fi
      - name: Check the lock files and the dependency advisories
        run: dotnet restore Firecloud.sln --locked-mode -p:WarningsNotAsErrors=
      - run: scripts/pack.sh --platforms all -p:ContinuousIntegrationBuild=true build/release
      - name: Check that the archive and the image start
        run: |
          tar -xzf build/release/firecloud-*-linux-x64.tar.gz -C build
          build/firecloud/firecloud --version
          podman load --input build/release/firecloud-*-image.tar
          podman run --rm "$(podman images --quiet firecloud)" --version
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: firecloud
          path: build/release
          compression-level: 0
          if-no-files-found: error
