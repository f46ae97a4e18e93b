#!/usr/bin/env bash
# Usage: platform-test.sh [PLATFORM...]
# Runs the client, the test cluster and a node for Windows (Wine), Arm64 (qemu-user) and musl, on a Debian x64 machine.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

all_platforms="win-x64 linux-arm64 linux-musl-x64"
for platform in "$@"; do
    [[ " $all_platforms " == *" $platform "* ]] || fail "The platform \"$platform\" is not supported. Choose from: $all_platforms."
done
require_sdk
for program in wine qemu-aarch64 musl-gcc micromamba redis-cli python3; do
    command -v "$program" > /dev/null || fail "$program is not installed. scripts/test.sh lists the Debian packages."
done

work_dir="$(mktemp -d)" node=""
export WINEPREFIX="$work_dir/wine" WINEDEBUG=-all WINEDLLOVERRIDES="mscoree,mshtml,winedbg.exe=" LC_ALL=C.UTF-8
trap 'kill_node; wineserver -k 2> /dev/null || true; rm -rf "$work_dir"' EXIT

# Each prepare function sets "runner" to the command that runs a program of its platform.
prepare_win-x64() {
    wine winecfg -v win10
    # By default, the runtime reserves more address space than the emulators can provide.
    runner=(env WINEDLLOVERRIDES=winedbg.exe= DOTNET_GCHeapHardLimit=0x100000000 DOTNET_EnableWriteXorExecute=0 wine)
}

prepare_linux-arm64() {
    # Debian's libraries for cross-compiling do not include OpenSSL.
    micromamba create -q -y -p "$work_dir/openssl" -c conda-forge --platform linux-aarch64 openssl < /dev/null
    runner=(env DOTNET_GCHeapHardLimit=0x80000000 DOTNET_EnableWriteXorExecute=0
        qemu-aarch64 -cpu neoverse-n1 -L /usr/aarch64-linux-gnu -E LD_LIBRARY_PATH="$work_dir/openssl/lib")
}

prepare_linux-musl-x64() {
    # libstdc++ depends on the loader of glibc, so the substitute for glibc takes that name.
    local library substitute=libraries/ld-linux-x86-64.so.2
    local compile=(musl-gcc -w -fno-builtin -shared -fPIC -o "$substitute" "$root/scripts/platform-test-musl.c")
    mkdir libraries
    cp -L /usr/lib/x86_64-linux-gnu/{libstdc++.so.6,libgcc_s.so.1,libssl.so.3,libcrypto.so.3} libraries
    "${compile[@]}"
    # musl also requires the functions that are never called, so each missing one becomes a stub that aborts.
    for library in libraries/lib*; do
        /lib/ld-musl-x86_64.so.1 --library-path libraries --preload "$substitute" --list "$library" 2>&1 || true
    done | sed -n 's/.*: \(.*\): symbol not found/void \1() { perror("\1"); abort(); }/p' | sort -u > stubs.c
    "${compile[@]}" stubs.c
    # OpenSSL does not depend on the loader, so it finds the substitute only if that is preloaded.
    runner=(env LD_LIBRARY_PATH="$PWD/libraries" LD_PRELOAD="${substitute##*/}")
}

# The application shares the precompiled assemblies of the node, because compiling them under emulation is slow.
publish() {
    local options=(-r "$platform" --self-contained -p:RunAnalyzers=false)
    run_build publish "$root/scripts/platform-test.cs" "${options[@]}" -o "$PWD/bin"
    run_build publish "$root/Firecloud.Host" "${options[@]}" -p:PublishReadyToRun=true -o "$PWD/host"
    cp -R host/. bin
}

# run PROGRAM ARGUMENT...
run() { "${runner[@]}" "bin/$1$extension" "${@:2}"; }
cli() { run Firecloud.Host "$@" --config node.conf; }
redis() { redis-cli -e -p "$redis_port" "$@"; }

# expect EXIT_CODE PATTERN COMMAND... fails unless the command has that exit code and its output matches the pattern.
expect() {
    local output code=0
    print_line "    $(elapsed) ${*:3}"
    output="$("${@:3}" 2>&1 < /dev/null)" || code=$?
    [[ "$code" == "$1" && "$output" =~ $2 ]] && return
    fail "$platform: expected exit code $1 and \"$2\", but got exit code $code and: $output
$(cat node.log 2> /dev/null)"
}

free_port() { python3 -c "import socket; s = socket.socket(type=socket.$1); s.bind(('', 0)); print(s.getsockname()[1])"; }

start_node() {
    local deadline=$((SECONDS + 300))
    print_line "    $(elapsed) start the node"
    "${runner[@]}" "bin/Firecloud.Host$extension" serve --config node.conf >> node.log 2>&1 < /dev/null &
    node=$!
    until redis GET ready &> /dev/null; do
        if ! kill -0 "$node" 2> /dev/null || ((SECONDS > deadline)); then fail "$platform: the node did not start: $(< node.log)"; fi
        sleep 0.5
    done
}

kill_node() {
    if [[ -n "$node" ]]; then { kill -9 "$node" && wait "$node"; } 2> /dev/null || true; fi
    node=""
}

check() {
    local script_code=0 script_result=hello
    if [[ "$platform" == *musl* ]]; then script_code=1 script_result="Lua needs glibc"; fi
    expect 0 "get: hello.*script: .*$script_result.*expired: True" run platform-test

    redis_port="$(free_port SOCK_STREAM)"
    cat > node.conf <<TEXT
firecloud {
  node = 0, members = ["127.0.0.1:$(free_port SOCK_DGRAM)"], votes = [1], storage.data-dir = "$data_dir"
  resp { listen = "127.0.0.1:$redis_port", scripts.max-time = 4s }
  security.anonymous-access = write
}
TEXT
    (umask 077 && head -c 32 /dev/urandom | base64 > secret)
    if [[ "$platform" == win-* ]]; then
        # Wine lacks these algorithms.
        expect 2 "does not support PBKDF2" run Firecloud.Host new-password password
        expect 3 "does not support ECDH" cli get message --secret-file secret
        expect 5 "does not support ECDH" run Firecloud.Host serve --config node.conf --secret-file secret
    else
        expect 0 "^pbkdf2" run Firecloud.Host new-password password
        print_line 'firecloud.security.secrets = ["file:secret"]' >> node.conf
    fi

    start_node
    expect 0 "" cli put message hello --timeout 120s
    # pcall makes Lua unwind the native stack.
    expect "$script_code" "$script_result" redis EVAL "pcall(error) return redis.call('GET', KEYS[1])" 1 message
    kill_node
    start_node
    expect 0 "" cli backup "$data_dir.backup"
    expect 0 "^hello" redis GETDEL message
    expect 0 "" cli restore "$data_dir.backup"
    expect 0 "^hello" cli get message --timeout 120s
    kill_node

    rm bin/*lua54*
    start_node
    expect 1 "Scripts cannot run on this system" redis EVAL "return 1" 0
    kill_node
    rm bin/*rocksdb*
    expect 5 "RocksDB cannot be loaded" run Firecloud.Host serve --config node.conf
}

# The ANSI code page of Windows encodes one part of this name differently from UTF-8, and cannot encode the other.
data_dir="José 数据"
for platform in ${*:-$all_platforms}; do
    print_line "--- $(elapsed) $platform"
    extension=""
    if [[ "$platform" == win-* ]]; then extension=.exe; fi
    mkdir -p "$work_dir/$platform/$data_dir"
    cd "$work_dir/$platform/$data_dir"
    "prepare_$platform"
    publish
    check
done
print_line "All checks passed for ${*:-$all_platforms}."
