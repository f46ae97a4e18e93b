#!/usr/bin/env bash
# Usage: partition.sh {-A|-D} SERVER1 SERVER2
# Blocks (-A) or restores (-D) the UDP link between two servers, each given as INDEX or host:port. An iptables rule drops the
# datagrams at the receiver, so the script requires root on both machines.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

# drop_rule {-A|-D|-C} FROM TO adds, deletes or checks the rule that drops datagrams from FROM to TO. It must run on TO's machine.
drop_rule() {
    local from="${servers[$2]}" to="${servers[$3]}"
    iptables "$1" INPUT -p udp -s "${from%:*}" --sport "${from##*:}" -d "${to%:*}" --dport "${to##*:}" -j DROP
}

apply_one_direction() {
    if ! is_local_server "$3"; then
        run_remote "$3" scripts/partition.sh --one-way "$@"
        return
    fi
    [[ "$(id -u)" == 0 ]] || fail "Changing iptables rules requires root. Run this script with sudo."
    command -v iptables > /dev/null || fail "iptables is not installed. To install it, run as root: apt-get install iptables"
    local is_blocked=no
    if drop_rule -C "$2" "$3" 2> /dev/null; then is_blocked=yes; fi
    case "$1 $is_blocked" in
        "-A yes") print_line "${servers[$2]} → ${servers[$3]} is already blocked." ;;
        "-D no") fail "${servers[$2]} → ${servers[$3]} is not blocked." ;;
        *) drop_rule "$1" "$2" "$3" ;;
    esac
}

if [[ "${1:-}" == --one-way ]]; then
    apply_one_direction "${@:2}"
    exit
fi
[[ $# == 3 && ("$1" == -A || "$1" == -D) ]] || fail "usage: scripts/partition.sh {-A|-D} SERVER1 SERVER2 (-A blocks the link, -D restores it)"
first="$(index_of "$2")"
second="$(index_of "$3")"
[[ "$first" != "$second" ]] || fail "SERVER1 and SERVER2 are the same server: ${servers[$first]}."
apply_one_direction "$1" "$first" "$second"
apply_one_direction "$1" "$second" "$first"
if [[ "$1" == -A ]]; then print_line "${servers[$first]} and ${servers[$second]} can no longer reach each other directly."; else print_line "${servers[$first]} and ${servers[$second]} can reach each other again."; fi
