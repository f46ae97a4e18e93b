#!/usr/bin/env bash
# Builds the release artifacts and their checksums into a directory. It uploads nothing. See docs/reference/artifacts.md.
set -euo pipefail
# shellcheck source=scripts/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

# The platforms for which both the RocksDB and the KeraLua package contain a native library.
all_platforms="linux-x64 linux-arm64 osx-x64 osx-arm64 win-x64"
all_kinds="packages archives images"
usage="usage: scripts/pack.sh [--kinds LIST] [--platforms LIST] [-p:NAME=VALUE]... DIRECTORY
  --kinds      Any of ${all_kinds// /,}. The default is all of them.
  --platforms  \"all\", or any of ${all_platforms// /,}. The default is this machine's platform.
  -p:          Sets an MSBuild property, such as ContainerBaseImage."

contains() { [[ " $1 " == *" $2 "* ]]; }

kinds="$all_kinds" platforms="" output=""
options=(-c Release -v q --nologo -p:RunAnalyzers=false)
while (($# > 0)); do
    case "$1" in
        --kinds | --platforms)
            [[ -n "${2:-}" ]] || fail "$usage"
            if [[ "$1" == --kinds ]]; then kinds="${2//,/ }"; else platforms="${2//,/ }"; fi
            shift
            ;;
        -p:*) options+=("$1") ;;
        -h | --help) print_line "$usage" && exit ;;
        *)
            [[ "$1" != -* && -z "$output" ]] || fail "$usage"
            output="$1"
            ;;
    esac
    shift
done
[[ -n "$output" ]] || fail "$usage"
require_sdk

host="$root/Firecloud.Host"
version="$(sed -n 's:.*<Version>\(.*\)</Version>.*:\1:p' "$root/Directory.Build.props")"
case "$platforms" in
    all) platforms="$all_platforms" ;;
    "") platforms="$(dotnet msbuild "$host" -getProperty:NETCoreSdkPortableRuntimeIdentifier | tr -d '\r')" ;;
esac
for kind in $kinds; do
    contains "$all_kinds" "$kind" || fail "There is no artifact kind \"$kind\". Choose from: $all_kinds."
done
for platform in $platforms; do
    contains "$all_platforms" "$platform" || fail "The platform \"$platform\" is not supported. Choose from: $all_platforms."
done
[[ "$kinds" != images || "$platforms" == *linux-* ]] || fail "Images exist only for Linux. Add --platforms linux-${platforms##*-}."

mkdir -p "$output"
output="$(cd "$output" && pwd)"
# The artifacts are collected separately, so that a failed run leaves no partial release and the checksums cover no older file.
work_dir="$(mktemp -d)"
trap 'rm -rf "$work_dir"' EXIT
artifacts="$work_dir/artifacts"
program="$work_dir/firecloud"
mkdir "$artifacts"
cd "$root"

# The SDK packs every file in these directories, including those of earlier builds.
remove_published_files() { rm -rf "$host"/bin/Release/*/*/publish; }

build_packages() {
    remove_published_files
    HostPlatforms="${platforms// /;}" dotnet pack Firecloud.sln "${options[@]}" -o "$artifacts" < /dev/null
}

build_image() {
    local platform linux_platforms=() command=(build)
    for platform in $platforms; do
        if [[ "$platform" == linux-* ]]; then linux_platforms+=("$platform"); fi
    done
    if ((${#linux_platforms[@]} == 0)); then return; fi
    # Several platforms yield a multi-architecture index. One yields a plain image, which older versions of Docker can also load.
    if ((${#linux_platforms[@]} == 1)); then command=(publish -r "${linux_platforms[0]}"); fi
    remove_published_files
    HostPlatforms="$(IFS=';' && print_line "${linux_platforms[*]}")" dotnet "${command[@]}" "$host" "${options[@]}" \
        --no-self-contained -t:PublishContainer -p:ContainerArchiveOutputPath="$artifacts/firecloud-$version-image.tar" < /dev/null
}

build_archive() {
    local extension="" owner=(--uid 0 --gid 0)
    [[ "$1" != win-* ]] || extension=.exe
    [[ "$(tar --version)" != *GNU* ]] || owner=(--owner 0 --group 0)
    rm -rf "$program"
    dotnet publish "$host" "${options[@]}" -p:PublishReadyToRun=true -o "$program" -r "$1" --self-contained < /dev/null
    mv "$program/Firecloud.Host$extension" "$program/firecloud$extension"
    cp -R "$host/README.md" deploy docs "$program"
    # When root extracts an archive, tar restores the owners and modes, so they must not depend on the build machine.
    chmod -R a+rX,go-w "$program"
    COPYFILE_DISABLE=1 tar -czf "$artifacts/firecloud-$version-$1.tar.gz" "${owner[@]}" --numeric-owner -C "$work_dir" firecloud
}

print_line "Building Firecloud $version (${kinds// /, }) for ${platforms// /, }..." >&2
if contains "$kinds" packages; then build_packages; fi
if contains "$kinds" images; then build_image; fi
for platform in $platforms; do
    if contains "$kinds" archives; then build_archive "$platform"; fi
done

cd "$artifacts"
files=(*)
if command -v sha256sum > /dev/null; then sha256sum "${files[@]}"; else shasum -a 256 "${files[@]}"; fi > SHA256SUMS
for file in "${files[@]}" SHA256SUMS; do
    mv -f "$file" "$output"
    print_line "$output/$file"
done
