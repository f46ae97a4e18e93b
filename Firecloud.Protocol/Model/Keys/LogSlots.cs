namespace Firecloud.Protocol.Model;

/// <summary>Defines the <see cref="ReservedKeys">reserved keys</see> that store the commit log.</summary>
internal static class LogSlots
{
    public const int Count = 8;

    /// <summary>The shard that contains all log slots.</summary>
    public const int Shard = 0;

    private static readonly Key Prefix = ReservedKeys.CreateInHashSlot(0, "log"u8);

    public static IReadOnlyList<Key> Keys { get; } =
    [.. Enumerable.Range(0, Count).Select(i => new Key([.. Prefix.Span, (byte)i]))];

    /// <summary>Gets the interval that contains all log slots.</summary>
    public static KeyInterval Interval { get; } = KeyInterval.ForPrefix(Prefix.Bytes);

    public static bool Contains(Key key) =>
        key.Length == Prefix.Length + 1 && key.Span.StartsWith(Prefix.Span) && GetIndex(key) < Count;

    public static int GetIndex(Key slot) => slot.Span[^1];
}
