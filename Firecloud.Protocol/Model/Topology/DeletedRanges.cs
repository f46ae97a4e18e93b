namespace Firecloud.Protocol.Model;

/// <summary>An interval whose records of earlier epochs no longer exist.</summary>
/// <param name="Interval">The keys.</param>
/// <param name="Epoch">The epoch whose start has deleted them.</param>
internal sealed record DeletedRange(KeyInterval Interval, uint Epoch)
{
    /// <summary>Gets the version of the deletion, which lies between the versions of the two epochs.</summary>
    public RecordVersion Version => new(new Ballot(Epoch, 0, 0, 0), 0);
}

/// <summary>
/// The deletions whose records a replica may not have erased yet. See "Deleting a range" in docs/internals/protocol.md.
/// </summary>
/// <param name="Items">The deletions, oldest first.</param>
internal sealed record DeletedRanges(DeletedRange[] Items)
{
    /// <summary>The first protocol version that decodes a configuration with deleted ranges.</summary>
    public const byte FirstVersion = 12;

    /// <summary>The maximum number of intervals. Every read of a record is compared with each.</summary>
    public const int MaxCount = 32;

    public static readonly DeletedRanges None = new([]);

    public bool IsEmpty => Items.Length == 0;

    /// <summary>Returns true if a record with the given version has been deleted. An absent record has not.</summary>
    public bool Covers(Key key, RecordVersion version) => !IsEmpty && !version.IsNone && version < GetVersion(key);

    /// <summary>Returns the version of the latest deletion of a key, or <see cref="RecordVersion.None"/>.</summary>
    public RecordVersion GetVersion(Key key)
    {
        for (var i = Items.Length - 1; i >= 0; i--)
        {
            if (Items[i].Interval.Contains(key.Span))
                return Items[i].Version;
        }
        return RecordVersion.None;
    }

    /// <summary>Returns true if a range may have keys of a database.</summary>
    public bool Affects(int database) =>
        Array.Exists(Items, range =>
            database == 0
                ? range.Interval.Intersect(DatabaseKeys.Interval) != range.Interval
                : range.Interval.Intersect(DatabaseKeys.ToKeys(database, KeyInterval.All)) is not null
        );

    public DeletedRanges Add(IEnumerable<KeyInterval> intervals, uint epoch) =>
        new([.. Items, .. intervals.Select(interval => new DeletedRange(interval, epoch))]);
}
