using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>Defines the reserved key that stores the start time of the last successful backup.</summary>
internal static class LastBackup
{
    /// <summary>Gets the key, which only administrators may access.</summary>
    public static Key Key { get; } = ReservedKeys.Create("last-backup");

    /// <summary>Creates the operation that stores a time, in milliseconds since the Unix epoch.</summary>
    public static Operation CreateWrite(long unixMs)
    {
        var value = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(value, unixMs);
        return Operation.Put(value);
    }

    /// <summary>Returns the time in a value of the key, or 0 if the key has no valid value.</summary>
    public static long DecodeUnixMs(byte[]? value) => BinaryPrimitives.TryReadInt64LittleEndian(value, out var ms) ? ms : 0;

    /// <summary>Returns true if a request reads the key or stores a time in it.</summary>
    public static bool IsAccess(Key key, Operation operation) =>
        key == Key
        && operation
            is { Kind: OperationKind.Get or OperationKind.Pull }
                or { Kind: OperationKind.Put, Value.Length: sizeof(long) };
}
