using Firecloud.Client.Bulk;
using Firecloud.Client.Ranges;
using Firecloud.Transport.Logs;

namespace Firecloud.Client.Backup;

/// <summary>The keys of a Firecloud cluster as the source or target of a <see cref="Transfer"/>.</summary>
/// <param name="client">A client of the cluster.</param>
/// <param name="cluster">The cluster's configuration and limits at the start of the transfer.</param>
/// <param name="stop">A token that cancels the reads and writes.</param>
internal sealed class ClusterKeys(FirecloudClient client, ClusterView cluster, CancellationToken stop) : ITransferTarget
{
    private readonly RestoreEpoch _epoch = new(client, savedAt: null);

    /// <summary>Gets the distinct prefixes of the keys to read.</summary>
    public IReadOnlyList<byte[]> Prefixes { get; init; } =
    [
        [],
    ];

    public bool IgnoresVersions { get; init; }

    public bool IsSource { get; init; }

    public double Fraction => 0;

    public async IAsyncEnumerable<SourceRecord> ReadAsync()
    {
        // Range reads skip the keys that the user may not read, so the transfer would consider those keys deleted.
        if (IsSource && Prefixes.FirstOrDefault(prefix => !cluster.Rights.Covers(prefix)) is { } hidden)
        {
            var scope = hidden is [] ? "" : $" with the prefix {Escaping.Word(hidden)}";
            throw new FirecloudRefusedException(
                RefusalReason.PermissionDenied,
                $"The export would be incomplete, because this client may not read all keys{scope}. "
                    + "Use the members' secret (--secret-file)."
            );
        }
        var records = Prefixes
            .Where(prefix => !Prefixes.Any(other => other.Length < prefix.Length && prefix.AsSpan().StartsWith(other)))
            .ToAsyncEnumerable()
            .SelectMany(prefix =>
                FirecloudScans.ReadPagesAsync(client.Operations, KeyRange.Prefix(prefix), null, withValues: true, isBulk: true)
            )
            .SelectMany(page => page.Entries.Select(entry => BackupRecord.From(entry)));
        await foreach (var record in new ChunkReader(client, stop).ExpandAsync(records).ConfigureAwait(false))
            yield return new SourceRecord(record);
        await cluster.ThrowIfRecreatedAsync(client, "comparison", stop).ConfigureAwait(false);
    }

    public Task RaiseEpochAsync(uint sourceEpoch) =>
        sourceEpoch == 0 || IgnoresVersions ? Task.CompletedTask : _epoch.RaiseAboveAsync(sourceEpoch, stop);

    public Task WriteAsync(IAsyncEnumerable<BackupRecord> records, ProgressStep step) =>
        new RecordLoader(client, step, stop).WriteAsync(records);

    public Task DeleteAsync(IEnumerable<byte[]> keys, ProgressStep step) =>
        new RecordLoader(client, step, stop).DeleteAsync(keys);
}
