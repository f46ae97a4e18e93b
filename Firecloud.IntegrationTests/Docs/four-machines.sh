#!/usr/bin/env bash
# Usage: four-machines.sh SCRIPT
#
# Runs a script on a simulated administrator's machine that can reach four simulated servers, 10.0.0.1 to 10.0.0.4, with ssh and scp.
# Each server is a network namespace with its own /etc, /opt, /usr/local/bin and /var/lib. A systemctl stub runs the ExecStart
# command of a unit as the user of that unit.
set -euo pipefail
export PATH="$PATH:/usr/sbin:/sbin"
script="$(realpath "$1")"
export machines_folder
machines_folder="$(mktemp -d)"
name="fc$$"

finish() {
    for pid in $(cat "$machines_folder"/*/pid 2> /dev/null); do kill "$pid" 2> /dev/null || true; done
    for pid in $(cat "$machines_folder"/*/pid 2> /dev/null); do while kill -0 "$pid" 2> /dev/null; do sleep 0.1; done; done
    for i in 0 1 2 3 4; do ip netns delete "$name-$i" 2> /dev/null || true; done
    rm -rf "$machines_folder"
}
trap finish EXIT

# Namespace 0 is the administrator's machine. It contains the bridge that connects the servers.
ip netns add "$name-0"
ip -n "$name-0" link set lo up
ip -n "$name-0" link add bridge type bridge
ip -n "$name-0" address add 10.0.0.254/24 dev bridge
ip -n "$name-0" link set bridge up
for i in 1 2 3 4; do
    ip netns add "$name-$i"
    ip -n "$name-$i" link set lo up
    ip -n "$name-$i" link add eth0 type veth peer name "to-$i" netns "$name-0"
    ip -n "$name-0" link set "to-$i" master bridge up
    ip -n "$name-$i" address add "10.0.0.$i/24" dev eth0
    ip -n "$name-$i" link set eth0 up
    folder="$machines_folder/10.0.0.$i"
    mkdir -p "$folder"/{opt,var,bin}
    cp -a /etc "$folder/etc"
    echo "$name-$i" > "$folder/name"
    if restic="$(command -v restic)"; then install "$restic" "$folder/bin/"; fi
done

bin="$machines_folder/bin"
mkdir "$bin"
cat > "$bin/ssh" <<'SSH'
#!/usr/bin/env bash
# A stub that supports only this form: ssh root@ADDRESS COMMAND
set -euo pipefail
export machine="$machines_folder/${1#root@}"
shift
unset FIRECLOUD_NODES FIRECLOUD_SECRET_FILE
PATH="/usr/local/bin:$PATH"
exec nsenter --net="/run/netns/$(cat "$machine/name")" unshare --mount bash -c '
    mount --bind "$machine/etc" /etc && mount --bind "$machine/opt" /opt && mount --bind "$machine/var" /var/lib &&
    mount --bind "$machine/bin" /usr/local/bin && eval "$1"' - "$*"
SSH
cat > "$bin/scp" <<'SCP'
#!/usr/bin/env bash
# A stub that supports only this form: scp -OPTIONS FILE … root@ADDRESS:/DIRECTORY/
set -euo pipefail
to="${*: -1}"
machine="${to%%:*}"
exec cp -rp "${@:2:$#-2}" "$machines_folder/${machine#root@}${to#*:}"
SCP
cat > "$bin/systemctl" <<'SYSTEMCTL'
#!/usr/bin/env bash
# A stub that starts, stops and reloads a service. It does not wait for the service to become ready.
set -euo pipefail
name="${*: -1}"
if [[ "$name" == *.timer ]]; then exec test -e "/etc/systemd/system/$name"; fi
unit="/etc/systemd/system/${name%.service}.service"
setting() { sed -n "s/^$1=//p" "$unit"; }
case "${*:1:$#-1}" in
    "enable --now --no-block" | "start --no-block") ;;
    start)
        # The unit runs its commands once, in order.
        cache="/var/lib/$(setting CacheDirectory)"
        install -d -o "$(setting User)" "$cache"
        set -a
        . "$(setting EnvironmentFile)"
        . <(setting Environment)
        RESTIC_CACHE_DIR="$cache"
        cd /
        exec setpriv --reuid "$(setting User)" --regid "$(setting Group)" --init-groups --no-new-privs bash -ec "$(setting ExecStart)"
        ;;
    reload) MAINPID="$(< "$machine/pid")" exec bash -c "$(setting ExecReload)" ;;
    stop)
        kill "$(< "$machine/pid")"
        while [[ -e "/proc/$(< "$machine/pid")/exe" ]]; do sleep 0.05; done
        exit
        ;;
    *) exit 2 ;;
esac
read -r -a command < <(setting ExecStart)
install -d -o "$(setting User)" -g "$(setting Group)" -m "$(setting StateDirectoryMode)" "/var/lib/$(setting StateDirectory)"
cd /
setsid setpriv --reuid "$(setting User)" --regid "$(setting Group)" --init-groups --no-new-privs \
    "${command[@]}" >> "$machine/log" 2>&1 < /dev/null &
echo $! > "$machine/pid"
SYSTEMCTL
chmod +x "$bin"/*

if ! PATH="$bin:$PATH" nsenter --net="/run/netns/$name-0" bash -e "$script"; then
    tail -n 15 "$machines_folder"/*/log >&2 || true
    exit 1
fi
