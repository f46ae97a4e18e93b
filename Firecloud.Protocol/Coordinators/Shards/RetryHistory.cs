using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// The deduplication entries that the retries of a previous owner's requests need. A record holds only a few entries, so on a
/// busy key, these retries would otherwise evict each other's entries.
/// </summary>
/// <param name="loaded">The record that the new owner has read.</param>
internal sealed class RetryHistory(Record loaded)
{
    public const int MaxRetries = 1024;

    private const int BytesPerRetry = 96;

    private readonly Dictionary<RequestId, DedupEntry> _retries = [];

    /// <summary>Gets the deduplication list and the watermark of the record that the new owner has read.</summary>
    public Record Loaded { get; } = loaded.AsExpired;

    /// <summary>Gets the approximate memory usage, in bytes.</summary>
    public long SizeInBytes => Loaded.SizeInBytes + ((_retries.Count + 1) * BytesPerRetry);

    /// <summary>Records a retry that has been executed. Returns false if the history is full and no longer complete.</summary>
    public bool TryAdd(DedupEntry entry)
    {
        _retries[entry.Id] = entry;
        return _retries.Count <= MaxRetries;
    }

    public bool TryFindRequest(RequestId request, out DedupEntry entry) =>
        _retries.TryGetValue(request, out entry) || Loaded.TryFindRequest(request, out entry);
}
