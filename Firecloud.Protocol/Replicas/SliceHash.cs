using System.Buffers.Binary;
using System.Security.Cryptography;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Hashes the records of a slice, so that a second replica can confirm them without sending them.</summary>
/// <remarks>
/// Values are omitted, because a version uniquely identifies its value. The hash is cryptographic, because clients choose the
/// keys, and a collision would make replicas with different records appear to agree.
/// </remarks>
internal static class SliceHash
{
    public static UInt128 Compute(IEnumerable<SliceEntry> entries) =>
        Compute(entries.Select(entry => (entry.Key, entry.Version, entry.IsUnaccepted)));

    /// <summary>Hashes the records of a backup, for which it does not matter whether a replica has accepted them.</summary>
    public static UInt128 Compute(IEnumerable<KeyedRecord> records) =>
        Compute(records.Select(each => (each.Key, each.Stored.Record.Version, false)));

    private static UInt128 Compute(IEnumerable<(Key Key, RecordVersion Version, bool IsUnaccepted)> records)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        foreach (var (key, version, isUnaccepted) in records)
        {
            writer.WriteKey(key);
            writer.WriteVersion(version);
            writer.WriteByte(isUnaccepted ? (byte)1 : (byte)0);
        }
        return BinaryPrimitives.ReadUInt128LittleEndian(SHA256.HashData(writer.WrittenSpan));
    }
}
