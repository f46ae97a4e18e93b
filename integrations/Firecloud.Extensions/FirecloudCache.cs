// An implementation of IDistributedCache. An operation that is refused or has an unknown outcome throws, so that callers never
// mistake a failure for a cache miss or a successful write.
//
// A stored value starts with a one-byte tag, and ends with the cached data. Tag 0 has no further header. Tag 1 marks an entry
// with both a sliding and an absolute expiration, and is followed by the absolute expiration as 8 bytes (milliseconds since the
// Unix epoch). Tag 2 is a removal marker, which has no data and is read as a cache miss.
//
// The cache also reads the entries of Microsoft's Redis cache. Any other value is a cache miss, which the next write replaces.
using System.Buffers;
using System.Buffers.Binary;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Microsoft.Extensions.Caching.Distributed;

namespace Firecloud.Extensions;

internal sealed class FirecloudCache(IFirecloudClient client, string prefix, TimeProvider time) : IBufferDistributedCache
{
    private const byte PlainTag = 0;
    private const byte AbsoluteExpirationTag = 1;
    private const byte RemovedTag = 2;
    private const int TimestampSize = 8;

    // A removal marker must outlive any HybridCache value factory that was running when the entry was removed, so that the
    // factory's stale result is not stored.
    private static readonly Expiry MarkerExpiry = Expiry.After(TimeSpan.FromMinutes(5)) with { IsInvalidation = true };

    public string Prefix => prefix;

    /// <summary>
    /// Gets the fallback key prefix from which missing entries are copied, and the expiration of the copies. Null disables the
    /// fallback.
    /// </summary>
    public (string Prefix, Expiry Expiry)? Previous { get; init; }

    public async Task<byte[]?> GetAsync(string key, CancellationToken token = default) =>
        (await ReadAsync(key, token).ConfigureAwait(false)).Value?.ToArray();

