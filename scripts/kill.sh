#!/usr/bin/env bash
# Usage: kill.sh [-9] [INDEX]
# Stops all servers defined in config.sh, or only the server with the given INDEX. The servers shut down gracefully. With -9, they
# are killed immediately, which simulates a crash.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

signal=TERM
timeout_seconds=20
if [[ "${1:-}" == -9 ]]; then
    signal=KILL
    shift
fi
[[ $# -le 1 ]] || fail "usage: scripts/kill.sh [-9] [INDEX]"
index=""
if [[ $# == 1 ]]; then index="$(index_of "$1")"; fi

stopping=()
for i in ${index:-"${!servers[@]}"}; do
    if ! is_local_server "$i"; then
        # shellcheck disable=SC2046 # An empty option must not become an argument.
        run_remote "$i" scripts/kill.sh $([[ $signal == TERM ]] || print_line -9) "$i"
    elif [[ -z "$(pid_of "$i")" ]]; then
        print_line "Server $i (${servers[$i]}) is not running."
        rm -f "$(pid_file "$i")"
    else
        kill -s "$signal" "$(pid_of "$i")"
        stopping+=("$i")
    fi
done

deadline=$((SECONDS + timeout_seconds))
for i in "${stopping[@]}"; do
    while [[ -n "$(pid_of "$i")" ]]; do
        if ((SECONDS > deadline)); then fail "Server $i is still running after $timeout_seconds s. Run 'scripts/kill.sh -9 $i' to kill it."; fi
        sleep 0.1
    done
    rm -f "$(pid_file "$i")"
    print_line "Server $i (${servers[$i]}) has stopped."
done
