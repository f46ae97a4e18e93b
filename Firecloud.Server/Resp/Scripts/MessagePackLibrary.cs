using System.Buffers;
using KeraLua;
using MessagePack;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Implements the lua-cmsgpack library, which encodes and decodes MessagePack for Lua scripts.</summary>
internal static class MessagePackLibrary
{
    public static readonly LuaFunction[] Functions =
    [
        new("cmsgpack", "pack", Pack, IsRestartable: true),
        new("cmsgpack", "unpack", lua => Unpack(lua, limit: 0, offset: 0), IsRestartable: true),
        new("cmsgpack", "unpack_one", lua => Unpack(lua, limit: 1, lua.GetInteger(2, 0)), IsRestartable: true),
        new("cmsgpack", "unpack_limit", lua => Unpack(lua, lua.GetInteger(2), lua.GetInteger(3, 0)), IsRestartable: true),
    ];

    // Tables that are nested deeper than this limit are encoded as nil.
    private const int MaxPackedDepth = 16;
    private const int MaxUnpackedDepth = 2000;

    private static int Pack(LuaStack lua)
    {
        if (lua.Count == 0)
            throw lua.BadArgument(0, "MessagePack pack needs input.");
        for (var i = 1; i <= lua.Count; i++)
            WriteValue(lua, i, depth: 0);
        return lua.PushBuffer();
    }

    private static void WriteValue(LuaStack lua, int index, int depth)
    {
        var type = lua.GetType(index);
        var text = type == LuaType.String ? ToSpan(lua.L, index) : [];
        lua.ChargeValue(text.Length);
        if (type == LuaType.Table && depth < MaxPackedDepth)
        {
            WriteTable(lua, index, depth + 1);
            return;
        }
        var writer = new MessagePackWriter(lua.Buffer);
        var number = type == LuaType.Number ? lua.ToNumber(index) : 0;
        // Numbers are written in the shortest encoding that represents them exactly.
        if (type == LuaType.String)
            writer.WriteString(text);
        else if (type == LuaType.Boolean)
            writer.Write(lua.ToBoolean(index));
        else if (type != LuaType.Number)
            writer.WriteNil();
        else if (LuaNumbers.Truncate(number) == number)
            writer.Write((long)number);
        else if ((float)number == number)
            writer.Write((float)number);
        else
            writer.Write(number);
        writer.Flush();
    }

    private static void WriteTable(LuaStack lua, int table, int depth)
    {
        lua.EnsureSlots();
        var (count, length) = TableEntries.Measure(lua, table);
        var writer = new MessagePackWriter(lua.Buffer);
        if (length == count)
            writer.WriteArrayHeader(count);
        else
            writer.WriteMapHeader(count);
        writer.Flush();
        if (length != count)
            WriteEntries(lua, table, depth);
        for (var i = 1; length == count && i <= count; i++)
        {
            lua_rawgeti(lua.L, table, i);
            WriteValue(lua, lua.Top, depth);
            lua.Pop();
        }
    }

    private static void WriteEntries(LuaStack lua, int table, int depth)
    {
        var firstEntry = lua.Entries.Count;
        var key = lua.Top + 1;
        for (lua.PushNil(); lua_next(lua.L, table) != 0; lua.Pop())
        {
            var start = lua.Buffer.Length;
            var type = lua.GetType(key);
            WriteValue(lua, key, depth);
            var name = (lua.Buffer.Length - (type == LuaType.String ? (int)lua_rawlen(lua.L, key) : 0))..lua.Buffer.Length;
            WriteValue(lua, key + 1, depth);
            var number = type == LuaType.Number ? lua.ToNumber(key) : lua_toboolean(lua.L, key);
            TableEntries.AddEntry(lua, new MapEntry(start, lua.Buffer.Length, name, type, number));
        }
        TableEntries.SortEntries(lua, firstEntry);
    }

    // Decodes at most `limit` values, starting at `offset`, or all values if both are 0. As in Redis, a partial decode also
    // returns the next offset as its first result.
    private static int Unpack(LuaStack lua, long limit, long offset)
    {
        var text = lua.GetString(1);
        if (offset < 0 || limit < 0)
            throw new LuaErrorException($"Invalid request to unpack with offset of {offset} and limit of {text.Length}.");
        if (offset > text.Length)
            throw new LuaErrorException($"Start offset {offset} greater than input length {text.Length}.");
        var isAll = limit == 0 && offset == 0;
        var reader = new MessagePackReader(lua.Input.Wrap(text[(int)offset..]));
        var count = 0;
        try
        {
            for (; !reader.End && (isAll || count < limit); count++)
            {
                lua.EnsureSlots();
                if (count >= LuaStack.MaxValues)
                    throw new LuaErrorException("too many results to unpack");
                PushValue(lua, ref reader, depth: 0);
            }
        }
        catch (Exception e)
            when (e is EndOfStreamException or OverflowException or ArgumentException or MessagePackSerializationException)
        {
            throw new LuaErrorException(
                e is MessagePackSerializationException ? "Bad data format in input." : "Missing bytes in input."
            );
        }
        if (isAll)
            return count;
        lua.Push(reader.End ? -1 : offset + reader.Consumed);
        lua_rotate(lua.L, -count - 1, 1);
        return count + 1;
    }

    private static void PushValue(LuaStack lua, ref MessagePackReader reader, int depth)
    {
        lua.ChargeValue();
        switch (reader.NextMessagePackType)
        {
            case MessagePackType.Array or MessagePackType.Map when depth == MaxUnpackedDepth:
                throw new ScriptStoppedException(
                    $"A MessagePack value has more than {MaxUnpackedDepth} levels. Use flatter data."
                );
            case MessagePackType.Array:
                var length = reader.ReadArrayHeader();
                lua.PushTable(items: Math.Min(length, byte.MaxValue));
                for (var i = 1; i <= length; i++)
                {
                    PushValue(lua, ref reader, depth + 1);
                    lua.SetItem(-2, i);
                }
                break;
            case MessagePackType.Map:
                var pairs = reader.ReadMapHeader();
                lua.PushTable(fields: pairs);
                for (var i = 0; i < pairs; i++)
                {
                    PushValue(lua, ref reader, depth + 1);
                    PushValue(lua, ref reader, depth + 1);
                    lua.ReserveEntry(i);
                    lua.SetField();
                }
                break;
            case MessagePackType.String:
                lua.Push(reader.TryReadStringSpan(out var text) ? text : reader.ReadStringSequence()!.Value.ToArray());
                lua.ChargeBytes(text.Length);
                break;
            case MessagePackType.Boolean:
                lua_pushboolean(lua.L, reader.ReadBoolean() ? 1 : 0);
                break;
            case MessagePackType.Nil:
                reader.ReadNil();
                lua.PushNil();
                break;
            case MessagePackType.Integer when reader.NextCode == MessagePackCode.UInt64:
                lua.Push((long)reader.ReadUInt64()); // Like Redis, interpret the value as a signed integer.
                break;
            default:
                lua.Push(reader.ReadDouble()); // This rejects binary values and extensions, as Redis does.
                break;
        }
    }
}
