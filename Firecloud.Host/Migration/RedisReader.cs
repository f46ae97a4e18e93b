using System.Buffers;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using StackExchange.Redis;

namespace Firecloud.Host.Migration;

/// <summary>Reads the keys of one Redis database. Small keys are read concurrently, and large ones page by page.</summary>
/// <param name="session">The connection.</param>
/// <param name="database">The database.</param>
/// <param name="limits">The size limits of the Firecloud cluster.</param>
internal sealed class RedisReader(RedisSession session, RedisDatabase database, SizeLimits limits)
{
    private const int MaxPageElements = 1000;
    private const int PageBytes = 256 << 10;
    private const int MaxBytesInFlight = 16 << 20;
    private const int NoExpiry = -1;
    private const int NoKey = -2;

    // By default, Redis estimates a size from five samples, so a huge collection that starts with small elements appears small.
    private const int SizeSamples = 1000;

    // The assumed size of an element if the server cannot estimate the size of a key. The pages then adapt to the elements.
    private const int AssumedElementBytes = 16 << 10;
    private const int PageGrowthFactor = 4;

    private static readonly Dictionary<string, CollectionType> CollectionTypes = new()
    {
        ["hash"] = new(ValueKind.Hash, "HLEN", "HSCAN", "HGETALL", []),
        ["set"] = new(ValueKind.Set, "SCARD", "SSCAN", "SMEMBERS", []),
        ["zset"] = new(ValueKind.SortedSet, "ZCARD", "ZSCAN", "ZRANGE", [0, -1, "WITHSCORES"]),
        ["list"] = new(ValueKind.List, "LLEN", "LRANGE", "LRANGE", [0, -1]),
        ["stream"] = new(ValueKind.Stream, "XLEN", "XRANGE", "XRANGE", []),
    };

    /// <summary>Enumerates the names of all keys in pages.</summary>
    /// <param name="options">Further options of the SCAN command.</param>
    public async IAsyncEnumerable<byte[][]> ScanAsync(params object[] options)
    {
        var cursor = "0";
        do
        {
            var page = await SendAsync("SCAN", [cursor, "COUNT", MaxPageElements, .. options]);
            cursor = (string)page[0]!;
            yield return (byte[][])page[1]!;
        } while (cursor != "0");
    }

    /// <summary>Reads the keys that have the given names, and omits those that do not exist.</summary>
    public async IAsyncEnumerable<SourceRecord> ReadAsync(IEnumerable<byte[]> names)
    {
        foreach (var page in names.Chunk(2 * MaxPageElements)) // A page of SCAN can exceed the requested count.
        {
            await session.StopTouchingAsync();
            var keys = new Queue<KeyInfo>(await Task.WhenAll(page.Select(InspectAsync)));
            while (keys.Count > 0)
            {
                List<Task<IEnumerable<SourceRecord>>> reads = [];
                for (var bytes = 0L; bytes < MaxBytesInFlight && keys.TryDequeue(out var key); bytes += key.Bytes)
                    reads.Add(ReadKeyAsync(key));
                foreach (var record in (await Task.WhenAll(reads)).SelectMany(records => records))
                    yield return record;
            }
        }
    }

    private static double ParseScore(ReadOnlySpan<byte> text) =>
        !text.EndsWith("inf"u8) ? double.Parse(text, CultureInfo.InvariantCulture)
        : text[0] == '-' ? double.NegativeInfinity
        : double.PositiveInfinity;

    private static (byte[] Name, byte[] Value)[] ToElements(RedisResult response, ValueKind type)
    {
        var items = (byte[][])response!;
        return type switch
        {
            ValueKind.Hash => [.. items.Chunk(2).Select(pair => (pair[0], pair[1]))],
            ValueKind.SortedSet =>
            [
                .. items.Chunk(2).Select(pair => (pair[0], CollectionValue.EncodeScore(ParseScore(pair[1])))),
            ],
            _ => Array.ConvertAll(items, item => (item, Array.Empty<byte>())),
        };
    }

