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
          # Other builds only warn, so that a new advisory does not break an existing commit.
          - name: Dependency advisories
            command: dotnet restore Firecloud.sln --force -p:WarningsNotAsErrors=
          - name: Upgrade from the latest release, if there is one
            command: if tag="$(git describe --tags --abbrev=0 --match 'v*')"; then scripts/upgrade-test.sh "$tag"; fi
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@v2
      - run: ${{ matrix.command }}
        env:
          FIRECLOUD_TEST_RESULTS: ${{ runner.temp }}/results
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-results-${{ strategy.job-index }}
          path: ${{ runner.temp }}/results
          if-no-files-found: ignore
