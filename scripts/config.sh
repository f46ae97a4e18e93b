# shellcheck shell=bash
# Defines the servers that launch.sh, kill.sh, partition.sh and firecloud operate on. Environment variables override these defaults,
# for example: FIRECLOUD_SERVERS="10.0.0.1:8808 10.0.0.2:8808 10.0.0.3:8808" scripts/launch.sh

# The UDP address (host:port) of each server, in the same order on every machine. A server's INDEX is its zero-based position here.
FIRECLOUD_SERVERS="${FIRECLOUD_SERVERS:-127.0.0.1:8808 127.0.0.1:8809 127.0.0.1:8810 127.0.0.1:8811}"

# The votes of each server, in the same order. If empty, the first server has 2 votes and is the master, and all others have 1.
FIRECLOUD_VOTES="${FIRECLOUD_VOTES:-}"

# The TCP port on which each server acts as a Redis Sentinel, in the same order, or "none". The default ports apply only
# together with the default ports of the Redis protocol, so that several clusters can run on one machine.
if [[ -z "${FIRECLOUD_RESP_PORTS:-}" ]]; then FIRECLOUD_SENTINEL_PORTS="${FIRECLOUD_SENTINEL_PORTS:-7479 7480 7481 7482}"; fi
FIRECLOUD_SENTINEL_PORTS="${FIRECLOUD_SENTINEL_PORTS:-none}"

# The TCP port on which each server accepts Redis Cluster clients, or "none". The default ports apply in the same case.
if [[ -z "${FIRECLOUD_RESP_PORTS:-}" ]]; then FIRECLOUD_CLUSTER_PORTS="${FIRECLOUD_CLUSTER_PORTS:-7579 7580 7581 7582}"; fi
FIRECLOUD_CLUSTER_PORTS="${FIRECLOUD_CLUSTER_PORTS:-none}"

# The TCP port of the Redis protocol for each server, in the same order. A server without a port does not serve the protocol.
# Use "none" to disable the protocol on all servers.
FIRECLOUD_RESP_PORTS="${FIRECLOUD_RESP_PORTS:-7379 7380 7381 7382}"

# The TCP port of the status page, metrics and health checks for each server, in the same order. Use "none" to disable HTTP on all servers.
FIRECLOUD_HTTP_PORTS="${FIRECLOUD_HTTP_PORTS:-9808 9809 9810 9811}"

# An optional HOCON file with additional settings for all servers.
# With a secret, RESP and HTTP require a login: set firecloud.security.users in this file, or opt out with firecloud.security.anonymous-access.
FIRECLOUD_SETTINGS="${FIRECLOUD_SETTINGS:-}"

# The directory for PID files, logs and generated settings. The servers' data directories are under data/.
FIRECLOUD_STATE="${FIRECLOUD_STATE:-$root/.firecloud}"

# The number of seconds without any progress of the starting servers after which launch.sh stops them and fails.
FIRECLOUD_LAUNCH_TIMEOUT="${FIRECLOUD_LAUNCH_TIMEOUT:-30}"

# The repository directory on remote machines. Servers on remote machines are started and stopped over passwordless ssh.
FIRECLOUD_REMOTE_FOLDER="${FIRECLOUD_REMOTE_FOLDER:-$root}"
