#!/usr/bin/env bash
# Usage: pack.sh DIRECTORY
# Builds the Firecloud NuGet packages, including the command-line tool, into DIRECTORY.
# To use a package, run `dotnet add package NAME --source DIRECTORY`.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

[[ $# == 1 && "$1" != -* ]] || fail "usage: scripts/pack.sh DIRECTORY"
output="$(realpath -m "$1")"
require_sdk
cd "$root"
dotnet pack Firecloud.sln -c Release -o "$output" -p:ContinuousIntegrationBuild=true -v q --nologo < /dev/null
ls "$output"/*.nupkg
