using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>Defines which channel names clients may use.</summary>
internal static class ChannelNames
{
    /// <summary>The prefix of the channels that report the changes of one key.</summary>
    public const string KeySpace = "__keyspace@0__:";

    /// <summary>The prefix of the channels that report one kind of change.</summary>
    public const string KeyEvent = "__keyevent@0__:";

    /// <summary>The error for a channel outside the user's prefixes, with the text that Redis uses.</summary>
    public const string NoPermission = "NOPERM No permissions to access a channel";

    // Shard channels are a separate namespace. The nodes keep them under a reserved prefix, which no client can use directly.
    private static ReadOnlySpan<byte> ShardPrefix => "__redis__:shard:"u8;

    /// <summary>Gets the counterpart of <see cref="KeySpace"/> for each database.</summary>
    public static byte[][] KeySpaces { get; } =
    [.. DatabaseKeys.Numbers.Select(n => Encoding.ASCII.GetBytes($"__keyspace@{n}__:"))];

    /// <summary>Gets the counterpart of <see cref="KeyEvent"/> for each database.</summary>
    public static byte[][] KeyEventPrefixes { get; } =
    [.. DatabaseKeys.Numbers.Select(n => Encoding.ASCII.GetBytes($"__keyevent@{n}__:"))];

    /// <summary>Returns the database of a channel that reports the changes of one key, or -1 for any other channel.</summary>
    public static int FindKeySpace(byte[] name) => Array.FindIndex(KeySpaces, prefix => name.AsSpan().StartsWith(prefix));

    /// <summary>Returns the name under which the nodes know a client's channel or shard channel.</summary>
    public static byte[] ToInternal(byte[] name, bool isSharded) => isSharded ? [.. ShardPrefix, .. name] : name;

    /// <summary>Reverses <see cref="ToInternal"/>.</summary>
    public static byte[] FromInternal(byte[] name) => IsSharded(name) ? name[ShardPrefix.Length..] : name;

    /// <summary>Returns true if an internal name belongs to a shard channel.</summary>
    public static bool IsSharded(ReadOnlySpan<byte> name) => name.StartsWith(ShardPrefix);

    /// <summary>Returns an error if clients may not publish to a channel, and null otherwise.</summary>
    public static string? Validate(byte[] name, int maxKeyBytes) =>
        IsReserved(name)
            ? $"ERR The channel '{RespErrors.Excerpt(name)}' is reserved for the node's notifications. Use another name."
            : ValidateLength(name, maxKeyBytes);

    /// <summary>Returns true if only the node may send messages on channels whose names start with these bytes.</summary>
    public static bool IsReserved(ReadOnlySpan<byte> name) =>
        name.StartsWith("__keyspace@"u8) || name.StartsWith("__keyevent@"u8) || name.StartsWith("__redis__:"u8);

    /// <summary>
    /// Returns true if a user may learn that a channel has subscribers. Reserved channels are restricted, because their names can
    /// reveal keys that the user may not read.
    /// </summary>
    public static bool IsVisible(Principal user, byte[] name) =>
        user.CanSeeKey(name) && (user.Prefixes.Count == 0 || !IsReserved(name));

    /// <summary>Returns an error if a channel name or pattern is too long, and null otherwise.</summary>
    public static string? ValidateLength(byte[] name, int maxKeyBytes) =>
        name.Length > maxKeyBytes + KeySpace.Length
            ? $"ERR The channel name of {name.Length} bytes is too long, because the limit is {maxKeyBytes + KeySpace.Length} "
                + $"(firecloud.limits.key plus {KeySpace.Length}). Use a shorter name."
            : null;
}
