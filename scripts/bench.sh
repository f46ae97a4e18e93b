#!/usr/bin/env bash
# Runs a benchmark on this machine. docs/benchmarks/results.md describes the benchmarks and their results.
# The exit code is 2 if an argument is invalid.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
cd "$root"

usage() {
    cat <<'TEXT'
usage: scripts/bench.sh --quick                     compare puts and gets with etcd and Redis in under five minutes, and update docs/benchmarks/results.md
       scripts/bench.sh peers [--seconds S] [--rounds N] [--only A,B] [--out FOLDER]    compare more workloads (mixed, compare-and-set, skewed, value sizes, fixed rates)
       scripts/bench.sh versions COMMIT [--disk] [--inserts] [--interleave] [--starts N]  compare this build with an older commit to detect regressions
       scripts/bench.sh telemetry [--disk] [--starts N] [--rounds N]                    measure the overhead of metrics, tracing and the status page
       scripts/bench.sh targets [--only ROW,ROW] [--rounds N] [--seconds S]             check the performance targets (--help lists the rows)
       scripts/bench.sh growth [--minutes M] [--out FOLDER]                             plot scaling by keys, clients and value size (M minutes to fill each store)
       scripts/bench.sh ranges [--keys N,N] [--rounds N] [--seconds S]                  compare prefix reads, watch starts and ordered reads with etcd
       scripts/bench.sh replace [--keys N] [--memory]                                   measure the duration and client impact of replacing a dead node
       scripts/bench.sh clients [--callers N] [--rounds N]                              compare the client library with StackExchange.Redis on the same nodes
       scripts/bench.sh watch [--watchers N] [--rate N] [--keys N] [--clients N]        measure the CPU usage, memory usage and latency of watches
       scripts/bench.sh lane                                                            measure the peak throughput of one shard owner thread, without network or disk
       scripts/bench.sh transport [--seconds S] [--rounds N] [--pairs N] [--depth N] [--datagram BYTES]   compare Firecloud's transport with Akka's TCP transport and raw UDP
       scripts/bench.sh loss [--seconds S]                                              measure puts with 5% packet loss
       scripts/bench.sh overload [--seconds S]                                          measure 64 KiB puts with more callers than the cluster can serve
       scripts/bench.sh store [--keys N] [--bytes N] [--folder F]                       measure the disk usage, memory usage, open time and syncs of one store
       scripts/bench.sh durable [--seconds S]                                           compare puts on four nodes with in-memory and on-disk storage
Run benchmarks on an otherwise idle machine. --quick, peers, targets and growth compare Firecloud with each of these servers that is
installed: etcd-server, redis-server and nats-server (Debian packages), and garnet-server (dotnet tool install --global garnet-server).
TEXT
}

case "${1:-}" in
    -h|--help) usage; exit 0 ;;
    --quick) shift; set -- peers --quick "$@" ;;
    transport|loss|overload|store|durable|watch|lane|peers|versions|telemetry|targets|growth|ranges|replace|clients) ;;
    *) echo "'${1:-}' is not a known benchmark." >&2; usage >&2; exit 2 ;;
esac

require_sdk
case "$1" in
    peers|versions|telemetry|targets|growth|ranges|replace|clients|watch)
        ensure_build
        export FIRECLOUD_DLL="$dll" ;;
esac
if [[ "$1" == versions ]]; then
    [[ $# -ge 2 && "$2" != -* ]] || { echo "Specify the commit to compare with: scripts/bench.sh versions COMMIT" >&2; exit 2; }
    FIRECLOUD_DLL_BEFORE="$(build_of_commit "$2")/Firecloud.Host.dll"
    export FIRECLOUD_DLL_BEFORE
    shift 2
    set -- versions "$@"
fi
build=$(dotnet build testing/Firecloud.Bench -c Release -v q -nologo 2>&1) || { echo "$build" >&2; exit 2; }
FIRECLOUD_COMMIT="$(git rev-parse --short HEAD 2>/dev/null || echo unknown)"
export FIRECLOUD_COMMIT
echo "commit $FIRECLOUD_COMMIT, $(uname -sm), $(nproc) cores"
# Disable tiered compilation, because recompilation in the first minutes of a process uses far more CPU than idle watchers do.
if [[ "$1" == watch ]]; then export DOTNET_TieredCompilation=0 DOTNET_ReadyToRun=0; fi
exec dotnet testing/Firecloud.Bench/bin/Release/net10.0/Firecloud.Bench.dll "$@"
