using Firecloud.Protocol.Model;

namespace Firecloud.Client.Ranges;

/// <summary>Translates between the names of a prefix view and the stored keys. The prefix itself has no name.</summary>
internal sealed class KeyPrefix(string text)
{
    private readonly byte[] _bytes = StoreKey.FromString(text).Bytes;

    public string Text => text;

    /// <exception cref="ArgumentException">The name is empty.</exception>
    public StoreKey Add(StoreKey name) => new([.. _bytes, .. name.RequireBytes()]);

    /// <summary>Returns the stored keys of the part of a range that follows its cursor.</summary>
    public KeyRange Add(KeyRange names)
    {
        ArgumentNullException.ThrowIfNull(names);
        byte[] start = [.. _bytes, .. names.Remaining.Start is [] ? [0] : names.Remaining.Start];
        var end = names.Remaining.End is null ? KeyInterval.ForPrefix(_bytes).End : [.. _bytes, .. names.Remaining.End];
        var keys = new KeyInterval(start, end);
        return new KeyRange(keys.IsEmpty ? new KeyInterval(start, start) : keys) { IsReverse = names.IsReverse };
    }

    public StoreKey Remove(StoreKey key) => new(key.Bytes[_bytes.Length..]);

    public KeyValuePair<StoreKey, Entry> Remove(KeyValuePair<StoreKey, Entry> row) => new(Remove(row.Key), row.Value);

    public IReadOnlyList<KeyValuePair<StoreKey, Entry>> Remove(IReadOnlyList<KeyValuePair<StoreKey, Entry>> rows) =>
        [.. rows.Select(Remove)];

    /// <summary>Translates a page of the stored keys of a range.</summary>
    public EntryPage Remove(EntryPage page, KeyRange names)
    {
        if (page.Cursor is null)
            return new EntryPage(Remove(page.Entries), Cursor: null);
        var keys = (Add(names) with { After = page.Cursor }).Remaining;
        var end = keys.End.AsSpan().StartsWith(_bytes) ? keys.End![_bytes.Length..] : null;
        return new EntryPage(Remove(page.Entries), names.FormatCursor(new KeyInterval(keys.Start[_bytes.Length..], end)));
    }
}
