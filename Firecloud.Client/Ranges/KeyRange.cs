using System.Runtime.CompilerServices;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;

namespace Firecloud.Client;

/// <summary>A range of keys and the direction in which a scan reads it. Instances are immutable.</summary>
/// <remarks>Keys are ordered by their unsigned bytes, so "B" precedes "a" and "10" precedes "9". Strings are UTF-8.</remarks>
/// <example><code>var newestFirst = KeyRange.Prefix("event:") with { IsReverse = true };</code></example>
public sealed record KeyRange
{
    internal KeyRange(KeyInterval bounds)
    {
        Bounds = bounds;
        Remaining = bounds;
    }

    /// <summary>Gets the range that contains every key.</summary>
    public static KeyRange All { get; } = new(KeyInterval.All);

    /// <summary>Gets a value indicating whether a scan returns the keys in descending order.</summary>
    /// <exception cref="InvalidOperationException">The range already continues after a cursor.</exception>
    public bool IsReverse
    {
        get;
        init =>
            field =
                After is null || value == field
                    ? value
                    : throw new InvalidOperationException("A cursor belongs to one direction. Set IsReverse before After.");
    }

    /// <summary>Gets the database of the names. The pages of a scan contain stored keys.</summary>
    internal int Database { get; init; }

    /// <summary>Gets the full interval that the application specified. A cursor is valid only for the same interval.</summary>
    internal KeyInterval Bounds { get; }

    /// <summary>Gets the part of <see cref="Bounds"/> that follows the cursor.</summary>
    internal KeyInterval Remaining { get; private init; }

    /// <summary>Returns the range of the keys that start with a prefix.</summary>
    /// <param name="prefix">The prefix. An empty prefix selects all keys.</param>
    /// <exception cref="ArgumentNullException">The prefix is null.</exception>
    public static KeyRange Prefix(StoreKey prefix) => new(KeyInterval.ForPrefix(Copy(prefix)));

    /// <summary>Returns the range of the keys from a start up to, but not including, an end.</summary>
    /// <param name="start">The inclusive lower bound, in both directions.</param>
    /// <param name="end">The exclusive upper bound, in both directions.</param>
    /// <exception cref="ArgumentException">A bound is null, or the end precedes the start.</exception>
    public static KeyRange Between(StoreKey start, StoreKey end)
    {
        var bounds = new KeyInterval(Copy(start), Copy(end));
        return bounds.ValidationError is { } error ? throw new ArgumentException(error) : new(bounds);
    }

    /// <summary>Returns the range of the keys that are at least <paramref name="start"/>.</summary>
    /// <param name="start">The inclusive lower bound.</param>
    /// <exception cref="ArgumentNullException">The bound is null.</exception>
    public static KeyRange From(StoreKey start) => new(new KeyInterval(Copy(start), null));

    /// <summary>Returns the range of the keys that are less than <paramref name="end"/>.</summary>
    /// <param name="end">The exclusive upper bound.</param>
    /// <exception cref="ArgumentNullException">The bound is null.</exception>
    public static KeyRange Before(StoreKey end) => new(new KeyInterval([], Copy(end)));

    /// <summary>Gets the <see cref="EntryPage.Cursor"/> after which the range continues, or null for the whole range.</summary>
    /// <exception cref="ArgumentException">The cursor is corrupt, or belongs to another range or direction.</exception>
    /// <example><code>var rest = range with { After = page.Cursor };</code></example>
    public string? After
    {
        get;
        init
        {
            Remaining = RangeCursor.Parse(Bounds, IsReverse, value) ?? throw new ArgumentException(RangeCursor.Error);
            field = value;
        }
    }

    /// <summary>Returns true if a scan of this range includes a key, provided that the key exists.</summary>
    /// <param name="key">The key to test.</param>
    public bool Contains(StoreKey key) => Remaining.Contains(key.Bytes);

    /// <summary>Returns the bounds and the direction as human-readable text.</summary>
    public override string ToString() => IsReverse ? $"{Remaining} in reverse" : $"{Remaining}";

    /// <summary>Returns a cursor for resuming the scan at the remaining interval, or null if nothing remains.</summary>
    internal string? FormatCursor(KeyInterval? remaining) => RangeCursor.Format(Bounds, IsReverse, remaining);

    private static byte[] Copy(StoreKey bound, [CallerArgumentExpression(nameof(bound))] string? name = null) =>
        [.. bound.Bytes ?? throw new ArgumentNullException(name)];
}

/// <summary>One page of a scan, as returned by <see cref="IFirecloudClient.GetPageAsync"/>.</summary>
/// <param name="Entries">The keys and their entries, in the direction of the range.</param>
/// <param name="Cursor">
/// The text to assign to <see cref="KeyRange.After"/> to read the next page, or null if the scan is complete. A cursor is safe to
/// use in a URL, never expires, and is valid for every client and node. It is not encrypted and reveals a key of the range.
/// </param>
public sealed record EntryPage(IReadOnlyList<KeyValuePair<StoreKey, Entry>> Entries, string? Cursor);