    public async ValueTask<bool> TryGetAsync(string key, IBufferWriter<byte> destination, CancellationToken token = default)
    {
        ArgumentNullException.ThrowIfNull(destination);
        if (await ReadAsync(key, token).ConfigureAwait(false) is not ({ } value, _))
            return false;
        destination.Write(value.Span);
        return true;
    }

    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        ArgumentNullException.ThrowIfNull(value);
        return SetAsync(key, new ReadOnlySequence<byte>(value), options, token).AsTask();
    }

    public ValueTask SetAsync(
        string key,
        ReadOnlySequence<byte> value,
        DistributedCacheEntryOptions options,
        CancellationToken token = default
    ) => new(WriteAsync(key, value, options, null, token));

    /// <summary>Writes an entry, and returns false if an expected version is given and the key has a different version.</summary>
    public async Task<bool> WriteAsync(
        string key,
        ReadOnlySequence<byte> value,
        DistributedCacheEntryOptions options,
        EntryVersion? expected,
        CancellationToken token
    )
    {
        ArgumentNullException.ThrowIfNull(options);
        var now = time.GetUtcNow();
        var absoluteExpiration = options.AbsoluteExpirationRelativeToNow is { } lifetime
            ? (lifetime < DateTimeOffset.MaxValue - now ? now + lifetime : DateTimeOffset.MaxValue)
            : options.AbsoluteExpiration;
        if (absoluteExpiration <= now)
            throw new ArgumentOutOfRangeException(
                nameof(options),
                absoluteExpiration,
                "The absolute expiration must be in the future."
            );
        var (bytes, sliding) = Encode(value, absoluteExpiration, options.SlidingExpiration, now);
        var expires =
            sliding is { } slidingWindow ? Expiry.Sliding(slidingWindow)
            : options.AbsoluteExpirationRelativeToNow is { } relative ? Expiry.After(relative)
            : absoluteExpiration is { } expiresAt ? Expiry.At(expiresAt)
            : Expiry.Never;
        if (expected is { } version)
        {
            var write = client.CompareAndSetAsync(GetKey(key), version, bytes, expires, token);
            return (await WaitForWriteAsync(write, token).ConfigureAwait(false)).Swapped;
        }
        var storedKey = GetKey(key);
        expires = expires with { IsInvalidation = key.StartsWith(HybridCacheStorage.TagKeyPrefix, StringComparison.Ordinal) };
        await WaitForWriteAsync(client.PutAsync(storedKey, bytes, expires, token), token).ConfigureAwait(false);
        return true;
    }

    /// <summary>
    /// Replaces an entry with a removal marker. Unlike a delete, this changes the version and notifies watches even if the key
    /// does not exist.
    /// </summary>
    public Task MarkRemovedAsync(string key, CancellationToken token) =>
        WaitForWriteAsync(client.PutAsync(GetKey(key), new[] { RemovedTag }, MarkerExpiry, token), token);

    public Task RefreshAsync(string key, CancellationToken token = default) => ReadAsync(key, token);

    public async Task RemoveAsync(string key, CancellationToken token = default)
    {
        if (Previous is { } previous)
            await WaitForWriteAsync(client.DeleteAsync(previous.Prefix + key, token), token).ConfigureAwait(false);
        await WaitForWriteAsync(client.DeleteAsync(GetKey(key), token), token).ConfigureAwait(false);
    }

    public byte[]? Get(string key) => BlockingCaller.Run(() => GetAsync(key));

    public bool TryGet(string key, IBufferWriter<byte> destination) =>
        BlockingCaller.Run(() => TryGetAsync(key, destination).AsTask());

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) =>
        BlockingCaller.Run(() => SetAsync(key, value, options));

    public void Set(string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options) =>
        BlockingCaller.Run(() => SetAsync(key, value, options).AsTask());

    public void Refresh(string key) => BlockingCaller.Run(() => RefreshAsync(key));

    public void Remove(string key) => BlockingCaller.Run(() => RemoveAsync(key));

    // The client reports a write that was cancelled in flight as an unknown outcome, but the callers of IDistributedCache expect
    // OperationCanceledException. The inner exception preserves the outcome.
    private static async Task<T> WaitForWriteAsync<T>(Task<T> write, CancellationToken token)
    {
        try
        {
            return await write.ConfigureAwait(false);
        }
        catch (FirecloudOutcomeUnknownException e) when (token.IsCancellationRequested)
        {
            throw new OperationCanceledException("The cache write was cancelled, but may still be applied.", e, token);
        }
    }

    private string GetKey(string key) => prefix + (key ?? throw new ArgumentNullException(nameof(key)));

    /// <summary>Reads an entry and resets its sliding expiration in a single operation.</summary>
    /// <returns>The cached data, which is null for a cache miss, and the version of the key.</returns>
    public async Task<(ReadOnlyMemory<byte>? Value, EntryVersion Version)> ReadAsync(string key, CancellationToken token)
    {
        var entry = await client.GetAndRenewAsync(GetKey(key), token).ConfigureAwait(false);
        if (entry is { Type: EntryType.Hash })
            entry = await ReadRedisEntryAsync(GetKey(key), entry, token).ConfigureAwait(false);
        if (entry is null && Previous is { } previous)
            entry = await CopyPreviousAsync(key, previous, token).ConfigureAwait(false);
        if (entry is null || GetHeaderSize(entry) is not { } headerSize)
            return (null, entry?.Version ?? EntryVersion.None);
        if (headerSize == 1 || !IsExpired(entry.Value.Span[1..]))
            return (entry.Value[headerSize..], entry.Version);
        // The absolute expiration has passed, so delete the entry. Otherwise each read would renew its sliding expiration and
        // keep it stored. If the delete fails, the next read retries it.
        _ = await client.CompareAndDeleteAsync(GetKey(key), entry.Version, token).AsResult().ConfigureAwait(false);
        return (null, EntryVersion.None);
    }

    // Returns a hash of Microsoft's Redis cache in the format of this cache, and any other hash unchanged. The cluster can renew
    // only its own sliding expirations, so a sliding entry is also rewritten. If that fails, the next read retries it.
    private async Task<Entry?> ReadRedisEntryAsync(string storedKey, Entry hash, CancellationToken token)
    {
        if (await RedisCacheEntry.ReadAsync(client, storedKey, hash, token).ConfigureAwait(false) is not { } redis)
            return await client.GetAndRenewAsync(storedKey, token).ConfigureAwait(false); // It may just have been rewritten.
        var (bytes, sliding) = Encode(new(redis.Data), redis.AbsoluteExpiration, redis.SlidingExpiration, time.GetUtcNow());
        if (redis.SlidingExpiration is null)
            return new Entry(bytes, hash.Version);
        var expiry = sliding is { } window ? Expiry.Sliding(window) : Expiry.At(redis.AbsoluteExpiration!.Value);
        var result = await client
            .CompareAndSetAsync(storedKey, hash.Version, bytes, expiry, token)
            .AsResult()
            .ConfigureAwait(false);
        return new Entry(
            bytes,
            result is Done<CompareAndSetResult> { Value.Swapped: true } done ? done.Value.Version : hash.Version
        );
    }

    // Copies an entry from the fallback prefix. The original is kept, so that the application can be rolled back. If the copy
    // fails, the next read retries it.
    private async Task<Entry?> CopyPreviousAsync(string key, (string Prefix, Expiry Expiry) previous, CancellationToken token)
    {
        var previousKey = previous.Prefix + key;
        var entry = await client.GetAndRenewAsync(previousKey, token).ConfigureAwait(false);
        if (
            entry is { Type: EntryType.Hash }
            && await RedisCacheEntry.ReadAsync(client, previousKey, entry, token).ConfigureAwait(false) is { } redis
        )
            entry = new Entry((byte[])[PlainTag, .. redis.Data], entry.Version);
        if (entry is null || GetHeaderSize(entry) is null)
            return null;
        var copy = client.CompareAndSetAsync(GetKey(key), EntryVersion.None, entry.Value, previous.Expiry, token);
        var result = await copy.AsResult().ConfigureAwait(false);
        return result is Done<CompareAndSetResult> { Value: { Swapped: false, Current: { } newer } } ? newer : entry;
    }

    // Returns the value to store, and the sliding expiration if it can take effect before the absolute one.
    private static (byte[] Bytes, TimeSpan? Sliding) Encode(
        ReadOnlySequence<byte> data,
        DateTimeOffset? absoluteExpiration,
        TimeSpan? slidingExpiration,
        DateTimeOffset now
    )
    {
        var sliding = absoluteExpiration - now <= slidingExpiration ? null : slidingExpiration;
        var hasBothExpirations = sliding is not null && absoluteExpiration is not null;
        var headerSize = hasBothExpirations ? 1 + TimestampSize : 1;
        var bytes = new byte[headerSize + data.Length];
        if (hasBothExpirations)
        {
            bytes[0] = AbsoluteExpirationTag;
            BinaryPrimitives.WriteInt64LittleEndian(bytes.AsSpan(1), absoluteExpiration!.Value.ToUnixTimeMilliseconds());
        }
        data.CopyTo(bytes.AsSpan(headerSize));
        return (bytes, sliding);
    }

    // Returns null for a removal marker, and for a value that this cache has not written.
    private static int? GetHeaderSize(Entry entry) =>
        entry.Type != EntryType.String
            ? null
            : entry.Value.Span switch
            {
                [PlainTag, ..] => 1,
                [AbsoluteExpirationTag, ..] when entry.Value.Length > TimestampSize => 1 + TimestampSize,
                _ => null,
            };

    private bool IsExpired(ReadOnlySpan<byte> absoluteExpiration) =>
        BinaryPrimitives.ReadInt64LittleEndian(absoluteExpiration) <= time.GetUtcNow().ToUnixTimeMilliseconds();
}
