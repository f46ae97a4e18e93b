using Firecloud.Protocol.Model;

namespace Firecloud.Client.Entries;

/// <summary>
/// Recognizes hashes in old backups and exports, which do not record value types. In those files, a hash is a value that consists
/// of a marker and a valid encoding of the fields.
/// </summary>
internal static class LegacyHash
{
    /// <summary>Gets the bytes that precede the fields.</summary>
    public static ReadOnlySpan<byte> Marker => "\0FCHASH\u0001"u8;

    /// <summary>Returns true if an untyped value from an old backup or export encodes a hash.</summary>
    public static bool Matches(ReadOnlySpan<byte> value) =>
        value.StartsWith(Marker) && HashValue.IsWellFormed(value[Marker.Length..]);
}
