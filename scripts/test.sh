#!/usr/bin/env bash
# test.sh [--fast] - builds everything in Release and runs all tests. Its last line is "N passed, N failed", with ", N skipped"
# where any were; the exit code is 0 only if something passed and nothing failed.
# --fast: those that start no nodes and take no minutes, by the trait Needs of their classes. They run side by side, and need no packages of the system.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
cd "$root"

passed=0 failed=0 skipped=0 fast=
case "${1:-}" in
    "") ;;
    --fast) fast=yes ;;
    *) fail "'$1' is not an option; there is --fast." ;;
esac
results="$(mktemp -d)"
trap 'rm -rf "$results"' EXIT

finish() {
    local line="$passed passed, $failed failed"
    if ((skipped > 0)); then line+=", $skipped skipped"; fi
    say "$line"
    if ((failed > 0 || passed == 0)); then exit 1; fi
    exit 0
}

# Installs Debian packages; false where it can't, with the last lines of why. RUNLEVEL=1: a package's service is not to be started.
apt_install() {
    if [[ "$(id -u)" != 0 ]] || ! command -v apt-get > /dev/null; then return 1; fi
    say "Installing $* …"
    RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -q "$@" > "$results/apt" 2>&1 && return
    apt-get update -q > "$results/apt" 2>&1 || true
    RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -q "$@" >> "$results/apt" 2>&1 && return
    tail -n 3 "$results/apt"
    return 1
}

# The tests talk to a node from Python, as a client in another language would, and with redis-cli; compare with redis-server; and Prometheus checks the metrics.
need() {
    if command -v "$1" > /dev/null || apt_install "$2"; then return; fi
    say "$1 is missing and could not be installed here: the tests that need it will fail."
}

# And by Python's client. (npm brings the one of Node.js when the tests need it.)
need_python_redis() {
    if /usr/bin/python3 -c "import redis" 2> /dev/null || apt_install python3-redis; then return; fi
    say "Python's client of Redis is missing and could not be installed here: its test will be skipped."
}

# The operators' page is looked at in a real browser.
need_browser() {
    if command -v chromium > /dev/null || apt_install chromium; then return; fi
    say "chromium is missing and could not be installed here: the tests of the operators' page will be skipped."
}

# The tests build the C library: with a C compiler, and a package of NuGet that no other project needs.
need_native() {
    local log="$results/restore"
    if ! { command -v gcc && command -v make; } > /dev/null && ! apt_install gcc make libc6-dev; then
        say "gcc or make is missing and could not be installed here: the tests of the C library will be skipped."
    elif ! dotnet restore Firecloud.Client/Native/lib739kv.csproj -v q --nologo < /dev/null > "$log" 2>&1; then
        tail -n 3 "$log"
        say "The native compiler can't be had from NuGet: the tests of the C library will be skipped, unless it is there from before."
    fi
}

# The image is built, pushed and run.
need_containers() {
    { command -v podman-compose && command -v docker-registry && command -v runc; } > /dev/null && return
    apt_install podman podman-compose netavark aardvark-dns runc docker-registry && return
    say "podman, podman-compose, runc or docker-registry is missing and could not be installed here: the test of the image will be skipped."
}

# The lab puts nodes into network namespaces of their own.
need_namespaces() {
    PATH="$PATH:/usr/sbin:/sbin" command -v ip > /dev/null && PATH="$PATH:/usr/sbin:/sbin" command -v iptables-restore > /dev/null && return
    apt_install iproute2 iptables && return
    say "iproute2 or iptables is missing and could not be installed here: the tests of the lab will be skipped."
}

# A rolling upgrade needs a build of an older version.
need_older() {
    FIRECLOUD_OLDER="$(scripts/upgrade.sh --build 2> "$results/older")" && export FIRECLOUD_OLDER && return
    tail -n 3 "$results/older"
    say "The older version could not be built here: the test of a rolling upgrade will be skipped."
}

# The form of the code is CSharpier's. What it would change counts as one failure.
check_form() {
    local log="$results/form"
    if ! dotnet tool restore > "$log" 2>&1 < /dev/null; then
        tail -n 3 "$log"
        say "CSharpier can't be had from NuGet: the form of the code is not checked."
    elif dotnet csharpier check . > "$log" 2>&1 < /dev/null; then
        passed=$((passed + 1))
    else
        head -n 20 "$log"
        say "Some files are not in CSharpier's form; \`dotnet csharpier format .\` mends that."
        failed=$((failed + 1))
    fi
}

number() { sed -n "s/.*<Counters [^>]*\b$1=\"\([0-9]*\)\".*/\1/p" "$2" | head -n 1; }

# run PROJECT NAME OPTION … - runs some tests of a project and adds up what the result file says. A run that ended without one, or badly,
# counts as a failure.
run() {
    local project="$1" name="$2" code=0 total=0 executed=0 ok=0 file
    shift 2
    file="$results/$name.trx"
    say "--- $name"
    dotnet test "$project" --no-build -c Release --nologo --results-directory "$results" --logger "trx;LogFileName=$name.trx" \
        --logger "console;verbosity=minimal" --blame-hang-timeout 10m --blame-hang-dump-type none "$@" < /dev/null || code=$?
    if [[ -f "$file" ]]; then
        total="$(number total "$file")" executed="$(number executed "$file")" ok="$(number passed "$file")"
    fi
    passed=$((passed + ok))
    failed=$((failed + executed - ok))
    skipped=$((skipped + total - executed))
    if ((total == 0)); then
        say "$name: no test ran."
        failed=$((failed + 1))
    elif ((code != 0 && executed == ok)); then
        say "$name: the tests that ran passed, but the run ended with code $code; it counts as a failure."
        failed=$((failed + 1))
    fi
}

# Hundreds of processes here live for seconds. What .NET does for those that live long only makes them start later.
export DOTNET_TieredPGO=0 DOTNET_TC_CallCountThreshold=400 # hexadecimal

need_sdk
if [[ -z "$fast" ]]; then
    need python3 python3
    need redis-server redis-server
    need redis-cli redis-tools
    need promtool prometheus
    need strace strace
    compgen -G "/usr/share/fonts/*/*" > /dev/null || apt_install fonts-liberation || say "No font is installed: the chart tests will fail."
    need_python_redis
    need_browser
    need_containers
    need_native
    need_namespaces
    need_older
fi
say "Building …"
if ! dotnet build Firecloud.sln -c Release -v q --nologo < /dev/null; then
    say "The build failed; see above."
    failed=1
    finish
fi
check_form
# The tests' nodes start in half the time when they are compiled ahead.
if [[ -z "$fast" ]] && (need_build); then export FIRECLOUD_DLL="$dll"; fi
end_compiler
# Those that start nodes need the machine for themselves; the others run side by side.
while read -r project; do
    name="$(basename "$project" .csproj)"
    run "$project" "$name.alone" --filter "Needs!=nodes${fast:+&Needs!=minutes}" -- xUnit.ParallelizeTestCollections=true
    if [[ -z "$fast" ]]; then run "$project" "$name.nodes" --filter "Needs=nodes"; fi
done < <(grep -l '<IsTestProject>true' ./*/*.csproj)
finish
