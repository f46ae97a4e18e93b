using System.Buffers.Binary;
using System.IO.Hashing;
using System.Net;
using System.Text;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Kv739;

/// <summary>
/// The claims that share one internal key. The number of these keys is fixed, and a claim takes about ten bytes, whereas a key of
/// its own would take hundreds, and a delete when it expires.
/// </summary>
internal sealed class ClaimBucket
{
    /// <summary>The time for which a request ID is remembered.</summary>
    public const long LifetimeMs = 600_000;

    /// <summary>The time for which a claim keeps its floor, which is well above the time for which a client retries.</summary>
    public const long FloorLifetimeMs = 30_000;

    // A bucket must be in the shard of its keys, so that a PUT needs only one cell. The count is a compromise between the memory
    // of the buckets and their size if all writes go to one shard.
    private const int BucketsInAllShards = 1 << 17;
    private const long MsPerSecond = 1000;

    private readonly List<Claim> _claims = [];

    /// <param name="value">The stored value of the bucket, or null if it has none.</param>
    public ClaimBucket(byte[]? value)
    {
        var reader = new ByteReader(value, Votes.MaxMembers, HashSlots.Count);
        for (var second = 0L; !reader.AtEnd; )
        {
            second += reader.ReadSigned();
            _claims.Add(new Claim(second, reader.ReadFixed64(), reader.ReadVersion()));
        }
    }

    /// <summary>Returns the key of the bucket of a PUT, and the fingerprint that identifies the PUT in that bucket.</summary>
    public static (Key Bucket, ulong Fingerprint) Locate(IPEndPoint client, ulong id, Key key, int shards)
    {
        var hash = XxHash128.Hash([.. Encoding.ASCII.GetBytes($"{client} {id} "), .. key.Span]);
        var number = BinaryPrimitives.ReadUInt32LittleEndian(hash) % (BucketsInAllShards / shards);
        var hashSlot = HashSlots.GetFirst(key.Shard(shards), shards);
        return (
            ReservedKeys.CreateInHashSlot(hashSlot, Encoding.ASCII.GetBytes($"kv739 {number}")),
            BinaryPrimitives.ReadUInt64LittleEndian(hash.AsSpan(sizeof(ulong)))
        );
    }

    /// <summary>Removes the expired claims, and the floors of the old ones.</summary>
    /// <remarks>
    /// A claim without a floor has the lowest version instead, which is always safe. The outcome of a late copy is then unknown,
    /// unless the key's record still lists the request.
    /// </remarks>
    /// <param name="earliestMs">A lower bound for the current time, in Unix milliseconds.</param>
    public void Expire(long earliestMs)
    {
        _claims.RemoveAll(claim => claim.GetAgeMs(earliestMs) >= LifetimeMs);
        for (var i = 0; i < _claims.Count; i++)
        {
            if (_claims[i].GetAgeMs(earliestMs) >= FloorLifetimeMs)
                _claims[i] = _claims[i] with { Floor = RecordVersion.None };
        }
    }

    /// <summary>Returns a version below that of a claimed PUT, or null if the PUT has no claim.</summary>
    public RecordVersion? FindFloor(ulong fingerprint) =>
        _claims.FindIndex(claim => claim.Fingerprint == fingerprint) is >= 0 and var index ? _claims[index].Floor : null;

    /// <summary>Adds the claim of a PUT at the given time in Unix milliseconds.</summary>
    public void Add(ulong fingerprint, RecordVersion floor, long nowMs) =>
        _claims.Add(new Claim((nowMs + MsPerSecond - 1) / MsPerSecond, fingerprint, floor));

    public byte[] Encode()
    {
        var writer = new ByteWriter(Votes.MaxMembers, HashSlots.Count);
        var second = 0L;
        foreach (var claim in _claims)
        {
            writer.WriteSigned(claim.Second - second);
            writer.WriteFixed64(claim.Fingerprint);
            writer.WriteVersion(claim.Floor);
            second = claim.Second;
        }
        return writer.ToArray();
    }

    // The Unix second is rounded up, so that a claim never expires early.
    private readonly record struct Claim(long Second, ulong Fingerprint, RecordVersion Floor)
    {
        public long GetAgeMs(long nowMs) => nowMs - (Second * MsPerSecond);
    }
}
