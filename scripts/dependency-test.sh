#!/usr/bin/env bash
# Usage: dependency-test.sh
# Packs the packages with their locked dependencies, and runs them with the newest dependencies that they accept.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

[[ $# == 0 ]] || fail "usage: scripts/dependency-test.sh"
require_sdk
FIRECLOUD_NEWEST_DEPENDENCIES=1 \
    dotnet test "$root/Firecloud.IntegrationTests" -c Release -v q --nologo --tl:off -p:RunAnalyzers=false \
    --filter 'PackagedSampleTests&Category!=Soak' --logger 'console;verbosity=detailed' \
    -- RunConfiguration.TreatNoTestsAsError=true < /dev/null \
    || fail "The packages failed with the newest dependencies. See the versions and the error message above."
print_line "The packages passed with the newest dependencies."
