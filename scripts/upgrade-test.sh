#!/usr/bin/env bash
# Usage: upgrade-test.sh [COMMIT]
# Starts a cluster with the build of COMMIT, upgrades one node at a time to the working tree under checked load, and rolls back.
# The default is the previous release in docs/reference/releases.md.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

[[ $# -le 1 && "${1:-}" != -* ]] || fail "usage: scripts/upgrade-test.sh [COMMIT]"
commit="${1:-$(previous_release)}"
require_sdk
print_line "Preparing the builds of $commit and of the working tree..."
older="$(build_of_commit "$commit")"
ensure_build
FIRECLOUD_DLL="$dll" FIRECLOUD_DLL_BEFORE="$older/Firecloud.Host.dll" \
    dotnet test "$root/Firecloud.IntegrationTests" -c Release -v q --nologo --tl:off -p:RunAnalyzers=false \
    --filter RollingUpgradeTests --logger 'console;verbosity=detailed' -- RunConfiguration.TreatNoTestsAsError=true < /dev/null \
    || fail "The upgrade from $commit or the rollback failed. See the error message above."
print_line "The upgrade from $commit and the rollback passed."