    private Task<RedisResult> SendAsync(string command, params object[] arguments) =>
        session.SendAsync(database.Number, command, arguments);

    private SourceRecord[] Reject(KeyInfo key, string error) =>
        [SourceRecord.Unsupported([.. database.Prefix, .. key.Name], error)];

    private async Task<KeyInfo> InspectAsync(byte[] name)
    {
        if (!session.HasMemoryUsage)
            return await InspectByLengthAsync(name);
        var responses = await Task.WhenAll(SendAsync("TYPE", name), SendAsync("MEMORY", "USAGE", name, "SAMPLES", SizeSamples));
        return new(name, (string)responses[0]!, (long?)responses[1] ?? 0);
    }

    private async Task<KeyInfo> InspectByLengthAsync(byte[] name)
    {
        var key = new KeyInfo(name, (string)(await SendAsync("TYPE", name))!, 0);
        try
        {
            if (CollectionTypes.TryGetValue(key.Type, out var type))
                return key with { Bytes = AssumedElementBytes * (long)await SendAsync(type.Count, name) };
            return key.Type == "string" ? key with { Bytes = (long)await SendAsync("STRLEN", name) } : key;
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsServerError(e, "WRONGTYPE"))
        {
            return key; // The read reports the change of the type.
        }
    }

    // Returns no record if the key no longer exists.
    private async Task<IEnumerable<SourceRecord>> ReadKeyAsync(KeyInfo key)
    {
        try
        {
            return key.Type == "none" ? []
                : key.Type == "string" ? await ReadStringAsync(key)
                : CollectionTypes.TryGetValue(key.Type, out var type) ? await ReadCollectionAsync(key, type)
                : Reject(key, $"The type {key.Type} is not supported.");
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsServerError(e, "WRONGTYPE"))
        {
            return Reject(key, "The type changed while the key was read. Run the command again.");
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsServerError(e, "NOGROUP"))
        {
            return Reject(key, "A consumer group was deleted while the key was read. Run the command again.");
        }
        catch (UnsupportedStreamException e)
        {
            return Reject(key, e.Message);
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsServerError(e, "no such key"))
        {
            return [];
        }
    }

    private async Task<SourceRecord[]> ReadStringAsync(KeyInfo key)
    {
        if (
            key.Bytes > limits.MaxValueBytes
            && limits.ValidateValue(int.CreateSaturating((long)await SendAsync("STRLEN", key.Name))) is { } error
        )
            return Reject(key, error);
        return (byte[]?)await SendAsync("GET", key.Name) is { } value && await ReadExpiryAsync(key) is { } record
            ? [new(record with { Value = value })]
            : [];
    }

    // Buffers the whole collection before returning its chunks, because every chunk must include the total element count, which
    // is known only after all elements have been read.
    private async Task<IEnumerable<SourceRecord>> ReadCollectionAsync(KeyInfo key, CollectionType type)
    {
        var chunks = new Spool();
        var count = 0L;
        var isReturned = false;
        try
        {
            await foreach (var elements in ReadPagesAsync(key, type).Where(page => page.Length > 0))
            {
                if (type.Kind == ValueKind.Hash && session.HasFieldExpiry)
                {
                    var times = await SendAsync("HPTTL", [key.Name, "FIELDS", elements.Length, .. elements.Select(e => e.Name)]);
                    if (((long[]?)times ?? []).Any(time => time >= 0))
                        return Reject(key, "A field has its own expiration, which is not supported. Remove it with HPERSIST.");
                }
                var chunk = new ArrayBufferWriter<byte>();
                foreach (var (name, value) in elements)
                    HashValue.WriteField(chunk, name, value);
                chunks.Write(chunk.WrittenSpan);
                count += elements.Length;
            }
            if (await ReadExpiryAsync(key) is not { } record)
                return [];
            isReturned = true;
            return ToRecords(record with { ValueKind = type.Kind }, chunks, count);
        }
        finally
        {
            if (!isReturned)
                chunks.Dispose();
        }
    }

