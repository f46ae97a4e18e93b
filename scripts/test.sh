#!/usr/bin/env bash
# Builds the solution in the Release configuration and runs the tests. docs/internals/testing.md describes the test projects.
# The last line of the output is "N passed, N failed", followed by ", N skipped" if a test was skipped.
# The exit code is 0 only if at least one test passed and none failed.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
cd "$root"

usage() {
    cat <<'TEXT'
usage: scripts/test.sh [OPTION...]

Runs the tests of every subsystem in a few minutes. Only the .NET SDK is required. Tests that need another program or root
privileges are skipped and listed if these are missing.

  --all        also run the analyzers, the formatting check, the extended tests and the latency tests
  --soak       run only the long soak tests
  --install    install the missing programs first; this requires root, and micromamba for Helm and Python packages
  --no-skips   count every skipped test as a failure

If FIRECLOUD_TEST_RESULTS names a directory, the result files are kept there.
TEXT
}

suite=default filter="Category!=Soak&Category!=Extended&Category!=Latency" install="" no_skips=""
for option in "$@"; do
    case "$option" in
        --all) suite=all filter="Category!=Soak" ;;
        --soak) suite=soak filter="Category=Soak&Category!=Upgrade" ;;
        --install) install=yes ;;
        --no-skips) no_skips=yes ;;
        -h|--help) usage; exit 0 ;;
        *) usage >&2; fail "'$option' is not a valid option." ;;
    esac
done

passed=0 failed=0 skipped=0
results="$(mktemp -d)"
# shellcheck disable=SC2329 # The trap calls this function.
children_of() { cat /proc/"$1"/task/*/children 2> /dev/null || pgrep -P "$1"; }
# shellcheck disable=SC2329 # The trap calls this function.
finish_results() {
    if [[ -n "${FIRECLOUD_TEST_RESULTS:-}" ]]; then
        mkdir -p "$FIRECLOUD_TEST_RESULTS"
        cp -R "$results/." "$FIRECLOUD_TEST_RESULTS"
    fi
    rm -rf "$results"
}
# Background jobs ignore Ctrl-C, so the script stops their commands when it exits.
# shellcheck disable=SC2154 # The loop assigns the variable.
trap 'for job in $(jobs -pr); do kill $(children_of "$job") 2> /dev/null || true; done; finish_results' EXIT

step() { print_line "--- $(elapsed) $*"; }

report_skipped() {
    local packages
    step "Skipped tests"
    sort "$results/skipped" | awk -F '\t' '$1 != reason { reason = $1; print reason } { print "    " $2 }'
    packages="$(missing_packages | sort -u | xargs)"
    if [[ -n "$packages" ]]; then
        print_line "To install the missing programs on Debian or Ubuntu, run: sudo apt-get install $packages"
    fi
    if [[ "$(id -u)" != 0 ]]; then print_line "To include the tests that need root privileges, run this script as root."; fi
    if [[ -n "$no_skips" ]]; then
        print_line "The skipped tests count as failures because of --no-skips."
        failed=$((failed + skipped)) skipped=0
    fi
}

finish() {
    if ((skipped > 0)); then report_skipped; fi
    if [[ -s "$results/failed" ]]; then
        step "Failed tests"
        sort "$results/failed"
    fi
    local line="$passed passed, $failed failed"
    if ((skipped > 0)); then line+=", $skipped skipped"; fi
    step "Finished"
    print_line "$line"
    exit $((failed > 0 || passed == 0))
}

# Prints the Debian packages that the integration tests need and that are not installed.
missing_packages() {
    local program packages
    while read -r program packages; do
        PATH="$PATH:/usr/sbin:/sbin" command -v "$program" > /dev/null || print_line "$packages"
    done <<'TABLE'
python3 python3
redis-server redis-server
redis-cli redis-tools
promtool prometheus
strace strace
openssl openssl
curl curl
node nodejs
npm npm
systemd-analyze systemd
chromium chromium
gcc gcc
git git
make make
ip iproute2
iptables-restore iptables
podman-compose podman podman-compose netavark aardvark-dns
runc runc
docker-registry docker-registry
script bsdutils
unshare util-linux
mount mount
tar tar
gzip gzip
cmp diffutils
useradd passwd
/bin/kill procps
TABLE
    [[ -f /usr/include/stdio.h ]] || print_line libc6-dev
    /usr/bin/python3 -c "import redis" 2> /dev/null || print_line python3-redis
    compgen -G "/usr/share/fonts/*/*" > /dev/null || print_line fonts-liberation
    if [[ "$suite" == soak ]]; then
        /usr/bin/python3 -c "import celery" 2> /dev/null || print_line python3-celery
        [[ -x /usr/sbin/haproxy ]] || print_line haproxy
        command -v etcd > /dev/null || print_line etcd-server
        command -v wine > /dev/null || print_line "wine wine64"
        command -v qemu-aarch64 > /dev/null || print_line qemu-user
        [[ -f /usr/aarch64-linux-gnu/lib/libstdc++.so.6 ]] || print_line libstdc++6-arm64-cross
        command -v musl-gcc > /dev/null || print_line musl-tools
        command -v sidekiq > /dev/null || print_line ruby-sidekiq
        php -r "new Redis();" &> /dev/null || print_line "php-cli php-redis"
        [[ -f /usr/share/php/Illuminate/autoload.php ]] || print_line php-laravel-framework
        [[ -d /usr/share/php/Symfony/Component/Messenger/Bridge/Redis ]] || print_line php-symfony-redis-messenger
    fi
}

