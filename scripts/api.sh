#!/usr/bin/env bash
# Updates each package's PublicAPI.Unshipped.txt, which the build compares with the public API in the code.
# Review the diff before you commit it, because every removed line is a breaking change.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
[[ $# == 0 ]] || fail "This script takes no arguments."
require_sdk
cd "$root"
export LC_ALL=C

# The projects are listed in dependency order, because a project builds only after its dependencies have built without errors.
projects=(
    Firecloud.{Protocol,Transport,Storage,Actors,Client,Server}
    integrations/Firecloud.{Extensions,Akka.Hosting,Testing}
)
for project in "${projects[@]}"; do
    file="$project/PublicAPI.Unshipped.txt"
    diagnostics="$(dotnet build "$project" -v q --nologo < /dev/null | grep -E 'RS001[67]: Symbol ' | sort -u || true)"
    sed -nE "s/.*RS0016: Symbol '(.*)' is not part of .*/\1/p" <<< "$diagnostics" > "$file.added"
    sed -nE "s/.*RS0017: Symbol '(.*)' is part of .*/\1/p" <<< "$diagnostics" > "$file.removed"
    { echo '#nullable enable'; tail -n +2 "$file" | cat - "$file.added" | sort -u | comm -23 - <(sort "$file.removed"); } > "$file.new"
    mv "$file.new" "$file"
    rm "$file.added" "$file.removed"
done
git diff --stat -- '*PublicAPI.Unshipped.txt'
