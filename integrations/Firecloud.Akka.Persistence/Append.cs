using System.Text;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>One or more Akka atomic writes for a single entity, which are committed to the journal together.</summary>
/// <param name="PersistenceId">The entity's persistence ID.</param>
/// <param name="Expected">The highest sequence number that the writer expects to find in the journal.</param>
/// <param name="Events">The events, in order.</param>
/// <param name="Size">The size of the writes.</param>
internal sealed record Append(string PersistenceId, long Expected, List<EventRecord> Events, WriteSize Size)
{
    public long Highest => Events[^1].SequenceNr;

    public IEnumerable<string> Tags => Events.SelectMany(each => each.Tags).Distinct();
}

/// <summary>Upper bounds for the keys and bytes that a set of events adds to a transaction.</summary>
/// <param name="Keys">The number of keys.</param>
/// <param name="Bytes">The size of all writes.</param>
/// <param name="IndexBytes">The size of the largest tag index entry.</param>
internal readonly record struct WriteSize(int Keys, long Bytes, long IndexBytes)
{
    // The limits of a group commit. A larger transaction would gain little and hold its locks for longer.
    private const int MaxGroupKeys = 2048;
    private const int MaxGroupBytes = 2 << 20;

    // Size allowances, in bytes, for each key's numeric suffix and for the encoding of the transaction's commit.
    private const int KeyOverhead = 64;
    private const int CommitOverhead = 1024;

    public static WriteSize operator +(WriteSize left, WriteSize right) =>
        new(left.Keys + right.Keys, left.Bytes + right.Bytes, left.IndexBytes + right.IndexBytes);

    /// <summary>Returns the size of an atomic write.</summary>
    /// <exception cref="ArgumentException">The write exceeds a limit.</exception>
    public static WriteSize Measure(string persistenceId, List<EventRecord> events, PersistenceKeys keys, FirecloudLimits limits)
    {
        long idBytes = PersistenceKeys.Escape(persistenceId).Length + RecordFormat.MaxOverhead;
        var keyBytes = Encoding.UTF8.GetByteCount(keys.Events(persistenceId)) + KeyOverhead;
        Require("The persistence ID", idBytes, limits.MaxValueBytes);
        var size = new WriteSize(1, keyBytes + idBytes, 0);
        foreach (var each in events)
        {
            Require("A serialized event", each.Length, limits.MaxValueBytes);
            size += new WriteSize(1, keyBytes + each.Length + (each.Tags.Length * idBytes), each.Tags.Length > 0 ? idBytes : 0);
        }
        foreach (var tag in events.SelectMany(each => each.Tags).Distinct())
            size += new WriteSize(2, 2 * (Encoding.UTF8.GetByteCount(keys.TagIndex(tag)) + KeyOverhead), 0);
        Require("The tag index entry", size.IndexBytes, limits.MaxValueBytes);
        Require("The atomic write", size.Bytes + CommitOverhead, limits.MaxTransactionBytes);
        return size.Keys <= limits.MaxTransactionKeys
            ? size
            : throw new ArgumentException(
                $"The atomic write of {events.Count} events needs {size.Keys} keys, but the limit is "
                    + $"{limits.MaxTransactionKeys}. Nothing was written. Pass fewer events to PersistAll."
            );
    }

    /// <summary>Returns true if several writes of this total size may share a transaction.</summary>
    public bool FitsGroup(FirecloudLimits limits) =>
        Keys <= MaxGroupKeys
        && Bytes + CommitOverhead <= Math.Min(MaxGroupBytes, limits.MaxTransactionBytes)
        && IndexBytes <= limits.MaxValueBytes;

    private static void Require(string subject, long bytes, long limit)
    {
        if (bytes > limit)
            throw new ArgumentException(
                $"{subject} needs {bytes} bytes, but the limit is {limit}. Nothing was written. Persist less data in one call, "
                    + "or raise firecloud.limits.value on every node."
            );
    }
}
