using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Ranges;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>The keys of a Firecloud cluster as the source or target of a <see cref="Transfer"/>.</summary>
/// <param name="client">A client of the cluster.</param>
/// <param name="cluster">The cluster's configuration and limits at the start of the transfer.</param>
/// <param name="stop">A token that cancels the reads and writes.</param>
internal sealed class ClusterKeys(FirecloudClient client, ClusterView cluster, CancellationToken stop) : ITransferTarget
{
    private const int MaxGetsInFlight = 100;

    private readonly RestoreEpoch _epoch = new(client, savedAt: null);
    private readonly ConcurrentQueue<byte[]> _keptKeys = [];
    private readonly List<RecordLoader> _loaders = [];

    /// <summary>Gets the distinct prefixes of the stored keys to read. Each prefix covers one database.</summary>
    public IEnumerable<byte[]> Prefixes { get; init; } =
    [
        [],
    ];

    public bool IgnoresVersions { get; init; }

    public bool IsSource { get; init; }

    public bool KeepsExistingKeys { get; init; }

    public IReadOnlyCollection<byte[]> KeptKeys => _keptKeys;

    public double Fraction => 0;

    public bool MayHaveChanged => _loaders.Exists(loader => loader.MayHaveWritten);

    public async IAsyncEnumerable<SourceRecord> ReadAsync()
    {
        ThrowIfKeysAreHidden(cluster);
        await foreach (var record in new ChunkReader(client, stop).ExpandAsync(ScanAsync(withValues: true)).ConfigureAwait(false))
            yield return new SourceRecord(record);
        ThrowIfKeysAreHidden(await cluster.ThrowIfRecreatedAsync(client, "comparison", stop).ConfigureAwait(false));
    }

    /// <summary>Reads the given keys, and omits those that do not exist.</summary>
    public async IAsyncEnumerable<SourceRecord> ReadAsync(IReadOnlyList<Key> keys)
    {
        var reader = new ChunkReader(client, stop);
        foreach (var batch in keys.Chunk(MaxGetsInFlight))
        {
            var records = await Task.WhenAll(batch.Select(reader.GetAsync)).ConfigureAwait(false);
            await foreach (
                var record in reader.ExpandAsync(records.OfType<BackupRecord>().ToAsyncEnumerable()).ConfigureAwait(false)
            )
                yield return new SourceRecord(record);
        }
    }

    /// <summary>Returns the current version of each of the given keys, which is none if the key does not exist.</summary>
    public async IAsyncEnumerable<(Key Key, RecordVersion Version)> ReadVersionsAsync(IEnumerable<Key> keys)
    {
        var reader = new ChunkReader(client, stop);
        foreach (var batch in keys.Chunk(MaxGetsInFlight))
        {
            var records = await Task.WhenAll(batch.Select(reader.GetAsync)).ConfigureAwait(false);
            for (var i = 0; i < batch.Length; i++)
                yield return (batch[i], records[i]?.Version ?? RecordVersion.None);
        }
    }

    /// <summary>Enumerates one record for each key. That of a large collection holds only its B-tree root.</summary>
    public IAsyncEnumerable<BackupRecord> ScanAsync(bool withValues) =>
        Prefixes
            .Where(prefix => !Prefixes.Any(other => IsNested(prefix, other)))
            .Select(prefix => KeyRange.Prefix(DatabaseKeys.ToName(prefix)) with { Database = DatabaseKeys.GetNumber(prefix) })
            .ToAsyncEnumerable()
            .SelectMany(range =>
                FirecloudScans.ReadPagesAsync(client.Operations, range, null, ScanOptions.Bulk with { WithValues = withValues })
            )
            .SelectMany(page => BackupRecord.From(page.Entries));

    public string? GetDenial(byte[] key) =>
        cluster.MayAccess(key) ? null : "The key is outside the key prefixes of this client. Use the members' secret.";

    public void ThrowIfReadOnly()
    {
        if (!cluster.IsReadOnly)
            return;
        throw new FirecloudRefusedException(
            RefusalReason.PermissionDenied,
            "The user of this secret may only read, so no keys were written. Use the members' secret (--secret-file), or grant "
                + "write rights in firecloud.security.users."
        );
    }

    public Task CheckEpochAsync(uint sourceEpoch) =>
        sourceEpoch == 0 || IgnoresVersions ? Task.CompletedTask : _epoch.CheckAsync(sourceEpoch, stop);

    public Task RaiseEpochAsync(uint sourceEpoch) =>
        sourceEpoch == 0 || IgnoresVersions ? Task.CompletedTask : _epoch.RaiseAboveAsync(sourceEpoch, stop);

    public Task WriteAsync(IAsyncEnumerable<BackupRecord> records, ProgressStep step) => CreateLoader(step).WriteAsync(records);

    public Task DeleteAsync(IEnumerable<byte[]> keys, ProgressStep step) => CreateLoader(step).DeleteAsync(keys);

    private static bool IsNested(byte[] inner, byte[] outer) =>
        outer.Length < inner.Length
        && inner.AsSpan().StartsWith(outer)
        && DatabaseKeys.GetNumber(inner) == DatabaseKeys.GetNumber(outer);

    private RecordLoader CreateLoader(ProgressStep step)
    {
        _loaders.Add(new RecordLoader(client, step, stop) { OnKept = KeepsExistingKeys ? _keptKeys.Enqueue : null });
        return _loaders[^1];
    }

    // A scan skips the keys that the client may not read, so a transfer would omit them or even delete them from its target.
    private void ThrowIfKeysAreHidden(ClusterView view)
    {
        if (!IsSource || Prefixes.Select(DatabaseKeys.ToName).FirstOrDefault(prefix => !view.MayAccess(prefix)) is not { } hidden)
            return;
        throw new FirecloudRefusedException(
            RefusalReason.PermissionDenied,
            $"This client may not read all keys{(hidden is [] ? "" : $" that start with {Escaping.Word(hidden)}")}, so the "
                + "export would be incomplete. Use the members' secret (--secret-file)."
        );
    }
}
