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
      - uses: actions/checkout@v4
      - uses: actions/setup-dotnet@v4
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
      - run: dotnet restore Firecloud.sln --locked-mode
      - run: scripts/pack.sh --platforms all -p:ContinuousIntegrationBuild=true build/release
      - name: Check that the archive and the image start
        run: |
          tar -xzf build/release/firecloud-*-linux-x64.tar.gz -C build
          build/firecloud/firecloud --version
          docker load --input build/release/firecloud-*-linux-x64-image.tar
          docker run --rm "$(docker images --quiet firecloud)" --version
      - uses: actions/upload-artifact@v4
        with:
          name: firecloud
          path: build/release
          compression-level: 0
          if-no-files-found: error
