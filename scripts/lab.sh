#!/usr/bin/env bash
# Runs fault-injection tests on real nodes, each in its own network namespace (see docs/internals/fault-injection.md). Requires root, iproute2 and iptables.
# Exit codes: 0 success, 1 a history is not linearizable or a node did not recover, 2 invalid argument, 3 a target was missed,
# 4 network namespaces or required programs are unavailable.
set -euo pipefail
cd "$(dirname "$0")/.."

usage() {
    cat <<'TEXT'
usage: scripts/lab.sh [all|mission|health|NAME …] [--peer etcd] [--profile NAME] [--members 3|4] [--seconds N] [--seed N]
                      [--settings FILE] [--out FOLDER]
       scripts/lab.sh cells [NAME …] [--seed N] [--settings FILE] [--out FOLDER]    inject faults while shards move between cells
       scripts/lab.sh endurance [--minutes N] [--seed N] [--keys N] [--rate N] [--cells 1|2] [--profile NAME]
                                [--settings FILE] [--out FOLDER]
       scripts/lab.sh bottleneck [firecloud] [etcd] [--mbits N] [--queue-ms N] [--value-bytes N] [--steps X,X] [--seconds N]
                                 [--connections N] [--forwarded] [--tcp] [--members 3|4] [--settings FILE] [--out FOLDER]
       scripts/lab.sh outages [NAME …]      compare Firecloud with etcd, and update the table in the documentation
       scripts/lab.sh report FOLDER         write the report of a running or finished endurance run
       scripts/lab.sh list                  list the scenarios
       scripts/lab.sh compare FOLDER …      compare the results of earlier runs
--profile NAME   emulate the network and disk delays of a deployment: local, zones or regions
--seconds N      scale every scenario to last N seconds, or offer each step for N seconds (default: 10)
--minutes N      run mixed workloads under random faults for N minutes (default: 90)
--keys N         load N keys before the endurance run (default: 1000000)
--rate N         pace the endurance run at N steps per second (default: 75)
--cells N        grow the cluster of the endurance run to N cells and back (default: 2)
--mbits N        limit the uplink of each member to N Mbit/s, 2 to 1000 (default: 100)
--queue-ms N     give each uplink a queue of N ms, 5 to 500 (default: 20)
--value-bytes N  write values of N bytes (default: 20000)
--steps X,X      offer these multiples of the capacity (default: 0.5,1,2,5,10)
--connections N  write over at most N connections (default: 2000)
--forwarded      connect the clients to a member other than the owner or leader
--tcp            let one TCP connection compete for the owner's uplink
--settings FILE  apply the HOCON settings in FILE to all nodes
--out FOLDER     write the result table, one timeline per scenario, the logs and results.json to FOLDER
TEXT
}

exit_with_error() {
    echo "$1" >&2
    exit "${2:-2}"
}

for argument in "$@"; do
    case "$argument" in
        -h|--help) usage; exit 0 ;;
        etcd|outages)
            command -v etcd > /dev/null || exit_with_error "etcd is not installed. To install it, run as root: apt-get install etcd-server" 4 ;;
    esac
done
for program in ip iptables-restore; do
    [[ "${1:-}" =~ ^(list|compare|report)$ ]] || PATH="$PATH:/usr/sbin:/sbin" command -v $program > /dev/null \
        || exit_with_error "$program is not installed. To install it, run as root: apt-get install iproute2 iptables" 4
done

source scripts/common.sh
ensure_build # Use the same precompiled build as launch.sh, because JIT compilation would slow down starting nodes.
export FIRECLOUD_DLL="$dll"
build=$(dotnet build testing/Firecloud.Lab -c Release -v q -nologo 2>&1) || { echo "$build" >&2; exit 2; }
stop_compiler_server
FIRECLOUD_COMMIT="$(git rev-parse --short HEAD 2>/dev/null || echo unknown)"
export FIRECLOUD_COMMIT
echo "commit $FIRECLOUD_COMMIT, $(uname -sm)"
# Many nodes share one machine and restart often. These settings reduce the CPU time that the .NET runtime itself uses.
if [[ "${1:-}" == cells ]]; then
    export DOTNET_TieredCompilation=0 DOTNET_gcServer=0 DOTNET_EnableWriteXorExecute=0 DOTNET_ThreadPool_UnfairSemaphoreSpinLimit=0
elif [[ "${1:-}" == health ]]; then
    export DOTNET_TieredCompilation=0
elif [[ "${1:-}" == endurance || "${1:-}" == bottleneck ]]; then
    # The garbage collector keeps its settings, because these runs measure memory or throughput.
    export DOTNET_TieredCompilation="${DOTNET_TieredCompilation:-0}" DOTNET_ThreadPool_UnfairSemaphoreSpinLimit=0
fi
exec dotnet testing/Firecloud.Lab/bin/Release/net11.0/Firecloud.Lab.dll "$@"
