// Reads the fields of one protobuf message without copying (see "Encoding" on protobuf.dev). Varint, 64-bit and length-delimited
// fields are supported.
using System.Buffers.Binary;
using Firecloud.Common.Primitives;

namespace Firecloud.Transport.Remoting;

internal ref struct ProtoReader(ReadOnlySpan<byte> message)
{
    private ReadOnlySpan<byte> _rest = message;
    private bool _failed;

    /// <summary>Gets the current field number, from 1 to 31. The supported messages have no higher field numbers.</summary>
    public int Field { get; private set; }

    /// <summary>
    /// Gets whether the value of the current field is in <see cref="Bytes"/>. Otherwise, the value is in <see cref="Number"/>.
    /// </summary>
    public bool IsBytes { get; private set; }

    public ReadOnlySpan<byte> Bytes { get; private set; }

    public ulong Number { get; private set; }

    /// <summary>Gets whether the entire message was read without an error.</summary>
    public readonly bool AtEnd => !_failed && _rest.IsEmpty;

    /// <summary>Reads the next field.</summary>
    /// <param name="seen">A bit mask of the field numbers read so far. A duplicate field is an error.</param>
    /// <returns>False at the end of the message or if the data is malformed.</returns>
    public bool ReadNext(scoped ref uint seen)
    {
        if (_rest.IsEmpty || _failed)
            return false;
        _failed = !Leb128.TryRead(ref _rest, out var key) || key >> 3 is < 1 or > 31 || (seen >> (int)(key >> 3) & 1) != 0;
        if (_failed)
            return false;
        Field = (int)(key >> 3);
        seen |= 1u << Field;
        IsBytes = false;
        Bytes = default;
        Number = 0;
        switch (key & 7)
        {
            case 0:
                _failed = !Leb128.TryRead(ref _rest, out var value);
                Number = value;
                break;
            case 1 when _rest.Length >= 8:
                Number = BinaryPrimitives.ReadUInt64LittleEndian(_rest);
                _rest = _rest[8..];
                break;
            case 2 when Leb128.TryRead(ref _rest, out var length) && length <= (ulong)_rest.Length:
                IsBytes = true;
                Bytes = _rest[..(int)length];
                _rest = _rest[(int)length..];
                break;
            default:
                _failed = true;
                break;
        }
        return !_failed;
    }

    /// <summary>Returns a reader at the given field of a message. Its value is empty if the message lacks the field.</summary>
    public static ProtoReader Find(ReadOnlySpan<byte> message, int field)
    {
        var reader = new ProtoReader(message);
        var seen = 0u;
        while (reader.ReadNext(ref seen))
        {
            if (reader.Field == field)
                return reader;
        }
        return default;
    }
}
