name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-dotnet@a98b56852c35b8e3190ac28c8c2271da59106c68 # v6.0.0
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      # The integration tests need root to install packages and to create network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run

  # The other tests depend on Linux. docs/reference/platforms.md lists the differences.
  portable:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-dotnet@a98b56852c35b8e3190ac28c8c2271da59106c68 # v6.0.0
        with:
          global-json-file: global.json
      - run: dotnet build Firecloud.sln -c Release
      - run: >-
          dotnet test Firecloud.Tests -c Release --no-build --filter
          "Category!=Soak&(Tests.Protocol.|Tests.Wire.|Tests.Testing.|StoreConformanceTests|ConfigFilesTests|LocalClusterTests)"
      - run: dotnet test Firecloud.IntegrationTests -c Release --no-build --filter DevCommandTests
      - name: Run the cluster scripts with the Bash of macOS
        if: runner.os == 'macOS'
        run: |
          /bin/bash scripts/launch.sh
          /bin/bash scripts/firecloud put greeting hello
          /bin/bash scripts/kill.sh

  docs:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-dotnet@a98b56852c35b8e3190ac28c8c2271da59106c68 # v6.0.0
        with:
          global-json-file: global.json
      - run: scripts/docs.sh
