#!/usr/bin/env bash
# Runs the checks of a release, and writes a table of their results. See docs/internals/releasing.md.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
cd "$root"

all_checks="upgrade power-loss lab platforms ci endurance"
results=.firecloud/release
# Each line describes a completed run: the check, the commit, the exit code, the seconds and the directory of its files.
history="$results/history"
# Every process that a check starts inherits this variable, even if it leaves its process group.
marker="RELEASE_CHECK_$$=1"

usage() {
    cat <<TEXT
usage: scripts/release-check.sh [CHECK...]

Runs each check that has no result for the current code, and writes $results/results.md. A change to docs/ or to a
Markdown file keeps the results. A check that you name runs in any case. The exit code is 0 if all selected checks have passed.

Checks: $all_checks
TEXT
}

# set_command CHECK DIRECTORY sets "command" to the command line of a check that writes its files to the directory.
set_command() {
    case "$1" in
        upgrade) command=(scripts/upgrade-test.sh) ;;
        power-loss)
            command=(dotnet test Firecloud.IntegrationTests -c Release -v q --nologo --tl:off -p:RunAnalyzers=false
                --filter PowerLossTests.Cluster_loses_nothing_in_300_power_losses --results-directory "$2"
                --logger trx --logger 'console;verbosity=minimal' -- RunConfiguration.TreatNoTestsAsError=true)
            ;;
        lab) command=(scripts/lab.sh mission --out "$2") ;;
        platforms) command=(scripts/platform-test.sh) ;;
        ci) command=(env FIRECLOUD_TEST_RESULTS="$2" .ci/run) ;;
        # An hour is the shortest run that is checked for leaks. A second cell or a higher rate would saturate two cores.
        endurance) command=(scripts/lab.sh endurance --minutes 60 --seed 1 --cells 1 --rate 40 --out "$2") ;;
    esac
}

# Prints the Debian packages that a check needs and does not install.
packages_of() {
    case "$1" in
        power-loss) print_line gcc libc6-dev ;;
        lab) print_line iproute2 iptables ;;
        platforms) print_line wine wine64 qemu-user libstdc++6-arm64-cross musl-tools redis-tools python3 ;;
        endurance) print_line iproute2 iptables gcc libc6-dev faketime ;;
    esac
}

# Fails before the first check starts if one of the given checks cannot run.
require_prerequisites() {
    local check package missing=""
    require_sdk
    for check in "$@"; do
        if [[ "$check" =~ ^(ci|lab|endurance)$ && "$(id -u)" != 0 ]]; then fail "The check $check requires root."; fi
        if [[ "$check" =~ ^(ci|platforms)$ ]] && ! command -v micromamba > /dev/null; then
            fail "The check $check requires micromamba. Install it: https://mamba.readthedocs.io"
        fi
        for package in $(packages_of "$check"); do
            dpkg -s "$package" &> /dev/null || missing+=" $package"
        done
    done
    [[ -z "$missing" ]] || fail "Debian packages are missing. To install them, run as root: apt-get install$missing"
}

marked_processes() { grep -lszx "$marker" /proc/[0-9]*/environ | cut -d / -f 3 || true; }

# Stops all processes of the checks. They have 30 s to clean up, for example to remove their network namespaces.
stop_processes() {
    local deadline=$((SECONDS + 30)) processes signal=TERM
    while processes="$(marked_processes)" && [[ -n "$processes" ]]; do
        # shellcheck disable=SC2086 # The variable is a list.
        kill -s "$signal" $processes 2> /dev/null || true
        if ((SECONDS < deadline)); then signal=CONT; else signal=KILL; fi
        sleep 0.1
    done
}

# Prints the runs of a check that tested the current code, oldest first.
runs_of() {
    local check tested rest
    while read -r check tested rest; do
        if [[ "$check" == "$1" ]] && git diff --quiet "$tested" "$commit" -- "${code_paths[@]}" 2> /dev/null; then
            print_line "$tested $rest"
        fi
    done < "$history"
}

has_passed() { [[ "$(runs_of "$1" | tail -n 1 | cut -d ' ' -f 2)" == 0 ]]; }

run_check() {
    local check="$1" directory command code=0 started=$SECONDS
    directory="$(mktemp -d "$results/$check-$commit-XXXXXX")"
    set_command "$check" "$root/$directory"
    print_line "--- $(elapsed) $check, with the log in $directory/log"
    print_line "${command[*]}" > "$directory/log"
    # Only "wait" lets a trap run immediately. A background job would ignore SIGINT, which some tests send.
    env --default-signal=INT,QUIT "$marker" "${command[@]}" >> "$directory/log" 2>&1 < /dev/null &
    wait $! || code=$?
    stop_processes
    git diff --quiet "$commit" -- "${code_paths[@]}" || fail "The code changed during the check $check, so its result is void."
    print_line "$check $commit $code $((SECONDS - started)) $directory" >> "$history"
    print_line "    $(elapsed) exit code $code"
}

# A run that failed stays in the table when its check is repeated.
print_table() {
    local check runs tested code seconds directory result last_line
    print_line "# Release checks of commit $commit"
    print_line
    print_line "A result from another commit applies because only documentation differs. Its tests read that commit's pages."
    print_line
    print_line "| Check | Result | Commit | Minutes | Last line | Log |"
    print_line "| --- | --- | --- | ---: | --- | --- |"
    for check in $all_checks; do
        runs="$(runs_of "$check")"
        if [[ -z "$runs" ]]; then
            print_line "| $check | not run | | | | |"
            continue
        fi
        while read -r tested code seconds directory; do
            if ((code == 0)); then result=passed; else result="FAILED with exit code $code"; fi
            last_line="$(grep -as . "$directory/log" | tail -n 1 | tr '|' / | cut -c -160 || true)"
            print_line "| $check | $result | $tested | $(((seconds + 30) / 60)) | $last_line | $directory/log |"
        done <<< "$runs"
    done
}

for check in "$@"; do
    if [[ "$check" =~ ^(-h|--help)$ ]]; then usage; exit 0; fi
    [[ " $all_checks " == *" $check "* ]] || fail "There is no check \"$check\". Choose from: $all_checks."
done
commit="$(git rev-parse --short=8 HEAD)"
[[ -z "$(git status --porcelain)" ]] || fail "The work tree has changes, so no commit describes it. Commit or remove them."
# These variables would make the checks use another build, or rewrite the files that they should compare.
unset FIRECLOUD_DLL FIRECLOUD_REWRITE FIRECLOUD_RELEASE

mkdir -p "$results"
touch "$history"
pending=("$@")
if (($# == 0)); then
    for check in $all_checks; do
        if [[ -z "$(runs_of "$check")" ]]; then pending+=("$check"); fi
    done
fi
require_prerequisites "${pending[@]}"

trap 'trap "" INT TERM HUP; stop_processes' EXIT
trap 'exit 130' INT TERM HUP
for check in "${pending[@]}"; do
    print_table > "$results/results.md"
    run_check "$check"
done
print_table | tee "$results/results.md"
selected="${*:-$all_checks}"
for check in $selected; do
    has_passed "$check" || fail "The check $check has failed. To repeat it, run: scripts/release-check.sh $check"
done
