# common.sh - what the other scripts share; read with `source`.
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
source "$root/scripts/config.sh"
read -r -a servers <<< "${FIRECLOUD_SERVERS//,/ }"
read -r -a votes <<< "${FIRECLOUD_VOTES//,/ }"
read -r -a resp_ports <<< "${FIRECLOUD_RESP_PORTS//,/ }"
read -r -a http_ports <<< "${FIRECLOUD_HTTP_PORTS//,/ }"
dll="${FIRECLOUD_DLL:-$root/Firecloud.Host/bin/ready/Firecloud.Host.dll}"
export DOTNET_NOLOGO=1 DOTNET_CLI_TELEMETRY_OPTOUT=1

say() { printf '%s\n' "$*"; }

fail() {
    printf '%s: %s\n' "$(basename "$0")" "$*" >&2
    exit 1
}

need_sdk() {
    if ! command -v dotnet > /dev/null; then
        fail "dotnet is not in PATH. Install the .NET SDK 10: https://dotnet.microsoft.com/download/dotnet/10.0"
    fi
    if ! (cd / && dotnet --list-sdks) | grep -q '^10\.'; then
        fail "The .NET SDK 10 is missing. Install it: https://dotnet.microsoft.com/download/dotnet/10.0"
    fi
}

# Builds Firecloud.Host unless it is newer than every source. FIRECLOUD_DLL names another build to use as it is.
need_build() {
    local ready="$root/Firecloud.Host/bin/ready" log
    local stamp="$ready/built"
    if [[ -n "${FIRECLOUD_DLL:-}" ]]; then
        [[ -f "$dll" ]] || fail "FIRECLOUD_DLL is $dll, which does not exist."
        return
    fi
    if [[ -f "$dll" && -f "$stamp" && -z "$(newer_sources "$stamp")" ]]; then return; fi
    need_sdk
    say "Building Firecloud (once; about a minute) …" >&2
    log="$(mktemp)"
    rm -rf "$ready"
    if ! build_ready "$root/Firecloud.Host" "$ready" > "$log" 2>&1; then
        cat "$log" >&2
        rm -f "$log"
        fail "The build failed; see above."
    fi
    grep -x "$not_ready" "$log" >&2 || true
    rm -f "$log"
    end_compiler
    touch "$stamp"
}

not_ready="The native compiler can't be had from NuGet: nodes are slower in their first half minute."

# The compiler's server works on for a while after a build, up to a minute, on a core that is then missing.
end_compiler() { dotnet build-server shutdown --vbcscompiler > /dev/null 2>&1 < /dev/null || true; }

# build_ready PROJECT FOLDER - a Release build, compiled ahead for this machine: a node would else spend its first half minute on that.
# Where NuGet does not give the compiler, a plain one.
build_ready() {
    local how=(dotnet publish "$1" -c Release --no-self-contained -v q --nologo -p:RunAnalyzers=false -o "$2")
    # Not --use-current-runtime: that is known too late for the lock files to keep out of it.
    "${how[@]}" -r "$(dotnet --info | sed -n 's/^ *RID: *//p')" -p:PublishReadyToRun=true < /dev/null && return
    say "$not_ready"
    rm -rf "$2"
    "${how[@]}" < /dev/null
}

# Prints the folder with Firecloud.Host of another commit; builds it there where it is missing.
older_build() {
    local commit older folder
    commit="$(git -C "$root" rev-parse --short=12 --verify --quiet "$1^{commit}")" \
        || fail "There is no commit $1 here; a shallow clone lacks it: git fetch --unshallow."
    older="$root/.firecloud/older/$commit-ready"
    if [[ ! -f "$older/Firecloud.Host.dll" ]]; then
        need_sdk
        # Beside the repository, so that nothing of its settings is used; a build that was cut short leaves nothing under the name.
        folder="$(mktemp -d)"
        git -C "$root" archive "$commit" | tar -x -C "$folder"
        build_ready "$folder/Firecloud.Host" "$folder/out" >&2 || true
        if [[ ! -f "$folder/out/Firecloud.Host.dll" ]]; then
            rm -rf "$folder"
            fail "Commit $commit can't be built here."
        fi
        mkdir -p "$(dirname "$older")"
        rm -rf "$older" "$older.new"
        cp -r "$folder/out" "$older.new"
        mv "$older.new" "$older"
        rm -rf "$folder"
    fi
    say "$older"
}

newer_sources() {
    find "$root"/Firecloud.{Protocol,Transport,Actors,Client,Host} "$root"/*.props "$root/global.json" \
        \( -name bin -o -name obj -o -name Native \) -prune -o -type f -newer "$1" -print | head -n 1
}

# INDEX for INDEX or host:port, or a sentence on what is wrong.
index_of() {
    local i last=$((${#servers[@]} - 1))
    for i in "${!servers[@]}"; do
        if [[ "$1" == "$i" || "$1" == "${servers[$i]}" ]]; then
            say "$i"
            return
        fi
    done
    fail "There is no server $1. Say 0 to $last, or one of: ${servers[*]} (scripts/config.sh)."
}

# Whether a server's host is this machine. FIRECLOUD_HERE names the INDEX that a script was sent here for over ssh.
is_here() {
    local host="${servers[$1]%:*}"
    [[ "${FIRECLOUD_HERE:-}" == "$1" || "$host" == localhost || "$host" == 127.* || "$host" == "$(hostname)" ]] && return
    [[ " $(hostname -I 2> /dev/null || true) " == *" $host "* ]]
}

# Runs one of these scripts on the machine of a server: there INDEX, host and folder are the same, see config.sh.
run_there() {
    local index="$1" command
    shift
    printf -v command '%q ' env FIRECLOUD_HERE="$index" FIRECLOUD_SERVERS="${servers[*]}" FIRECLOUD_VOTES="${votes[*]}" \
        FIRECLOUD_RESP_PORTS="${resp_ports[*]}" FIRECLOUD_HTTP_PORTS="${http_ports[*]}" "$@"
    ssh -n -o BatchMode=yes "${servers[$index]%:*}" "cd $(printf %q "$FIRECLOUD_REMOTE_FOLDER") && $command"
}

config_of() { say "$FIRECLOUD_STATE/node-$1.conf"; }
data_of() { say "$FIRECLOUD_STATE/data/node-$1"; }
log_of() { say "$FIRECLOUD_STATE/node-$1.log"; }
pid_file() { say "$FIRECLOUD_STATE/node-$1.pid"; }

# The process id of a running server; nothing when it does not run, or when another process has got its id.
pid_of() {
    local pid command=""
    pid="$(cat "$(pid_file "$1")" 2> /dev/null || true)"
    [[ "$pid" =~ ^[0-9]+$ ]] || return 0
    if [[ -d /proc/self ]]; then
        command="$(tr '\0' ' ' 2> /dev/null < "/proc/$pid/cmdline" || true)"
    else
        command="$(ps -o command= -p "$pid" 2> /dev/null || true)"
    fi
    [[ "$command" != *"Firecloud.Host.dll --config $(config_of "$1")"* ]] || say "$pid"
}

# Runs one client command against the configured servers.
firecloud() { FIRECLOUD_NODES="${FIRECLOUD_NODES:-${servers[*]}}" dotnet "$dll" "$@"; }
