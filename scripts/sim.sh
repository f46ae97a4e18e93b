#!/usr/bin/env bash
# Runs the deterministic simulator or the model checker, which docs/internals/testing.md describes.
# The exit code is 1 if a violation was found, and 2 if an argument is invalid.
set -euo pipefail
cd "$(dirname "$0")/.."

usage() {
    cat <<'TEXT'
usage: scripts/sim.sh --seed N [--log]            replay one run (--log prints every event)
       scripts/sim.sh --runs N [--first SEED]     simulate N runs with consecutive seeds starting at SEED (default: a new seed)
       scripts/sim.sh --minutes M [--first SEED]  simulate new runs for M minutes
       scripts/sim.sh --measure N                 measure how many of N schedules it takes to detect each mutant
       scripts/sim.sh --measure N --commit-log    measure only the mutants of the commit log
       scripts/sim.sh --update                    update the seeds that detect the mutants, and the generated reference page
       scripts/sim.sh --traces N                  print a hash of the events of the first N seeds of every swarm
       scripts/sim.sh --scale CELLS               grow a cluster to CELLS cells, and print its balance and messages per operation
       scripts/sim.sh --model-check [SCOPE …]         model-check all schedules of small scopes (see --model-check --help)
All forms except --update, --traces and --scale accept --mutant NAME, which runs a mutant that disables one protocol rule.
--seed, --runs and --minutes accept --swarm NAME, which selects one kind of run configuration (default: all in turn).
With --measure, --swarm replaces the swarm that each mutant prefers.
TEXT
}

usage_error() {
    echo "$1" >&2
    usage >&2
    exit 2
}

mode="" log=0 commit_log=0 arguments=()
# The model checker validates its own arguments.
if [ "${1:-}" = --model-check ]; then mode=--model-check arguments=("$@"); set --; fi
if [ "$*" = --update ]; then mode=--update arguments=("$@"); set --; fi
while [ $# -gt 0 ]; do
    case "$1" in
        -h|--help) usage; exit 0 ;;
        --update) usage_error "--update cannot be combined with other arguments." ;;
        --log) log=1; arguments+=("$1"); shift ;;
        --commit-log) commit_log=1; arguments+=("$1"); shift ;;
        --seed|--runs|--minutes|--measure|--traces|--scale|--first|--mutant|--swarm)
            [ $# -ge 2 ] || usage_error "$1 requires a value."
            case "$1" in
                --minutes) [[ "$2" =~ ^[0-9]{1,6}(\.[0-9]+)?$ ]] || usage_error "--minutes must be a number such as 10 or 0.5, not '$2'." ;;
                --mutant) [[ "$2" =~ ^[A-Za-z]+$ ]] || usage_error "--mutant must be the name of a mutant in docs/internals/simulator-reference.md, not '$2'." ;;
                --swarm) [[ "$2" =~ ^[a-z-]+$ ]] || usage_error "--swarm must be the name of a swarm in docs/internals/simulator-reference.md, not '$2'." ;;
                *) [[ "$2" =~ ^[0-9]{1,18}$ ]] || usage_error "$1 must be a non-negative integer, not '$2'." ;;
            esac
            case "$1" in
                --seed|--runs|--minutes|--measure|--traces|--scale)
                    [ -z "$mode" ] || usage_error "$mode and $1 cannot be combined. Specify only one of them."
                    mode="$1" ;;
            esac
            arguments+=("$1" "$2"); shift 2 ;;
        *) usage_error "'$1' is not a valid argument of scripts/sim.sh." ;;
    esac
done
[ -n "$mode" ] || usage_error "Specify one of --seed, --runs, --minutes, --measure, --update, --traces, --scale or --model-check."
[ "$log" = 0 ] || [ "$mode" = --seed ] || usage_error "--log requires --seed, because it prints the events of a single run."
[ "$commit_log" = 0 ] || [ "$mode" = --measure ] || usage_error "--commit-log requires --measure."

build=$(dotnet build testing/Firecloud.Simulator -c Release -v q -nologo 2>&1) || { echo "$build" >&2; exit 2; }
# Runs are short and allocate mostly short-lived objects, so a large generation 0 reduces the run time by a third.
# Profile-guided optimization makes the runs with moves a quarter faster. The other simulations gain little from it.
export DOTNET_GCgen0size=0x4000000
case "${arguments[*]}" in
    --model-check*|*"--swarm move"*) ;;
    *) export DOTNET_TieredPGO=0 ;;
esac
exec dotnet testing/Firecloud.Simulator/bin/Release/net11.0/Firecloud.Simulator.dll "${arguments[@]}"
