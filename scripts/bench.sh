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
       scripts/bench.sh targets [--only ROW,ROW] [--rounds N] [--seconds S] [--warm S] [--sustain S]   check the performance targets (--help lists the rows), and update the README
       scripts/bench.sh growth [--minutes M] [--out FOLDER]                             plot scaling by keys, clients and value size (M minutes to fill each store)
       scripts/bench.sh ranges [--keys N,N] [--rounds N] [--seconds S]                  compare prefix reads, watch starts and ordered reads with etcd
       scripts/bench.sh transfers [--rounds N] [--seconds S] [--warm S]                 compare two-key transactions with etcd on 10,000 and on 10 accounts
       scripts/bench.sh scripts [COMMIT] [--only ROW,ROW] [--rounds N] [--seconds S] [--warm S]   measure scripts on hot keys, pipelined EXECs and the cost of program order
       scripts/bench.sh replace [--keys N] [--memory]                                   measure the duration and client impact of replacing a dead node
       scripts/bench.sh cells [--keys N] [--memory] [--rounds N] [--seconds S] [--warm S]   compare the data and CPU time per node of one cell and of three cells
       scripts/bench.sh clients [--callers N] [--rounds N]                              compare the client library with StackExchange.Redis on the same nodes
       scripts/bench.sh watch [--watchers N] [--rate N] [--keys N] [--clients N]        measure the CPU usage, memory usage and latency of watches
       scripts/bench.sh lane                                                            measure the peak throughput of one shard owner thread, without network or disk
       scripts/bench.sh transport [--seconds S] [--rounds N] [--pairs N] [--depth N] [--datagram BYTES]   compare Firecloud's transport with Akka's TCP transport and raw UDP
       scripts/bench.sh loss [--seconds S]                                              measure puts with 5% packet loss
       scripts/bench.sh overload [--only A,B] [--seconds S] [--rounds N]                compare the goodput at 10 times the capacity with the peak
       scripts/bench.sh abuse [--only A,B] [--seconds S]                                measure a second user's latency under each known attack
       scripts/bench.sh store [--keys N] [--bytes N] [--folder F]                       measure the disk usage, memory usage, open time and syncs of one store
       scripts/bench.sh durable [--seconds S]                                           compare puts on four nodes with in-memory and on-disk storage
Run benchmarks on an otherwise idle machine. --quick, peers, targets and growth compare Firecloud with each of these servers that is
installed: etcd-server, redis-server and nats-server (Debian packages), and garnet-server (dotnet tool install --global garnet-server).
TEXT
}

# Prints the lowest and the highest protocol version in the source of a commit, or of the working tree if no commit is given.
# Prints nothing if the source does not declare a range.
protocol_versions() {
    git grep -h 'VersionRange Supported' "$@" -- Firecloud.Transport 2> /dev/null \
        | sed -nE 's/.*new\(([0-9]+), ([0-9]+)\).*/\1 \2/p' || true
}

# Exits if the client of this build cannot connect to the nodes of the given commit.
require_common_protocol() {
    local min max old_min old_max
    read -r min max <<< "$(protocol_versions)"
    read -r old_min old_max <<< "$(protocol_versions "$1")"
    if [[ -z "$min" || -z "$old_min" ]] || ((old_min <= max && min <= old_max)); then return; fi
    cat >&2 << TEXT
Cannot compare with $1, because the two builds have no protocol version in common.
That commit supports versions $old_min to $old_max, and this build supports versions $min to $max. The benchmark uses the client of this build for both.
Choose a commit with a common version, or run 'scripts/bench.sh peers' in a checkout of each commit and compare the results.
This command lists the commits that changed the versions: git log --oneline -G'VersionRange Supported' -- Firecloud.Transport
TEXT
    exit 2
}

case "${1:-}" in
    -h|--help) usage; exit 0 ;;
    --quick) shift; set -- peers --quick "$@" ;;
    transport|loss|overload|abuse|store|durable|watch|lane|peers|versions|telemetry|targets|growth|ranges|transfers|scripts|replace|cells|clients) ;;
    *) echo "'${1:-}' is not a known benchmark." >&2; usage >&2; exit 2 ;;
esac

if [[ "$1" == versions ]]; then
    [[ $# -ge 2 && "$2" != -* ]] || { echo "Specify the commit to compare with: scripts/bench.sh versions COMMIT" >&2; exit 2; }
    require_common_protocol "$2"
fi

require_sdk
case "$1" in
    peers|versions|telemetry|targets|growth|ranges|transfers|scripts|replace|cells|clients|watch|overload|abuse)
        ensure_build
        export FIRECLOUD_DLL="$dll" ;;
esac
if [[ "$1" == versions || ("$1" == scripts && $# -ge 2 && "$2" != -*) ]]; then
    FIRECLOUD_DLL_BEFORE="$(build_of_commit "$2")/Firecloud.Host.dll"
    export FIRECLOUD_DLL_BEFORE
    set -- "$1" "${@:3}"
fi
build=$(dotnet build testing/Firecloud.Bench -c Release -v q -nologo 2>&1) || { echo "$build" >&2; exit 2; }
FIRECLOUD_COMMIT="$(git rev-parse --short HEAD 2>/dev/null || echo unknown)"
export FIRECLOUD_COMMIT
echo "commit $FIRECLOUD_COMMIT, $(uname -sm), $(nproc) cores"
# Disable tiered compilation, because recompilation in the first minutes of a process uses far more CPU than idle watchers do.
if [[ "$1" == watch ]]; then export DOTNET_TieredCompilation=0 DOTNET_ReadyToRun=0; fi
exec dotnet testing/Firecloud.Bench/bin/Release/net10.0/Firecloud.Bench.dll "$@"
