using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Determines the shards that a backup must omit. See "Partial backups" in docs/internals/backups.md.</summary>
internal static class BackupScope
{
    private const int ProbeTimeoutMs = 4000;
    private static readonly TimeSpan BusyTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    /// <summary>Returns the shards that cannot be read because a cell is unavailable, in ascending order.</summary>
    /// <exception cref="FirecloudException">
    /// All shards are unavailable, or some are and a partial backup is not allowed.
    /// </exception>
    public static async Task<int[]> FindMissingAsync(
        FirecloudClient client,
        Placement home,
        bool allowsPartial,
        CancellationToken cancellationToken
    )
    {
        if (!home.HasOtherCells)
            return [];
        var shards = Enumerable.Range(0, home.Map.Shards.Count).ToArray();
        var groups = shards.GroupBy(shard => GetCells(home.Map, shard)).ToArray();
        var probes = groups.Select(group => ProbeAsync(client, ShardSet.Of([.. shards.Except(group)]), cancellationToken));
        var errors = await Task.WhenAll(probes).ConfigureAwait(false);
        int[] missing = [.. groups.Where((_, i) => errors[i] is not null).SelectMany(group => group).Order()];
        if (missing.Length == 0 || (allowsPartial && missing.Length < shards.Length))
            return missing;
        var cells = missing.Select(shard => $"cell {home.Map.Shards[shard].Cell}").Distinct();
        throw new FirecloudRefusedException(
            $"No backup was written, because {missing.Length} of {shards.Length} shards cannot be read "
                + $"({string.Join(", ", cells)}). "
                + $"{errors.First(error => error is not null)} "
                + (
                    missing.Length < shards.Length ? "Use --partial to save the other shards."
                    : allowsPartial ? "If another cell has shards and is running, use one of its nodes."
                    : "If another cell is running, use --partial with one of its nodes."
                )
        );
    }

    private static (int Cell, int? Source) GetCells(ClusterMap map, int shard) =>
        (map.Shards[shard].Cell, map.Shards[shard].Source?.Cell);

    // Probes all shards except those in 'others'. Returns the reason why they cannot be read, or null if they can. The probe is
    // retried if a cell is slow, but not if it has no quorum.
    private static async Task<string?> ProbeAsync(FirecloudClient client, ShardSet others, CancellationToken cancellationToken)
    {
        var request = RangeRequest.ForStatistics(ProbeTimeoutMs) with { MissingShards = others };
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false))
        {
            if ((await client.Ranges.ReadAsync(request, cancellationToken).ConfigureAwait(false)).Refusal is not { } refusal)
                return null;
            if (refusal.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied)
                throw ResultConverter.GetException(refusal, cancellationToken)!;
            if (refusal.Reason == RefusalCode.NoQuorum || clock.Elapsed > BusyTimeout)
                return refusal.Message ?? "";
        }
    }
}
