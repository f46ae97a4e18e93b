using System.Buffers.Text;
using System.Text;
using Firecloud.Server.Resp.Wire;
using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Converts between RESP and Lua values as Redis does, and implements parts of the Lua "redis" library.</summary>
internal static class RedisLibrary
{
    public static readonly LuaFunction[] Functions =
    [
        new("host", "hash", lua => lua.Push(Encoding.ASCII.GetBytes(Script.ComputeHash(lua.GetString(1))))),
        new("host", "set_protocol", SetProtocol),
        new("host", "stop", lua => throw new ScriptStoppedException(Encoding.UTF8.GetString(lua.GetString(1)))),
        new("host", "respond", WriteResponse, IsRestartable: true),
    ];

    private const int MaxDepth = 1000;
    private const int InstructionsPerCall = 32;

    /// <summary>Converts the RESP response in the buffer to a Lua value, and pushes it onto the Lua stack.</summary>
    public static int PushResponse(LuaStack lua)
    {
        lua.Budget.Charge(InstructionsPerCall);
        var response = lua.Buffer.Span;
        PushValue(lua, ref response);
        return 1;
    }

    private static int SetProtocol(LuaStack lua)
    {
        lua.CallProtocol = (int)lua.GetInteger(1);
        return 0;
    }

    private static void PushValue(LuaStack lua, ref ReadOnlySpan<byte> rest)
    {
        var kind = (char)rest[0];
        var line = rest[1..rest.IndexOf((byte)'\r')];
        rest = rest[(line.Length + 3)..];
        _ = Utf8Parser.TryParse(line, out long number, out _);
        lua.ChargeValue(kind == '$' ? number : 0);
        switch (kind)
        {
            case ':':
                lua.Push(number);
                break;
            case '_':
                lua.PushNil();
                break;
            case '$' or '*' when number < 0:
                lua_pushboolean(lua.L, 0);
                break;
            case '$' or '=':
                lua.Push(rest[(kind == '=' ? "txt:".Length : 0)..(int)number]);
                rest = rest[((int)number + 2)..];
                break;
            case '*':
                lua.PushTable(items: (int)number);
                for (var i = 1; i <= number; i++)
                {
                    PushValue(lua, ref rest);
                    lua.SetItem(-2, i);
                }
                break;
            default:
                lua.PushTable(fields: 1);
                lua.Push(
                    kind switch
                    {
                        '+' => "ok"u8,
                        '-' => "err"u8,
                        ',' => "double"u8,
                        '%' => "map"u8,
                        _ => "set"u8,
                    }
                );
                if (kind is '%' or '~')
                    PushEntries(lua, ref rest, number, hasValues: kind == '%');
                else if (kind == ',' && LuaNumbers.TryParse(lua, line, out var score))
                    lua.Push(score);
                else
                    lua.Push(line);
                lua.SetField();
                break;
        }
    }

    private static void PushEntries(LuaStack lua, ref ReadOnlySpan<byte> rest, long count, bool hasValues)
    {
        lua.PushTable();
        for (; count > 0; count--)
        {
            PushValue(lua, ref rest);
            if (hasValues)
                PushValue(lua, ref rest);
            else
                lua_pushboolean(lua.L, 1);
            lua.SetField();
        }
    }

    private static int WriteResponse(LuaStack lua)
    {
        WriteValue(lua, new RespWriter(lua.Buffer) { Protocol = lua.ClientProtocol }, 1, depth: 1);
        return 0;
    }

    private static void WriteValue(LuaStack lua, RespWriter writer, int index, int depth)
    {
        var type = lua.GetType(index);
        lua.ChargeValue(type == LuaType.String ? lua_rawlen(lua.L, index) : 0);
        var isTrue = type == LuaType.Boolean && lua.ToBoolean(index);
        var isBoolean = type == LuaType.Boolean && lua.CallProtocol == 3;
        if (type == LuaType.Number)
            writer.Integer(LuaNumbers.Truncate(lua.ToNumber(index)));
        else if (type == LuaType.String)
            writer.Bulk(ToSpan(lua.L, index));
        else if (type == LuaType.Table)
            WriteTable(lua, writer, index, depth);
        else if (isBoolean && writer.Protocol == 3)
            lua.Buffer.Write(isTrue ? "#t\r\n"u8 : "#f\r\n"u8);
        else if (isBoolean || isTrue)
            writer.Flag(isTrue);
        else
            writer.Null();
    }