    private IEnumerable<SourceRecord> ToRecords(BackupRecord record, Spool chunks, long count)
    {
        using var disposal = chunks;
        var offset = 0L;
        foreach (var value in chunks.Read())
        {
            var elements = HashValue.CountFields(value);
            yield return new(
                elements == count && !ValueKinds.IsTree(record.ValueKind) && !TreeRoot.IsNeededFor(value, limits.MaxValueBytes)
                    ? record with
                    {
                        Value = FirecloudLines.SortFields(value),
                    }
                    : record with
                    {
                        Value = value,
                        ValueKind = ValueKinds.ToTree(record.ValueKind),
                        Offset = offset,
                        Count = count,
                    }
            );
            offset += elements;
        }
    }

    // A Redis scan can return an element more than once. Duplicates are harmless, because both importing and verifying a
    // collection use only the last value of each element.
    private async IAsyncEnumerable<(byte[] Name, byte[] Value)[]> ReadPagesAsync(KeyInfo key, CollectionType type)
    {
        if (key.Bytes <= PageBytes && type.Kind != ValueKind.Stream)
        {
            yield return ToElements(await SendAsync(type.ReadAll, [key.Name, .. type.ReadAllArguments]), type.Kind);
            yield break;
        }
        var length = (long)await SendAsync(type.Count, key.Name);
        var pageLength = Math.Clamp(length * PageBytes / Math.Max(1, key.Bytes), 1, MaxPageElements);
        if (type.Kind == ValueKind.Stream)
        {
            var records = new RedisStreamReader(session, database.Number, key.Name).ReadAsync(pageLength);
            await foreach (var chunk in records.Chunk((int)pageLength))
                yield return chunk;
            yield break;
        }
        if (type.Kind == ValueKind.List)
        {
            for (var start = 0L; start < length; )
            {
                var elements = ToElements(await SendAsync(type.ReadPage, key.Name, start, start + pageLength - 1), type.Kind);
                start += pageLength;
                pageLength = GetNextPageLength(pageLength, elements);
                yield return elements;
            }
            yield break;
        }
        var cursor = "0";
        do
        {
            var page = await SendAsync(type.ReadPage, key.Name, cursor, "COUNT", pageLength);
            cursor = (string)page[0]!;
            var elements = ToElements(page[1], type.Kind);
            pageLength = GetNextPageLength(pageLength, elements);
            yield return elements;
        } while (cursor != "0");
    }

    private long GetNextPageLength(long pageLength, (byte[] Name, byte[] Value)[] page)
    {
        if (session.HasMemoryUsage || page is [])
            return pageLength;
        var bytes = page.Sum(element => (long)element.Name.Length + element.Value.Length);
        var fitting = (long)PageBytes * page.Length / Math.Max(1, bytes);
        return Math.Clamp(fitting, 1, Math.Min(PageGrowthFactor * pageLength, MaxPageElements));
    }

    // Reads a key's expiration into a record that has no value, or returns null if the key no longer exists. Call this after
    // reading the value, so that a collection that expires while it is being read is omitted instead of truncated.
    private async Task<BackupRecord?> ReadExpiryAsync(KeyInfo key)
    {
        var expiry = SendAsync(session.HasExpireTime ? "PEXPIRETIME" : "PTTL", key.Name);
        var originMs = session.HasExpireTime ? 0 : await session.GetTimeMsAsync(database.Number);
        var ms = (long)await expiry;
        return ms == NoKey
            ? null
            : new([.. database.Prefix, .. key.Name], [], RecordVersion.None, ms == NoExpiry ? 0 : originMs + ms);
    }

    // Bytes is an estimate.
    private readonly record struct KeyInfo(byte[] Name, string Type, long Bytes);

    private sealed record CollectionType(
        ValueKind Kind,
        string Count,
        string ReadPage,
        string ReadAll,
        object[] ReadAllArguments
    );
}
