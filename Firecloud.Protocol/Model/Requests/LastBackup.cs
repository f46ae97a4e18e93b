using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>Defines the reserved key that stores the start time of the last successful backup.</summary>
internal static class LastBackup
{
    /// <summary>Gets the key, which only administrators may access.</summary>
    public static Key Key { get; } = ReservedKeys.Create("last-backup");

    /// <summary>Creates the operation that stores the backup's start time, in milliseconds since the Unix epoch.</summary>
    public static Operation CreateWrite(long unixMs)
    {
        var value = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(value, unixMs);
        return Operation.Put(value);
    }

    /// <summary>Decodes the stored backup time in Unix milliseconds. Returns 0 if the value is missing or invalid.</summary>
    public static long DecodeUnixMs(byte[]? value) => BinaryPrimitives.TryReadInt64LittleEndian(value, out var ms) ? ms : 0;

    /// <summary>Returns true if the operation reads the last-backup key or writes a timestamp to it.</summary>
    public static bool IsAccess(Key key, Operation operation) =>
        key == Key
        && operation
            is { Kind: OperationKind.Get or OperationKind.Pull }
                or { Kind: OperationKind.Put, Value.Length: sizeof(long) };
}
