using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes the intervals of a <see cref="OperationKind.DeleteRange"/> operation as its value.</summary>
internal static class RangeDeletionCodec
{
    // The intervals become part of the configuration record, which must fit into a frame with the smallest limits.
    private const int MaxBytes = 1024;

    /// <summary>Creates the operation, which must be sent to <see cref="ConfigurationRecord.Key"/>.</summary>
    public static Operation CreateOperation(IReadOnlyList<KeyInterval> intervals)
    {
        var writer = new ByteWriter(0, 0);
        RangeCodec.Write(writer, intervals);
        return new Operation { Kind = OperationKind.DeleteRange, Value = writer.ToArray() };
    }

    /// <summary>Returns the intervals of an operation. The result is empty if the value is invalid or too long.</summary>
    public static KeyInterval[] Decode(Operation operation)
    {
        if (operation.Value is not { Length: <= MaxBytes } value)
            return [];
        try
        {
            var reader = new ByteReader(value, 0, 0);
            return RangeCodec.ReadIntervals(ref reader);
        }
        catch (MalformedBytesException)
        {
            return [];
        }
    }
}