    private static void WriteTable(LuaStack lua, RespWriter writer, int table, int depth)
    {
        if (depth > MaxDepth)
            throw new ScriptStoppedException(
                $"The result of the script has more than {MaxDepth} levels of tables. Return a flatter result."
            );
        lua.EnsureSlots();
        var top = lua.Top;
        if (TryPushField(lua, table, "err"u8, LuaType.String))
            WriteLine(lua, '-', ToSpan(lua.L, -1));
        else if (TryPushField(lua, table, "ok"u8, LuaType.String))
            WriteLine(lua, '+', ToSpan(lua.L, -1));
        else if (TryPushField(lua, table, "double"u8, LuaType.Number))
            WriteNumeral(
                lua,
                writer,
                ',',
                LuaNumbers.FormatExactly(lua, lua.ToNumber(-1), stackalloc byte[LuaNumbers.MaxTextBytes])
            );
        else if (TryPushField(lua, table, "big_number"u8, LuaType.String))
            WriteNumeral(lua, writer, '(', ToSpan(lua.L, -1));
        else if (
            TryPushField(lua, table, "verbatim_string"u8, LuaType.Table)
            && TryPushField(lua, top + 1, "format"u8, LuaType.String)
            && TryPushField(lua, top + 1, "string"u8, LuaType.String)
        )
            WriteVerbatim(lua, writer, ToSpan(lua.L, -2), ToSpan(lua.L, -1));
        else if (TryPushField(lua, table, "map"u8, LuaType.Table))
            WriteEntries(lua, writer, hasValues: true, depth + 1);
        else if (TryPushField(lua, table, "set"u8, LuaType.Table))
            WriteEntries(lua, writer, hasValues: false, depth + 1);
        else
            WriteItems(lua, writer, table, depth + 1);
        lua_settop(lua.L, top);
    }

    private static bool TryPushField(LuaStack lua, int table, ReadOnlySpan<byte> name, LuaType type)
    {
        PushString(lua.L, name);
        if (lua_rawget(lua.L, table) == type)
            return true;
        lua.Pop();
        return false;
    }

    private static void WriteLine(LuaStack lua, char kind, ReadOnlySpan<byte> text)
    {
        lua.ChargeValue(text.Length);
        lua.Buffer.Write((byte)kind);
        var line = lua.Buffer.Append(text.Length);
        text.Replace(line, (byte)'\r', (byte)' ');
        line.Replace((byte)'\n', (byte)' ');
        lua.Buffer.Write("\r\n"u8);
    }

    // Writes a double or a big number. RESP2 has no such types, so RESP2 clients receive a bulk string.
    private static void WriteNumeral(LuaStack lua, RespWriter writer, char kind, ReadOnlySpan<byte> text)
    {
        if (writer.Protocol == 2)
            lua.Buffer.Write(Encoding.ASCII.GetBytes($"${text.Length}\r"));
        WriteLine(lua, writer.Protocol == 2 ? '\n' : kind, text);
    }

    private static void WriteVerbatim(LuaStack lua, RespWriter writer, ReadOnlySpan<byte> format, ReadOnlySpan<byte> text)
    {
        lua.ChargeValue(text.Length);
        if (writer.Protocol == 2)
        {
            writer.Bulk(text);
            return;
        }
        var name = Encoding.Latin1.GetString(format[..Math.Min(3, format.Length)]);
        lua.Buffer.Write(Encoding.Latin1.GetBytes($"={text.Length + 4}\r\n{name, -3}:"));
        lua.Buffer.Write(text);
        lua.Buffer.Write("\r\n"u8);
    }

    private static void WriteEntries(LuaStack lua, RespWriter writer, bool hasValues, int depth)
    {
        var table = lua.Top;
        var count = TableEntries.Measure(lua, table).Count;
        if (hasValues)
            writer.Map(count);
        else
            writer.Set(count);
        for (lua.PushNil(); lua_next(lua.L, table) != 0; lua.Pop())
        {
            WriteValue(lua, writer, table + 1, depth);
            if (hasValues)
                WriteValue(lua, writer, table + 2, depth);
        }
    }

    // Writes a Lua table as a RESP array. As in Redis, the array ends at the first nil element.
    private static void WriteItems(LuaStack lua, RespWriter writer, int table, int depth)
    {
        var count = 0;
        for (; lua_rawgeti(lua.L, table, count + 1) != LuaType.Nil; count++)
        {
            lua.Budget.Charge(1);
            lua.Pop();
        }
        writer.Array(count);
        for (var i = 1; i <= count; i++)
        {
            lua.Pop();
            lua_rawgeti(lua.L, table, i);
            WriteValue(lua, writer, lua.Top, depth);
        }
    }
}
