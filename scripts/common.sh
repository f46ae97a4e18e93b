# shellcheck shell=bash
# Variables and functions that the other scripts share. Load this file with `source`.
# The scripts must run with the Bash 3.2 and the BSD tools of macOS. Before Bash 4.4, `set -u` rejects an empty array.
if ((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] < 404)); then set +u; fi
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
source "$root/scripts/config.sh"
read -r -a servers <<< "${FIRECLOUD_SERVERS//,/ }"
read -r -a votes <<< "${FIRECLOUD_VOTES//,/ }"
read -r -a resp_ports <<< "${FIRECLOUD_RESP_PORTS//,/ }"
read -r -a sentinel_ports <<< "${FIRECLOUD_SENTINEL_PORTS//,/ }"
read -r -a cluster_ports <<< "${FIRECLOUD_CLUSTER_PORTS//,/ }"
read -r -a http_ports <<< "${FIRECLOUD_HTTP_PORTS//,/ }"
# The servers that "launch.sh grow" has added follow the initial servers. Each line of the file has an address and its TCP ports.
initial_servers=("${servers[@]}")
added_servers_file="$FIRECLOUD_STATE/added-servers"
register_server() {
    resp_ports[${#servers[@]}]="$2"
    http_ports[${#servers[@]}]="$3"
    cluster_ports[${#servers[@]}]="${4:-none}"
    servers+=("$1")
}
if [[ -f "$added_servers_file" ]]; then
    while read -r -a added_server; do register_server "${added_server[@]}"; done < "$added_servers_file"
fi
dll="${FIRECLOUD_DLL:-$root/Firecloud.Host/bin/ready/Firecloud.Host.dll}"
export DOTNET_NOLOGO=1 DOTNET_CLI_TELEMETRY_OPTOUT=1

print_line() { printf '%s\n' "$*"; }

# Prints the time since the start of the script.
elapsed() { printf '[%d:%02d]' $((SECONDS / 60)) $((SECONDS % 60)); }

fail() {
    printf '%s: %s\n' "$(basename "$0")" "$*" >&2
    exit 1
}

# Prints the absolute form of a path, which does not need to exist.
absolute_path() { if [[ "$1" == /* ]]; then print_line "$1"; else print_line "$PWD/$1"; fi; }

require_sdk() {
    if ! command -v dotnet > /dev/null; then
        fail "dotnet is not in PATH. Install the .NET SDK 11: https://dotnet.microsoft.com/download/dotnet/11.0"
    fi
    if ! (cd / && dotnet --list-sdks) | grep -q '^11\.'; then
        fail "The .NET SDK 11 is missing. Install it: https://dotnet.microsoft.com/download/dotnet/11.0"
    fi
}

# Builds Firecloud.Host if any source file is newer than the last build. If FIRECLOUD_DLL is set, that build is used instead.
ensure_build() {
    local output="$root/Firecloud.Host/bin/ready"
    local stamp="$output/built"
    if [[ -n "${FIRECLOUD_DLL:-}" ]]; then
        [[ -f "$dll" ]] || fail "FIRECLOUD_DLL is $dll, which does not exist."
        return
    fi
    if [[ -f "$dll" && -f "$stamp" && -z "$(newer_sources "$stamp")" ]]; then return; fi
    require_sdk
    print_line "Building Firecloud. This takes one to three minutes, and is repeated only after source changes." >&2
    rm -rf "$output"
    publish_precompiled "$root/Firecloud.Host" "$output" >&2 || fail "The build failed. See the errors above."
    stop_compiler_server
    touch "$stamp"
}

# run_build COMMAND ARGUMENT... runs "dotnet build" or "dotnet publish", and prints one line for each step, warning and error.
run_build() {
    local line
    print_line "    $(elapsed) Restoring the NuGet packages"
    # The runtime settings speed up the compiler. testing/tests.runsettings explains them.
    DOTNET_TieredPGO=0 DOTNET_TC_CallCountThreshold=400 DOTNET_EnableWriteXorExecute=0 DOTNET_CLI_UI_LANGUAGE=en \
        dotnet "$@" -c Release -v minimal --nologo --tl:off -clp:NoSummary < /dev/null | while read -r line; do
        case "$line" in
            *error* | *warning*) print_line "$line" ;;
            *" -> "*.dll) print_line "    $(elapsed) Compiled ${line%% *}" ;;
            Precompiling*) print_line "    $(elapsed) $line" ;;
        esac
    done
}

# Stops the compiler server, which would otherwise keep a CPU core busy for up to a minute after a build.
stop_compiler_server() { dotnet build-server shutdown --vbcscompiler > /dev/null 2>&1 < /dev/null || true; }

# publish_precompiled PROJECT DIRECTORY publishes a Release build that is precompiled (ReadyToRun) for this machine, so that a node does not
# spend its first 30 seconds on JIT compilation. If the ReadyToRun compiler cannot be restored, it publishes a regular build.
publish_precompiled() {
    local publish=(run_build publish "$1" --no-self-contained -p:RunAnalyzers=false -o "$2")
    # Pass the runtime with -r, because --use-current-runtime is resolved too late for Directory.Build.props to redirect the lock files.
    "${publish[@]}" -r "$(dotnet --info | sed -n 's/^ *RID: *//p')" -p:PublishReadyToRun=true && return
    print_line "Retrying without the ReadyToRun compiler. The nodes will be slower for their first 30 seconds."
    rm -rf "$2"
    "${publish[@]}"
}

# Prints the directory that contains the Firecloud.Host build of the given commit. The commit is built first if necessary.
build_of_commit() {
    local commit older work_dir
    commit="$(git -C "$root" rev-parse --short=12 --verify --quiet "$1^{commit}")" \
        || fail "Commit $1 was not found. If this is a shallow clone, run 'git fetch --unshallow'."
    older="$root/.firecloud/older/$commit-ready"
    if [[ ! -f "$older/Firecloud.Host.dll" ]]; then
        require_sdk
        # Build outside the repository, so that the current MSBuild settings do not apply and an interrupted build is never cached.
        work_dir="$(mktemp -d)"
        git -C "$root" archive "$commit" | tar -x -C "$work_dir"
        # An earlier release may pin an earlier SDK and runtime, so build and run it with the current ones.
        rm -f "$work_dir/global.json"
        RollForward=Major publish_precompiled "$work_dir/Firecloud.Host" "$work_dir/out" >&2 || true
        if [[ ! -f "$work_dir/out/Firecloud.Host.dll" ]]; then
            rm -rf "$work_dir"
            fail "Commit $commit could not be built on this machine."
        fi
        mkdir -p "$(dirname "$older")"
        rm -rf "$older" "$older.new"
        cp -r "$work_dir/out" "$older.new"
        mv "$older.new" "$older"
        rm -rf "$work_dir"
    fi
    print_line "$older"
}

# These Git paths cover everything except the documentation.
code_paths=(. ':!docs' ':!*.md')

# Prints the commit of the latest release whose code differs from the working tree.
previous_release() {
    local list=docs/reference/releases.md commit
    while read -r commit; do
        git -C "$root" diff --quiet "$commit" -- "${code_paths[@]}" 2> /dev/null && continue
        print_line "$commit"
        return
    done < <(grep -oE '[0-9a-f]{40}' "$root/$list")
    fail "$list lists no earlier release."
}

newer_sources() {
    find "$root"/Firecloud.{Common,Protocol,Transport,Storage,Actors,Client,Server,Host} "$root/hocon" "$root"/*.props "$root/global.json" \
        \( -name bin -o -name obj \) -prune -o -type f -newer "$1" -print | head -n 1
}

# Prints the index of the server that is given as INDEX or host:port. Fails if there is no such server.
index_of() {
    local i last=$((${#servers[@]} - 1))
    for i in "${!servers[@]}"; do
        if [[ "$1" == "$i" || "$1" == "${servers[$i]}" ]]; then
            print_line "$i"
            return
        fi
    done
    fail "There is no server $1. Specify an index from 0 to $last, or one of these addresses: ${servers[*]} (see scripts/config.sh)."
}

# Succeeds if the server with the given index runs on this machine. When a script is invoked over ssh, FIRECLOUD_HERE holds the index
# of the local server.
is_local_server() {
    local host="${servers[$1]%:*}"
    [[ "${FIRECLOUD_HERE:-}" == "$1" || "$host" == localhost || "$host" == 127.* || "$host" == "$(hostname)" ]] && return
    [[ " $(hostname -I 2> /dev/null || ifconfig 2> /dev/null | awk '$1 == "inet" { printf "%s ", $2 }') " == *" $host "* ]]
}

# run_remote INDEX COMMAND... runs a script on the server's machine over ssh. The script runs in FIRECLOUD_REMOTE_FOLDER with the same
# server list (see config.sh).
run_remote() {
    local index="$1" command
    shift
    printf -v command '%q ' env FIRECLOUD_HERE="$index" FIRECLOUD_SERVERS="${servers[*]}" FIRECLOUD_VOTES="${votes[*]}" \
        FIRECLOUD_RESP_PORTS="${resp_ports[*]}" FIRECLOUD_SENTINEL_PORTS="${sentinel_ports[*]}" \
        FIRECLOUD_CLUSTER_PORTS="${cluster_ports[*]}" FIRECLOUD_HTTP_PORTS="${http_ports[*]}" "$@"
    ssh -n -o BatchMode=yes "${servers[$index]%:*}" "cd $(printf %q "$FIRECLOUD_REMOTE_FOLDER") && $command"
}

config_file() { print_line "$FIRECLOUD_STATE/node-$1.conf"; }
data_dir() { print_line "$FIRECLOUD_STATE/data/node-$1"; }
log_file() { print_line "$FIRECLOUD_STATE/node-$1.log"; }
pid_file() { print_line "$FIRECLOUD_STATE/node-$1.pid"; }

# is_server_process INDEX PID succeeds if the process runs the server with the given index.
is_server_process() {
    local command
    if [[ -d /proc/self ]]; then
        command="$(tr '\0' ' ' 2> /dev/null < "/proc/$2/cmdline" || true)"
    else
        command="$(ps -ww -o command= -p "$2" 2> /dev/null || true)"
    fi
    [[ "$command" == *"Firecloud.Host.dll serve --config $(config_file "$1")"* ]]
}

# Prints the process ID of a running server. Prints nothing if the server is not running or another process has reused its ID.
pid_of() {
    local pid
    pid="$(cat "$(pid_file "$1")" 2> /dev/null || true)"
    if [[ "$pid" =~ ^[0-9]+$ ]] && is_server_process "$1" "$pid"; then print_line "$pid"; fi
}

# Runs one client command against the configured servers.
firecloud() { FIRECLOUD_NODES="${FIRECLOUD_NODES:-${initial_servers[*]}}" dotnet "$dll" "$@"; }
