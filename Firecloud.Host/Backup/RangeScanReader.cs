using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Host.Backup;

/// <summary>Reads all keys of a cluster by using range reads, which miss no keys even while shards move.</summary>
/// <param name="client">A client that has admin rights.</param>
internal sealed class RangeScanReader(FirecloudClient client)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private long _count;

    /// <summary>Gets the maximum time to keep retrying the read of one page of keys.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <inheritdoc cref="RangeRequest.MissingShards"/>
    public ShardSet MissingShards { get; init; }

    /// <summary>Gets the estimated fraction of the keys that has been read, which can exceed 1.</summary>
    public double Fraction { get; private set; }

    /// <summary>
    /// Enumerates all user keys in order. Each record shows the key's state at some point during the enumeration.
    /// </summary>
    /// <exception cref="FirecloudException">A cell had no quorum for too long, or the client lacks admin rights.</exception>
    public IAsyncEnumerable<BackupRecord> ReadAsync(bool withValues, CancellationToken cancellationToken) =>
        ReadAllAsync(
            new RangeRequest(KeyInterval.All, int.MaxValue, 0)
            {
                WithValues = withValues,
                IsBulk = true,
                InAllDatabases = true,
            },
            cancellationToken
        );

    /// <summary>Returns the epochs and the key counts of the cells that store any shard.</summary>
    /// <exception cref="FirecloudException">A cell had no quorum for too long, or the client lacks admin rights.</exception>
    public async Task<RangeStatistics> GetStatisticsAsync(CancellationToken cancellationToken) =>
        (await ReadPageAsync(RangeRequest.ForStatistics(0), cancellationToken).ConfigureAwait(false)).Statistics!;

    private async IAsyncEnumerable<BackupRecord> ReadAllAsync(
        RangeRequest request,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var window = new BulkWindow();
        var clock = Stopwatch.StartNew();
        var next = ReadWindowAsync(request.Interval);
        try
        {
            while (next is not null)
            {
                var page = await next.ConfigureAwait(false);
                // The cluster reads the next page while the caller processes this one.
                next = page.Remaining is { } rest ? ReadWindowAsync(rest) : null;
                _count += page.Entries.Count;
                if (page.Statistics is { } statistics)
                    Fraction = (double)_count / Math.Max(1, statistics.Keys);
                foreach (var record in BackupRecord.From(page.Entries))
                    yield return record;
            }
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
            await (next ?? Task.CompletedTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        async Task<RangeResponse> ReadWindowAsync(KeyInterval interval)
        {
            var allowance = window.GetAllowance(clock.ElapsedMilliseconds);
            var limited = request with { Interval = interval, Limit = allowance.Records };
            var page = await ReadPageAsync(limited, stop.Token).ConfigureAwait(false);
            var bytes = page.Entries.Sum(entry => RangeRead.GetSize(entry));
            window.CountRecords(page.Entries.Count, bytes);
            window.OnResponse(allowance, bytes, clock.ElapsedMilliseconds);
            return page;
        }
    }

    private async Task<RangeResponse> ReadPageAsync(RangeRequest request, CancellationToken cancellationToken)
    {
        OperationResult? cause = null;
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false))
        {
            var timeoutMs = (int)Math.Max((Timeout - clock.Elapsed).TotalMilliseconds, Timeout.TotalMilliseconds / 4);
            var page = await client
                .Ranges.ReadAsync(
                    request with
                    {
                        TimeoutMs = timeoutMs,
                        WithStatistics = true,
                        MissingShards = MissingShards,
                    },
                    cancellationToken
                )
                .ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            if (page.Refusal is not { } refusal)
                return page;
            // The last attempt may be too short to learn the cause again, so its timeout must not hide an earlier refusal.
            if (cause is null || refusal.Reason != RefusalCode.TimedOut)
                cause = refusal;
            if (refusal.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied || clock.Elapsed > Timeout)
                throw ResultConverter.GetException(cause.Value, cancellationToken)!;
        }
    }
}
