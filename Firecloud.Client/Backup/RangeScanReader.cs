using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Backup;

/// <summary>Reads all keys of a cluster with cells. It uses range reads, which stay complete while shards move.</summary>
/// <param name="client">A client that has admin rights.</param>
/// <param name="timeout">The time for which the read of one page is retried.</param>
internal sealed class RangeScanReader(FirecloudClient client, TimeSpan timeout)
{
    // The record count includes tombstones and is not exact, so the estimate must not signal completion.
    private const double MaxEstimatedFraction = 0.99;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private long _count;

    /// <summary>Gets the highest epoch in which any cell has served a page, or 0 if no page has been read.</summary>
    public uint HighestEpoch { get; private set; }

    /// <summary>Gets the estimated fraction of the keys that has been read, from 0 to 1. It never decreases.</summary>
    public double Fraction { get; private set; }

    /// <summary>Enumerates the keys of an interval in key order.</summary>
    /// <param name="interval">The keys to read, or null to read nothing.</param>
    /// <param name="withValues">True to read the values.</param>
    /// <param name="readsSlots">True to read the commit slots instead of the keys of users.</param>
    /// <param name="cancellationToken">A token that cancels the read.</param>
    /// <exception cref="FirecloudException">A cell had no quorum for too long, or the client lacks admin rights.</exception>
    public async IAsyncEnumerable<BackupRecord> ReadAsync(
        KeyInterval? interval,
        bool withValues,
        bool readsSlots,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        while (interval is not null)
        {
            var request = new RangeRequest(interval, int.MaxValue, 0) { WithValues = withValues, ReadsReservedKeys = readsSlots };
            var page = await ReadPageAsync(request, cancellationToken).ConfigureAwait(false);
            _count += page.Entries.Count;
            if (page.Statistics is { } statistics)
            {
                HighestEpoch = Math.Max(HighestEpoch, statistics.HighestEpoch);
                Fraction = Math.Max(Fraction, Math.Min((double)_count / Math.Max(1, statistics.Records), MaxEstimatedFraction));
            }
            foreach (var entry in page.Entries)
                yield return BackupRecord.From(entry.Key, entry.ToResult() with { Value = entry.Value ?? [] });
            interval = page.Remaining;
        }
        Fraction = 1;
    }

    /// <summary>Returns the lowest epoch that a quorum has installed among the cells that store any shard.</summary>
    /// <exception cref="FirecloudException">A cell had no quorum for too long, or the client lacks admin rights.</exception>
    public async Task<uint> GetLowestEpochAsync(CancellationToken cancellationToken) =>
        (await ReadPageAsync(RangeRequest.ForStatistics(0), cancellationToken).ConfigureAwait(false)).Statistics!.LowestEpoch;

    private async Task<RangeResponse> ReadPageAsync(RangeRequest request, CancellationToken cancellationToken)
    {
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false))
        {
            var timeoutMs = (int)Math.Max((timeout - clock.Elapsed).TotalMilliseconds, timeout.TotalMilliseconds / 4);
            var page = await client
                .Ranges.ReadAsync(request with { TimeoutMs = timeoutMs, WithStatistics = true }, cancellationToken)
                .ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            if (page.Refusal is not { } refusal)
                return page;
            if (refusal.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied || clock.Elapsed > timeout)
                throw ResultConverter.GetException(refusal, cancellationToken)!;
        }
    }
}
