#!/usr/bin/env bash
# Measures, in one run on this machine; docs/benchmarks.md says what and shows figures. Ends with 2 on a wrong argument.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
cd "$root"

usage() {
    cat <<'TEXT'
usage: scripts/bench.sh --quick                     puts and gets beside etcd and Redis, in under five minutes; renews docs/benchmarks.md
       scripts/bench.sh peers [--seconds S] [--rounds N] [--only A,B] [--out FOLDER]    the same and more loads: mixes, swaps, skew, sizes, rates
       scripts/bench.sh versions COMMIT [--disk] [--starts N] [--rounds N]              this build beside an older commit's: has it become slower?
       scripts/bench.sh telemetry [--disk] [--starts N] [--rounds N]                    what metrics, traces and the page cost
       scripts/bench.sh targets [--only ROW,ROW] [--rounds N] [--seconds S]             what Firecloud is to reach: met or missed; --help names the rows
       scripts/bench.sh growth [--minutes M] [--out FOLDER]                             over keys, clients and sizes, as plots; M for filling each store
       scripts/bench.sh replace [--keys N] [--memory]                                   a dead node is replaced: how long it takes, and what clients notice
       scripts/bench.sh clients [--callers N] [--rounds N]                              the client library beside StackExchange.Redis, at the same nodes
       scripts/bench.sh watch [--watchers N] [--rate N] [--keys N] [--clients N]        what watching keys costs: processors, memory, delay
       scripts/bench.sh lane                                                            the most that one thread of an owner can do, without network and disk
       scripts/bench.sh transport [--seconds S] [--rounds N] [--pairs N] [--depth N] [--datagram BYTES]   messages: ours, Akka's TCP, plain datagrams
       scripts/bench.sh loss [--seconds S]                                              puts while 5 % of the datagrams get lost
       scripts/bench.sh overload [--seconds S]                                          puts of 64 KiB by more callers than are carried
       scripts/bench.sh store [--keys N] [--bytes N] [--folder F]                       one store on disk: room, memory, opening, syncs
       scripts/bench.sh durable [--seconds S]                                           puts of four nodes in memory and on disk
Run it on an otherwise idle machine. --quick, peers, targets and growth compare with what is installed of Debian's etcd-server,
redis-server and nats-server, and of garnet-server (dotnet tool install --global garnet-server).
TEXT
}

case "${1:-}" in
    -h|--help) usage; exit 0 ;;
    --quick) shift; set -- peers --quick "$@" ;;
    transport|loss|overload|store|durable|watch|lane|peers|versions|telemetry|targets|growth|replace|clients) ;;
    *) echo "'${1:-}' is not a measurement." >&2; usage >&2; exit 2 ;;
esac

need_sdk
case "$1" in
    peers|versions|telemetry|targets|growth|replace|clients|watch)
        need_build
        export FIRECLOUD_DLL="$dll" ;;
esac
if [[ "$1" == versions ]]; then
    [[ $# -ge 2 && "$2" != -* ]] || { echo "Name the commit to compare with: scripts/bench.sh versions COMMIT" >&2; exit 2; }
    FIRECLOUD_DLL_BEFORE="$(older_build "$2")/Firecloud.Host.dll"
    export FIRECLOUD_DLL_BEFORE
    shift 2
    set -- versions "$@"
fi
build=$(dotnet build testing/Firecloud.Bench -c Release -v q -nologo 2>&1) || { echo "$build" >&2; exit 2; }
FIRECLOUD_COMMIT="$(git rev-parse --short HEAD 2>/dev/null || echo unknown)"
export FIRECLOUD_COMMIT
echo "commit $FIRECLOUD_COMMIT, $(uname -sm), $(nproc) cores"
# What idle watchers cost is far less than what .NET spends on compiling again in a process' first minutes.
if [[ "$1" == watch ]]; then export DOTNET_TieredCompilation=0 DOTNET_ReadyToRun=0; fi
exec dotnet testing/Firecloud.Bench/bin/Release/net10.0/Firecloud.Bench.dll "$@"
