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
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@v2
      - run: ${{ matrix.command }}
