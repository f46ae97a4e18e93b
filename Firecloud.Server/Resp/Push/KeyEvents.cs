using System.Buffers;
using Firecloud.Client;

namespace Firecloud.Server.Resp.Push;

/// <summary>Defines the keyspace events that Firecloud publishes.</summary>
internal static class KeyEvents
{
    /// <summary>The value of the Redis parameter notify-keyspace-events that describes these events.</summary>
    public const string Classes = "g$xeKE";

    private static readonly SearchValues<byte> SupportedClasses = SearchValues.Create("g$xeKEA"u8);
    private static readonly byte[] Set = [.. "set"u8];
    private static readonly byte[] Deleted = [.. "del"u8];
    private static readonly byte[] Evicted = [.. "evicted"u8];

    /// <summary>Gets the name of the event that reports an expiration.</summary>
    public static byte[] Expired { get; } = [.. "expired"u8];

    /// <summary>Gets the names of all events.</summary>
    public static IReadOnlyList<byte[]> Names { get; } = [Set, Deleted, Expired, Evicted];

    /// <summary>Returns the name of the event that reports a change of a key.</summary>
    public static byte[] GetName(in WatchEvent change) =>
        change.Kind == WatchEventKind.Set ? Set
        : change.HasExpired ? Expired
        : change.IsEvicted ? Evicted
        : Deleted;

    /// <summary>
    /// Returns true if a notify-keyspace-events value lists only supported event classes, or the alias A for all.
    /// </summary>
    public static bool AreClassesSupported(ReadOnlySpan<byte> classes) => !classes.ContainsAnyExcept(SupportedClasses);

    /// <summary>Returns true if a notify-keyspace-events value makes Redis publish any event.</summary>
    public static bool EnablesEvents(ReadOnlySpan<byte> classes) =>
        classes.ContainsAny("KE"u8) && classes.ContainsAnyExcept("KE"u8);

    /// <summary>Returns true if a pattern names keyspace events, unlike one that merely matches them, such as *.</summary>
    public static bool IsNamedBy(ReadOnlySpan<byte> pattern) =>
        pattern.IndexOf("__key"u8) >= 0
        || pattern.IndexOf("__:"u8) >= 0
        || pattern.IndexOf("keyspace"u8) >= 0
        || pattern.IndexOf("keyevent"u8) >= 0;
}
