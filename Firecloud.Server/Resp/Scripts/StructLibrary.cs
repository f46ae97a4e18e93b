using System.Buffers.Binary;
using System.Numerics;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Implements the Lua struct library that Redis includes, with the type sizes of a 64-bit little-endian machine.
/// </summary>
internal static class StructLibrary
{
    public static readonly LuaFunction[] Functions =
    [
        new("struct", "pack", Pack, IsRestartable: true),
        new("struct", "unpack", Unpack, IsRestartable: true),
        new("struct", "size", GetSize, IsRestartable: true),
    ];

    private const int MaxIntegerBytes = 32;

    private static int Pack(LuaStack lua)
    {
        var field = new Layout(lua);
        var position = 2;
        Span<byte> number = stackalloc byte[MaxIntegerBytes];
        while (field.MoveNext(lua.Buffer.Length))
        {
            lua.Buffer.Append(field.Padding + (field.Letter == 'x' ? 1 : 0)).Clear();
            if (field.Letter is 'c' or 's')
            {
                var text = lua.GetString(position++);
                lua.ChargeValue(text.Length);
                if (text.Length < field.Size)
                    throw lua.BadArgument(position, "string too short");
                lua.Buffer.Write(field.Size == 0 ? text : text[..field.Size]);
                if (field.Letter == 's')
                    lua.Buffer.Write("\0"u8);
            }
            else if (field.Letter != 'x')
            {
                var value = lua.GetNumber(position++);
                var bits = field.Letter switch
                {
                    'f' => BitConverter.SingleToUInt32Bits((float)value),
                    'd' => BitConverter.DoubleToInt64Bits(value),
                    _ => LuaNumbers.TruncateUnsigned(value),
                };
                number.Clear();
                BinaryPrimitives.WriteInt64LittleEndian(number, bits);
                if (field.IsBigEndian)
                    number[..field.Size].Reverse();
                lua.Buffer.Write(number[..field.Size]);
            }
        }
        return lua.PushBuffer();
    }

    private static int Unpack(LuaStack lua)
    {
        var field = new Layout(lua);
        var data = lua.GetString(2);
        var offset = lua.GetInteger(3, 1) is >= 1 and var start
            ? start - 1
            : throw lua.BadArgument(3, "offset must be 1 or greater");
        // Match the order of Redis's errors: it checks the offset after parsing the first field's size, but before validating the
        // rest of the format string.
        if (offset > data.Length && lua.GetString(1) is [not ((byte)'i' or (byte)'I' or (byte)'c'), ..])
            throw lua.BadArgument(2, "data string too short");
        while (field.MoveNext(offset))
        {
            offset += field.Padding;
            long size = field is { Letter: 'c', Size: 0 } && offset <= data.Length ? PopSize(lua) : field.Size;
            if (size < 0 || size > data.Length - offset)
                throw lua.BadArgument(2, "data string too short");
            var bytes = field.Letter == 's' ? LuaNumbers.BeforeZero(data[(int)offset..]) : data.Slice((int)offset, (int)size);
            offset += field.Letter == 's' ? bytes.Length + 1 : size;
            if (offset > data.Length)
                throw new LuaErrorException("unfinished string in data");
            if (lua.Top >= LuaStack.MaxValues)
                throw new LuaErrorException("stack overflow (too many results)");
            lua.EnsureSlots();
            lua.ChargeValue(bytes.Length);
            if (field.Letter is 'c' or 's')
                lua.Push(bytes);
            else if (field.Letter != 'x')
                lua.Push(ToNumber(field, bytes));
        }
        lua.Push(offset + 1.0);
        return lua.Top - lua.Count;
    }

