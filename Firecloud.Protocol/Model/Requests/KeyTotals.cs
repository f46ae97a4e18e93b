namespace Firecloud.Protocol.Model;

/// <summary>Summary statistics for the user keys in one replica, excluding reserved keys and tombstones.</summary>
/// <param name="Keys">The number of keys that have a value.</param>
/// <param name="Expiring">The number of keys whose value has an expiration time.</param>
/// <param name="Locked">The number of keys that a transaction has locked or marked, with or without a value.</param>
/// <param name="Digest">
/// The combined digests of the records that have a value. Replicas with the same values have the same digest.
/// </param>
internal readonly record struct KeyTotals(long Keys, long Expiring, long Locked, ulong Digest)
{
    public static KeyTotals Read(ref ByteReader reader) =>
        new(reader.ReadSigned(), reader.ReadSigned(), reader.ReadSigned(), reader.ReadFixed64());

    /// <summary>Reads the totals of each database.</summary>
    public static KeyTotals[] ReadDatabases(ref ByteReader reader)
    {
        var totals = new KeyTotals[DatabaseKeys.Count];
        for (var i = 0; i < totals.Length; i++)
            totals[i] = Read(ref reader);
        return totals;
    }

    public static KeyTotals Subtract(KeyTotals all, KeyTotals part) =>
        new(all.Keys - part.Keys, all.Expiring - part.Expiring, all.Locked - part.Locked, all.Digest ^ part.Digest);

    public void Write(ByteWriter writer)
    {
        writer.WriteSigned(Keys);
        writer.WriteSigned(Expiring);
        writer.WriteSigned(Locked);
        writer.WriteFixed64(Digest);
    }
}
