using Firecloud.Actors.Settings;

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
