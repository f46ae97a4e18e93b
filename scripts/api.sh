#!/usr/bin/env bash
# Updates each package's PublicAPI.Unshipped.txt, which the build compares with the public API in the code.
# With --ship, moves those entries to PublicAPI.Shipped.txt instead. The build fails if a shipped member is removed.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
[[ $# == 0 || "$*" == --ship ]] || fail "usage: scripts/api.sh [--ship]"
require_sdk
cd "$root"
export LC_ALL=C

# The projects are listed in dependency order, because a project builds only after its dependencies have built without errors.
projects=(
    Firecloud.{Common,Protocol,Transport,Storage,Actors,Client,Server}
    integrations/Firecloud.{Extensions,Akka.Hosting,Akka.Node,Akka.Discovery,Akka.Persistence,Aspire.Hosting,Testing}
)
for project in "${projects[@]}"; do
    file="$project/PublicAPI.Unshipped.txt"
    if [[ $# == 1 ]]; then
        LC_ALL=C sort -u -o "$project/PublicAPI.Shipped.txt" "$project/PublicAPI.Shipped.txt" "$file"
        echo '#nullable enable' > "$file"
        continue
    fi
    diagnostics="$(dotnet build "$project" -v q --nologo < /dev/null | grep -E 'RS001[67]: Symbol ' | sort -u || true)"
    sed -nE "s/.*RS0016: Symbol '(.*)' is not part of .*/\1/p" <<< "$diagnostics" > "$file.added"
    sed -nE "s/.*RS0017: Symbol '(.*)' is part of .*/\1/p" <<< "$diagnostics" > "$file.removed"
    { echo '#nullable enable'; tail -n +2 "$file" | cat - "$file.added" | sort -u | comm -23 - <(sort "$file.removed"); } > "$file.new"
    mv "$file.new" "$file"
    rm "$file.added" "$file.removed"
done
git diff --stat -- '*PublicAPI.Unshipped.txt'
