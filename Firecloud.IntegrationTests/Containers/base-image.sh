#!/usr/bin/env bash
# Usage: base-image.sh IMAGE
#
# Builds and pushes a minimal base image that contains only the local .NET runtime and its native libraries. The image replaces
# Microsoft's chiseled images, which cannot be downloaded in every test environment.
set -euo pipefail
folder="$(mktemp -d)"
trap 'rm -rf "$folder"' EXIT
sdk="$(dirname "$(readlink -f "$(command -v dotnet)")")"
mkdir -p "$folder"/{etc,home/app,usr/share/dotnet}
mkdir -m 1777 "$folder/tmp"
cp -r "$sdk"/{dotnet,host,shared} "$folder/usr/share/dotnet/"
{
    ldd "$sdk/dotnet" "$sdk"/shared/Microsoft.NETCore.App/*/*.so | grep -o '/[^ ]*\.so[^ ]*' | grep -vF "$sdk" || true
    find /usr/lib /lib -name 'libssl.so.3' -o -name 'libcrypto.so.3' -o -name 'libz.so.1'
} | sort -u | while read -r library; do
    mkdir -p "$folder$(dirname "$library")"
    cp -L "$library" "$folder$library"
done
echo 'app:x:1654:1654::/home/app:/sbin/nologin' > "$folder/etc/passwd"
chown 1654:1654 "$folder/home/app"
podman manifest create "$1"
# Both variants have the same files, because only the one for this machine is started.
for architecture in amd64 arm64; do
    tar -C "$folder" -c . | podman import -q --arch "$architecture" -c 'ENV PATH=/usr/share/dotnet' -c 'USER 1654' - "$1-$architecture"
    podman manifest add "$1" "containers-storage:$1-$architecture"
done
podman manifest push -q --all --rm --tls-verify=false "$1" "docker://$1"
podman image rm "$1-amd64" "$1-arm64"
