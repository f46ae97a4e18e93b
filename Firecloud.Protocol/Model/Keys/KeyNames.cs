namespace Firecloud.Protocol.Model;

/// <summary>Maps stored keys to the names that clients use.</summary>
internal static class KeyNames
{
    /// <summary>Returns the name of a data key or a lock within its database.</summary>
    public static ReadOnlySpan<byte> Get(ReadOnlySpan<byte> key) => DatabaseKeys.TrimPrefix(LockNames.TrimPrefix(key));
}
