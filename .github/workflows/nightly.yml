# Runs the checks that take too long for every change.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: New seeds of every swarm
            command: scripts/sim.sh --minutes 60 --first "${GITHUB_RUN_NUMBER}000000000"
          # The soak tests need root to install packages and to create network namespaces.
          - name: Soak tests and patched mutants
            command: sudo --preserve-env env "PATH=$PATH" scripts/test.sh --soak --install --no-skips
          # Ordinary builds only warn, so that a new advisory does not break an existing commit.
          - name: Dependency advisories
            command: dotnet restore Firecloud.sln --force -p:WarningsNotAsErrors=
          - name: Packages with the newest dependencies
            command: scripts/dependency-test.sh
          - name: Upgrade from the previous release
            command: scripts/upgrade-test.sh
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
      - uses: actions/setup-dotnet@a98b56852c35b8e3190ac28c8c2271da59106c68 # v6.0.0
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      - run: ${{ matrix.command }}
        env:
          FIRECLOUD_TEST_RESULTS: ${{ runner.temp }}/results
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: failure()
        with:
          name: test-results-${{ strategy.job-index }}
          path: ${{ runner.temp }}/results
          if-no-files-found: ignore