    // Pops the previously unpacked value, which the "c0" format option uses as the length of its string.
    private static long PopSize(LuaStack lua)
    {
        var size = lua.Top > lua.Count && lua.GetType(-1) == LuaType.Number ? lua.ToNumber(-1) : double.NaN;
        if (double.IsNaN(size) && (lua.Top == lua.Count || !LuaNumbers.TryParse(lua, lua.ToText(-1), out size)))
            throw new LuaErrorException("format 'c0' needs a previous size");
        lua.Pop();
        return size >= ulong.MaxValue ? 0 : LuaNumbers.Truncate(size); // Mimic Redis's overflow on x64.
    }

    private static double ToNumber(in Layout field, ReadOnlySpan<byte> bytes)
    {
        var bits = 0UL;
        for (var i = 0; i < bytes.Length; i++)
            bits = (bits << 8) | bytes[field.IsBigEndian ? i : bytes.Length - 1 - i];
        var unusedBits = 64 - (8 * Math.Min(bytes.Length, 8));
        return field.Letter switch
        {
            'f' => BitConverter.UInt32BitsToSingle((uint)bits),
            'd' => BitConverter.UInt64BitsToDouble(bits),
            >= 'a' => (double)((long)bits << unusedBits >> unusedBits),
            _ => (double)bits,
        };
    }

    private static int GetSize(LuaStack lua)
    {
        var field = new Layout(lua) { IgnoresUnknownLetters = true };
        var offset = 0L;
        for (; field.MoveNext(offset); offset += field.Padding + field.Size)
        {
            if (field is { Letter: 's' } or { Letter: 'c', Size: 0 })
                throw lua.BadArgument(1, $"option '{(field.Letter == 's' ? "s" : "c0")}' has no fixed size");
        }
        return lua.Push(offset);
    }

    /// <summary>Enumerates the fields of the format string in the first argument.</summary>
    private ref struct Layout(LuaStack lua)
    {
        private ReadOnlySpan<byte> _rest = LuaNumbers.BeforeZero(lua.GetString(1));
        private int _alignment = 1;

        public bool IgnoresUnknownLetters { get; init; }

        public char Letter { get; private set; }

        public int Size { get; private set; }

        public int Padding { get; private set; }

        public bool IsBigEndian { get; private set; }

        public bool MoveNext(long offset)
        {
            while (!_rest.IsEmpty)
            {
                lua.ChargeValue();
                Letter = (char)_rest[0];
                _rest = _rest[1..];
                if (Letter is '<' or '>')
                    IsBigEndian = Letter == '>';
                else if (Letter == '!')
                    _alignment =
                        ReadSize(8) is var size && BitOperations.IsPow2(size)
                            ? size
                            : throw new LuaErrorException($"alignment {size} is not a power of 2");
                else if (Letter != ' ')
                {
                    Size = ReadFieldSize();
                    var mask = Letter == 'c' ? 0 : Math.Clamp(Size, 1, _alignment) - 1;
                    Padding = (int)((mask + 1 - (offset & mask)) & mask);
                    return true;
                }
            }
            return false;
        }

        private int ReadFieldSize() =>
            Letter switch
            {
                's' => 0,
                'b' or 'B' or 'x' => 1,
                'h' or 'H' => 2,
                'f' => 4,
                'l' or 'L' or 'T' or 'd' => 8,
                'c' => ReadSize(1),
                'i' or 'I' => ReadSize(4) is var size && size <= MaxIntegerBytes
                    ? size
                    : throw new LuaErrorException($"integral size {size} is larger than limit of {MaxIntegerBytes}"),
                _ when IgnoresUnknownLetters && char.IsAsciiLetterOrDigit(Letter) => 0,
                _ => throw lua.BadArgument(1, $"invalid format option '{Letter}'"),
            };

        private int ReadSize(int defaultSize)
        {
            long? size = null;
            for (; _rest is [>= (byte)'0' and <= (byte)'9', ..]; _rest = _rest[1..])
                size = (10 * (size ?? 0)) + _rest[0] - '0' is <= int.MaxValue and var next
                    ? next
                    : throw new LuaErrorException("integral size overflow");
            return (int)(size ?? defaultSize);
        }
    }
}
