using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Ranges;

/// <summary>Checks that the cells' responses to a range read together cover every shard.</summary>
internal static class ShardCoverage
{
    /// <summary>Returns the shards that a cell holds in a configuration, each with the cell's role for that shard.</summary>
    public static ShardClaim[] GetClaims(Configuration configuration) =>
        [
            .. Enumerable
                .Range(0, configuration.Shards)
                .Select(s => new ShardClaim(s, configuration.GetRole(s), configuration.Placement.Map.Shards[s].Epoch))
                .Where(claim => claim.Role != ShardRole.Absent),
        ];

    /// <summary>Returns true if this cell stores every key of the cluster, so that a range read needs no other cell.</summary>
    public static bool IsComplete(Configuration configuration, Rules rules) =>
        !configuration.Placement.HasOtherCells || FindGap(GetClaims(configuration), 0, configuration.Shards, rules) is null;

    /// <summary>
    /// Returns the first shard in the given range that the cells' responses do not cover, or null if they cover all of them.
    /// </summary>
    /// <param name="claims">The shards that the responding cells reported holding.</param>
    /// <param name="start">The first shard to check.</param>
    /// <param name="end">The shard after the last one to check.</param>
    /// <param name="rules">The protocol rules.</param>
    /// <param name="omitted">The shards that need not be covered.</param>
    public static int? FindGap(IEnumerable<ShardClaim> claims, int start, int end, Rules rules, ShardSet omitted = default)
    {
        var found = new (bool IsServed, uint? Imported, uint? Exported)[end];
        foreach (var (shard, role, moveEpoch) in claims.Where(claim => claim.Shard < end))
        {
            ref var roles = ref found[shard];
            roles.IsServed |= role == ShardRole.Serving;
            if (role == ShardRole.Importing)
                roles.Imported = Math.Max(roles.Imported ?? 0, moveEpoch);
            else if (role == ShardRole.Exporting)
                roles.Exported = Math.Max(roles.Exported ?? 0, moveEpoch);
        }
        for (var shard = start; shard < end; shard++)
        {
            if (
                !omitted.Contains(shard)
                && !rules.Ranges.CoversShard(found[shard].IsServed, found[shard].Imported, found[shard].Exported)
            )
                return shard;
        }
        return null;
    }
}