# RUNLEVEL=1 prevents a package from starting its service.
apt_install() { RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -q "$@" < /dev/null; }

install_packages() {
    local packages log="$results/apt"
    read -r -a packages <<< "$(missing_packages | sort -u | xargs)"
    if ((${#packages[@]} == 0)); then return; fi
    if [[ "$(id -u)" == 0 ]] && command -v apt-get > /dev/null; then
        print_line "Installing ${packages[*]}."
        { apt_install "${packages[@]}" || { apt-get update -q && apt_install "${packages[@]}"; }; } > "$log" 2>&1 && return
        tail -n 3 "$log"
    fi
    print_line "These Debian packages could not be installed, so the tests that need them will be skipped: ${packages[*]}"
}

# install_from_conda DIRECTORY PACKAGE...
install_from_conda() {
    # "create" would replace the packages of an earlier run.
    local action=create
    if [[ -d "$1/conda-meta" ]]; then action=install; fi
    micromamba "$action" -q -y -p "$1" -c conda-forge "${@:2}" < /dev/null > "$results/conda" 2>&1 && return
    tail -n 3 "$results/conda"
    print_line "micromamba could not install these packages, so the tests that need them will be skipped: ${*:2}"
}

# Debian lacks Helm, the Kubernetes servers and SeaweedFS, and its restic is old, so they come from conda-forge.
install_conda_tools() {
    local packages=()
    command -v helm > /dev/null || packages+=(kubernetes-helm)
    if [[ "$suite" == soak ]] && ! command -v kube-scheduler > /dev/null; then
        packages+=(kubernetes-helm kubernetes-server kubernetes-client)
    fi
    command -v restic > /dev/null || packages+=(restic)
    command -v weed > /dev/null || packages+=(seaweedfs)
    if ((${#packages[@]} == 0)); then return; fi
    install_from_conda "$tools" "${packages[@]}"
}

# Debian's versions of these libraries are too old.
install_python_packages() {
    local prefix="$root/.firecloud/python" packages=(django-redis redis-py rq)
    if "$prefix/bin/python" -I -c "import django_redis, redis, rq" 2> /dev/null; then return; fi
    install_from_conda "$prefix" "${packages[@]}"
}

# Debian's Redis lacks the newer kinds of state that an import must handle.
install_recent_redis() {
    local prefix="$root/.firecloud/redis"
    [[ -x "$prefix/bin/redis-server" ]] || install_from_conda "$prefix" "redis-server>=8.8"
}

# The C library is not part of the solution, so the solution build does not download its compiler.
restore_native_compiler() {
    dotnet restore integrations/lib739kv/lib739kv.csproj -v q --nologo < /dev/null > "$results/restore" 2>&1 && return
    tail -n 3 "$results/restore"
    print_line "The Native AOT compiler could not be restored from NuGet, so the tests of the C library may be skipped."
}

restore_npm_packages() {
    command -v npm > /dev/null || return 0
    npm ci --prefix Firecloud.IntegrationTests/Resp/Clients < /dev/null > "$results/npm" 2>&1 && return
    tail -n 3 "$results/npm"
    print_line "The npm packages could not be installed, so the tests that need them will be skipped."
}

# The formatting check counts as one test.
check_formatting() {
    local log="$results/format"
    if ! dotnet tool restore > "$log" 2>&1 < /dev/null; then
        tail -n 3 "$log"
        printf 'CSharpier could not be restored from NuGet.\tThe formatting check\n' >> "$results/skipped"
        skipped=$((skipped + 1))
    elif dotnet csharpier check . > "$log" 2>&1 < /dev/null; then
        passed=$((passed + 1))
    else
        head -n 20 "$log"
        print_line "Some files are not formatted. Run \`dotnet csharpier format .\` to fix them."
        failed=$((failed + 1))
    fi
}

counter() { sed -n "s/.*<Counters[^>]* $1=\"\([0-9]*\)\".*/\1/p" "$2" | head -n 1; }

# Prints the reason and the name of each skipped test in a TRX file, separated by a tab.
skipped_tests() {
    sed -n '/<UnitTestResult .*outcome="NotExecuted"/,/<\/UnitTestResult>/ {
        /<UnitTestResult / { s/.*testName="\([^"]*\)".*/\1/; s/&quot;/"/g; h; }
        /<Message>/ { s/.*<Message>//; s/<\/Message>.*//; G; p; }
    }' "$1" | paste - -
}

# Copies the output of "dotnet test", but replaces the lines of passed and skipped tests with a count every ten seconds.
show_progress() {
    local line count=0 shown_at=$SECONDS
    if [[ -n "${FIRECLOUD_TEST_VERBOSITY:-}" ]]; then exec cat; fi
    while IFS= read -r line; do
        case "$line" in
            "  Passed "*)
                count=$((count + 1))
                if ((SECONDS - shown_at < 10)); then continue; fi
                shown_at=$SECONDS
                line="${line#*Tests.}"
                line="${line%%[( ]*}"
                print_line "    $(elapsed) $count tests done, now in ${line%.*}"
                ;;
            *"[Long Running Test]"* | *"Cleanup Failure"*) print_line "$line" ;;
            "" | "  Skipped "* | "[xUnit.net "* | "Test run for "* | "A total of "* | "Results File: "* | *"All tests finished"*) ;;
            *) print_line "$line" ;;
        esac
    done
}

