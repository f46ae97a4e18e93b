namespace Firecloud.Protocol.Model;

/// <summary>
/// Defines the key prefix of numbered databases: <c>\0db\0</c>, the decimal number and a zero byte. The prefix is outside
/// <see cref="ReservedKeys"/>, which scans, watches and backups skip.
/// </summary>
internal static class DatabaseKeys
{
    public const string Error = "Names that start with '\\0db\\0' are reserved for numbered databases. Choose another name.";

    private static ReadOnlySpan<byte> Prefix => "\0db\0"u8;

    public static bool Contains(ReadOnlySpan<byte> key) => key.StartsWith(Prefix);

    /// <summary>Returns the name of a key within its database, from which clients compute the hash slot.</summary>
    public static ReadOnlySpan<byte> TrimPrefix(ReadOnlySpan<byte> key)
    {
        if (!Contains(key))
            return key;
        var numberAndName = key[Prefix.Length..];
        return numberAndName[(numberAndName.IndexOf((byte)0) + 1)..];
    }
}
