#!/usr/bin/env bash
# Usage: docs.sh [--serve]
# Builds the documentation site, including the API reference, into docs/_site. A broken link fails the build.
# With --serve, the site is then served at http://localhost:8080.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

[[ "$*" == "" || "$*" == --serve ]] || fail "usage: scripts/docs.sh [--serve]"
require_sdk
cd "$root/docs"
# DocFX reads the output directory of the test project, because it contains every library and all of their dependencies.
dotnet build ../Firecloud.Tests -c Release -v q --nologo < /dev/null
dotnet tool restore < /dev/null
rm -rf api _site
dotnet docfx docfx.json --warningsAsErrors "$@"