# run_tests NAME PROJECT FILTER [PREFIX...] runs tests and stores their results under NAME. PREFIX wraps the command.
run_tests() {
    local name="$1" project="$2" selected="$3" code=0
    shift 3
    "$@" dotnet test "$project" --no-build -c Release --nologo --filter "($filter)&($selected)" \
        --results-directory "$results/$name" --logger "trx;LogFileName=results.trx" \
        --logger "console;verbosity=${FIRECLOUD_TEST_VERBOSITY:-normal}" \
        --blame-hang-timeout 15m --blame-hang-dump-type none --tl:off < /dev/null | show_progress || code=$?
    print_line "$code" > "$results/$name.code"
}

# Adds the results of one run to the totals. A run that crashed or found no tests counts as a failure.
count_results() {
    local name="$1" file="$results/$1/results.trx" code total=0 executed=0 ok=0
    code="$(< "$results/$name.code")"
    if [[ -f "$file" ]]; then
        total="$(counter total "$file")" executed="$(counter executed "$file")" ok="$(counter passed "$file")"
        skipped_tests "$file" >> "$results/skipped"
        sed -n 's/&quot;/"/g; s/.*<UnitTestResult .*testName="\(.*\)" computerName=.*outcome="Failed".*/\1/p' "$file" \
            >> "$results/failed"
    fi
    passed=$((passed + ok))
    failed=$((failed + executed - ok))
    skipped=$((skipped + total - executed))
    if ((total == 0)); then
        print_line "$name: no test ran."
        failed=$((failed + 1))
    elif ((code != 0 && executed == ok)); then
        print_line "$name: no test failed, but the run exited with code $code. This counts as a failure."
        failed=$((failed + 1))
    fi
}

# show_progress reads the English output, which must not include the logs of the in-process nodes.
export DOTNET_CLI_UI_LANGUAGE=en VSTEST_DISABLE_STANDARD_OUTPUT_FORWARDING=1

require_sdk
tools="$root/.firecloud/tools"
export PATH="$PATH:$tools/bin"
if [[ -n "$install" ]]; then
    install_packages
    install_conda_tools
    if [[ "$suite" == soak ]]; then install_python_packages; fi
    if [[ "$suite" == soak ]]; then install_recent_redis; fi
fi &
installer=$!
step "Build"
analyzers=false
if [[ "$suite" == all ]]; then analyzers=true; fi
if ! run_build build Firecloud.sln -p:RunAnalyzers=$analyzers; then
    print_line "The build failed; see the errors above."
    failed=1
    wait
    finish
fi

# The simulator and the model checker need much CPU time but have no deadlines. They run in the background at the lowest priority,
# so they use the time in which the other tests wait. The determinism tests are the exception, because they wait for a process.
background="FullyQualifiedName~Tests.Simulator.&FullyQualifiedName!~across_processes"
foreground="FullyQualifiedName!~Tests.Simulator.|FullyQualifiedName~across_processes"
# scripts/sim.sh explains the size of generation 0.
run_tests simulator Firecloud.Tests "$background" env DOTNET_GCgen0size=0x4000000 nice -n 19 > "$results/simulator.log" 2>&1 &

if [[ "$suite" == all ]]; then
    step "Formatting"
    check_formatting
fi
if [[ "$suite" != default ]]; then
    step "Precompiled host"
    restore_native_compiler
    # A precompiled node starts in half the time. The default run starts too few nodes to recover the cost of precompiling.
    if (ensure_build); then export FIRECLOUD_DLL="$dll"; fi
fi
stop_compiler_server
step "Firecloud.Tests"
run_tests unit Firecloud.Tests "$foreground"
count_results unit
if [[ "$suite" == all ]]; then
    # A node turns the fast path off by itself if a version of Akka.NET breaks it.
    step "Multi-node tests without the fast path"
    run_tests slow-path Firecloud.Tests "FullyQualifiedName~Tests.MultiNode." env FIRECLOUD_TEST_FAST_PATH=off
    count_results slow-path
fi
wait "$installer"
if [[ "$suite" != default ]]; then restore_npm_packages; fi
step "Firecloud.IntegrationTests"
run_tests integration Firecloud.IntegrationTests "$foreground"
count_results integration
stop_compiler_server
step "Simulator and model checker"
wait
grep -v ' tests done, ' "$results/simulator.log" || true
count_results simulator
finish
