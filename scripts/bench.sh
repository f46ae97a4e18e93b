#!/usr/bin/env bash
# Runs a benchmark on this machine. docs/benchmarks/running.md describes the benchmarks.
# The exit code is 1 if a target is missed or a run is invalid, and 2 if the benchmark cannot run.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
cd "$root"

usage() {
    cat <<'TEXT'
usage: scripts/bench.sh SUITE [--only ROW,ROW] [--rounds N] [--seconds S] [--warm S]
       scripts/bench.sh publish    run the suites of docs/benchmarks/results.md, and update that page and the README

  results           compare with etcd, Redis and Garnet
  applications      compare BullMQ, Hangfire and Akka.Persistence with Redis or PostgreSQL, and measure sessions
  versions COMMIT   compare this build with the build of another commit
  networks COMMIT   compare this build with that commit over delayed and lossy links
  bulk [COMMIT]     compare recovery, repair, shard moves, backup, restore and expiration with that commit and etcd
  sweep             compare the CPU time of all commands and calls with Redis, on small and large inputs
  abuse             measure a second user's latency under each known attack

Other suites: transactions, ranges, collections, streams, cells, commits, watch, locks, logs.
'scripts/bench.sh SUITE --help' describes a suite and lists its rows and options. Run benchmarks on an otherwise idle machine.
TEXT
}

case "${1:-}" in
    -h|--help) usage; exit 0 ;;
    ""|-*) usage >&2; exit 2 ;;
    publish)
        [[ $# == 1 ]] || { usage >&2; exit 2; }
        status=0
        publish() {
            FIRECLOUD_PUBLISH=1 scripts/bench.sh "$@" --seconds 5 || { status=$?; [[ $status == 1 ]] || exit "$status"; }
        }
        for suite in results collections; do
            publish "$suite" --rounds 3 --warm 30 --max-warm 120
        done
        publish applications
        publish cells
        publish bulk --only recovery,backup,restore,delete
        exit "$status" ;;
esac

require_sdk
if [[ ("$1" == versions || "$1" == networks || "$1" == bulk) && "${2:--}" != -* ]]; then
    FIRECLOUD_DLL_BEFORE="$(build_of_commit "$2")/Firecloud.Host.dll"
    export FIRECLOUD_DLL_BEFORE FIRECLOUD_COMMIT_BEFORE="$2"
    set -- "$1" "${@:3}"
elif [[ ("$1" == versions || "$1" == networks) && "${2:-}" != --help ]]; then
    echo "Specify the commit to compare with: scripts/bench.sh $1 COMMIT" >&2
    exit 2
fi
build=$(dotnet build testing/Firecloud.Bench -c Release -v q -nologo 2>&1) || { echo "$build" >&2; exit 2; }
ensure_build
FIRECLOUD_COMMIT="$(git rev-parse --short HEAD 2>/dev/null || echo unknown)"
export FIRECLOUD_COMMIT FIRECLOUD_DLL="$dll"
# Disable tiered compilation, because recompilation in the first minutes of a process uses far more CPU than idle watchers do.
if [[ "$1" == watch ]]; then export DOTNET_TieredCompilation=0 DOTNET_ReadyToRun=0; fi
# Sixteen nodes would recompile for many minutes, so they keep their precompiled code. Their idle threads must not spin.
if [[ "$1" == cells ]]; then export DOTNET_TieredCompilation=0 DOTNET_ThreadPool_UnfairSemaphoreSpinLimit=0; fi
bench=(dotnet testing/Firecloud.Bench/bin/Release/net11.0/Firecloud.Bench.dll "$@")
mtu=
if [[ "$1" == cells || "$1" == commits ]]; then mtu=1500; fi
if [[ " $* " =~ \ --mtu[\ =]([0-9]+)\  ]]; then mtu="${BASH_REMATCH[1]}"; fi
if [[ -n "$mtu" ]]; then
    exec unshare --map-root-user --net sh -c "ip link set lo mtu $mtu up && exec \"\$@\"" sh "${bench[@]}"
fi
exec "${bench[@]}"
