# Rotates a password, the certificates and the member secret while Redis and .NET clients run. OperationsGuideTests runs this file
# after the commands of the deployment guide, and defines renew_certificates from the guide.
firecloud=build/firecloud/firecloud
cluster=build/cluster

wait_until() {
    local deadline=$((SECONDS + 90))
    until "$@" > /dev/null 2>&1; do
        ((SECONDS < deadline)) || { echo "Timed out: $*" >&2; exit 1; }
        sleep 0.1
    done
}
on_all() { for machine in $machines; do ssh root@$machine "$1"; done; }
accepts() { [[ "$(REDISCLI_AUTH="$2" redis-cli -h "$1" -p 7379 --tls --cacert $cluster/ca.crt --user app PING)" == PONG ]]; }
rejects() { ! accepts "$@"; }
serves_certificate() { openssl s_client -connect "$1:7379" < /dev/null | openssl x509 | cmp - "$cluster/$1/tls.crt"; }
replace() { (umask 077 && cat > "$1.new") && mv "$1.new" "$1"; }

names_primary() {
    REDISCLI_AUTH="$(cat $cluster/app-password)" redis-cli -h "$1" -p 7479 --tls --cacert $cluster/ca.crt --user app \
        SENTINEL get-master-addr-by-name firecloud | paste -s | grep -P '^10\.0\.0\.\d\t7379$'
}
for machine in $machines; do wait_until names_primary $machine; done

# Only the readiness probe gates the restart. The machine that is named in the argument loses its disk.
restart_all() {
    for machine in $machines; do
        touch $cluster/$machine/stopped
        ssh root@$machine systemctl stop firecloud
        if [[ $machine == "${1:-}" ]]; then ssh root@$machine 'rm -r /var/lib/firecloud'; fi
        ssh root@$machine systemctl start --no-block firecloud
        wait_until ssh root@$machine curl -f --cacert $cluster/ca.crt https://127.0.0.1:9808/readyz
        rm $cluster/$machine/stopped
    done
}

dotnet_load() {
    until [[ -e $cluster/stop ]]; do
        FIRECLOUD_NODES="$(printf '%s:8808 ' $machines)" FIRECLOUD_SECRET_FILE=$cluster/app-secret \
            $firecloud load --callers 1 --seconds 4
    done
}

# Prometheus runs on another machine.
ssh root@10.0.0.2 curl -fsS -o /dev/null --cacert $cluster/ca.crt -u "prometheus:$(< $cluster/prometheus-password)" \
    https://10.0.0.1:9808/metrics

trap 'touch $cluster/stop; wait' EXIT
# Python would otherwise parse all trusted certificates of the system for each connection.
SSL_CERT_FILE=$cluster/ca.crt /usr/bin/python3 -I Firecloud.IntegrationTests/Docs/redis-load.py $cluster $machines &
redis_load=$!
dotnet_load &
dotnet_load=$!
for machine in $machines; do wait_until cmp $cluster/app-password $cluster/$machine/password-in-use; done

echo "Rotating the password."
new_hash="$($firecloud new-password $cluster/new-password)"
old_password="$(< $cluster/app-password)" new_password="$(< $cluster/new-password)"
on_all "sed -i 's#\"app #&$new_hash|#' /etc/firecloud/firecloud.conf && systemctl reload firecloud"
for machine in $machines; do wait_until accepts $machine "$new_password"; done
replace $cluster/app-password <<< "$new_password"
for machine in $machines; do wait_until cmp $cluster/app-password $cluster/$machine/password-in-use; done
on_all "sed -i '/\"app /s#|[^ ]*##' /etc/firecloud/firecloud.conf && systemctl reload firecloud"
for machine in $machines; do wait_until rejects $machine "$old_password"; done

echo "Rotating the certificates without a signal."
renew_certificates
for machine in $machines; do wait_until serves_certificate $machine; done

echo "Rotating the member secret."
on_all "sed -i '1i $($firecloud new-secret)' /etc/firecloud/secret"
restart_all
on_all "sed -i '2,\$d' /etc/firecloud/secret"
# The master restarts after node 3 has lost its disk, so the quorum depends on the vote of that node.
machines="10.0.0.2 10.0.0.3 10.0.0.4 10.0.0.1" restart_all 10.0.0.4

touch $cluster/stop
wait $redis_load
wait $dotnet_load
if $firecloud get greeting --timeout 1000 2> /dev/null; then
    echo "The old member secret is still accepted." >&2
    exit 1
fi
echo "After the rotations: $(ssh root@10.0.0.4 firecloud get greeting)"
