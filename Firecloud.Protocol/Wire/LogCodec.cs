using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes the value of a log slot, which holds the new records of one or more commits.</summary>
/// <remarks>The keys and versions precede the records, because replicas read nothing else.</remarks>
internal static class LogCodec
{
    /// <summary>The value of a log slot that holds no writes.</summary>
    public static readonly byte[] Empty = [0];

    /// <summary>Returns the value of a log slot.</summary>
    /// <param name="writes">The keys and their new records.</param>
    /// <param name="valueEnds">Receives the position at which the value of each record ends, unless it is null.</param>
    public static byte[] Encode(IReadOnlyList<(Key Key, Record Record)> writes, int[]? valueEnds = null)
    {
        var capacity = writes.Sum(write => write.Key.Length + write.Record.SizeInBytes);
        var writer = new ByteWriter(Votes.MaxMembers, 0, (int)capacity);
        writer.WriteInt32(writes.Count);
        foreach (var (key, record) in writes)
        {
            writer.WriteKey(key);
            writer.WriteVersion(record.Version);
        }
        for (var i = 0; i < writes.Count; i++)
        {
            ReplicaCodec.Write(writer, new StoredRecord(writes[i].Record, IsUnaccepted: false), ballotKnown: true, out var end);
            valueEnds?[i] = end;
        }
        return writer.ToArray();
    }

    /// <summary>Returns the keys and records in a log slot. A slot without a value has none.</summary>
    public static (Key Key, Record Record)[] Decode(byte[]? value)
    {
        var reader = new ByteReader(value ?? Empty, Votes.MaxMembers, 0);
        var versions = ReadVersions(ref reader);
        var writes = new (Key, Record)[versions.Length];
        for (var i = 0; i < writes.Length; i++)
            writes[i] = (versions[i].Key, ReplicaCodec.ReadRecord(ref reader, versions[i].Version.Ballot).Record);
        return writes;
    }

    /// <summary>Returns the keys and versions in a log slot. A slot without a value has none.</summary>
    public static (Key Key, RecordVersion Version)[] DecodeVersions(byte[]? value)
    {
        var reader = new ByteReader(value ?? Empty, Votes.MaxMembers, 0);
        return ReadVersions(ref reader);
    }

    private static (Key Key, RecordVersion Version)[] ReadVersions(ref ByteReader reader)
    {
        var versions = new (Key, RecordVersion)[reader.ReadCount(minItemBytes: 3)];
        for (var i = 0; i < versions.Length; i++)
            versions[i] = (reader.ReadKey(), reader.ReadVersion());
        return versions;
    }
}
