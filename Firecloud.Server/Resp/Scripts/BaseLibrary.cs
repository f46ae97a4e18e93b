using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Implements the functions of Lua 5.1's base and table libraries that do not call back into Lua code.</summary>
internal static class BaseLibrary
{
    public static readonly LuaFunction[] Functions =
    [
        new("_G", "tonumber", ToNumber),
        new("_G", "select", Select),
        new("_G", "unpack", Unpack, IsRestartable: true),
        new("table", "getn", lua => lua.Push(lua.GetTableLength())),
        new("table", "insert", Insert),
        new("table", "remove", Remove),
        new("table", "concat", Concatenate, IsRestartable: true),
        new("host", "next_item", NextItem),
        new("host", "join", Join),
        new("host", "shift", lua => lua.Shift.TryComplete(lua) ? lua.Push(1) : 0),
    ];

    private static int ToNumber(LuaStack lua)
    {
        var radix = lua.GetInteger(2, 10);
        if (radix == 10)
            return lua.Count == 0 ? throw lua.BadArgument(1, "value expected")
                : lua.TryGetNumber(1, out var number) ? lua.Push(number)
                : lua.PushNil();
        var text = lua.GetString(1);
        if (radix is < 2 or > 36)
            throw lua.BadArgument(2, "base out of range");
        lua.ChargeValue(text.Length);
        return LuaNumbers.TryParse(text, (int)radix, out var integer) ? lua.Push(integer) : lua.PushNil();
    }

    private static int Select(LuaStack lua)
    {
        if (lua.GetArgumentType(1) == LuaType.String && lua.GetString(1) is [(byte)'#', ..])
            return lua.Push(lua.Count - 1);
        var index = lua.GetInteger(1);
        index = index < 0 ? lua.Count + index : Math.Min(index, lua.Count);
        return index >= 1 ? lua.Count - (int)index : throw lua.BadArgument(1, "index out of range");
    }

    private static int Unpack(LuaStack lua)
    {
        var length = lua.GetTableLength();
        var first = lua.GetInteger(2, 1);
        var last = lua.GetInteger(3, length);
        if (first > last)
            return 0;
        if ((ulong)(last - first) >= LuaStack.MaxValues)
            throw new LuaErrorException("too many results to unpack");
        var count = (int)(last - first) + 1;
        lua.EnsureSlots(count);
        for (var i = 0; i < count; i++)
        {
            lua.Budget.Charge(1);
            lua_rawgeti(lua.L, 1, first + i);
        }
        return count;
    }

    private static int Insert(LuaStack lua)
    {
        var free = GetWritableLength(lua) + 1;
        if (lua.Count is not (2 or 3))
            throw new LuaErrorException("wrong number of arguments to 'insert'");
        var position = lua.Count == 2 ? free : lua.GetInteger(2);
        if (position < free)
            lua.Shift.Run(lua, first: free - 1, last: position, step: -1);
        else
            lua.SetItem(1, position);
        return 0;
    }

    private static int Remove(LuaStack lua)
    {
        var last = GetWritableLength(lua);
        var position = lua.GetInteger(2, last);
        if (position < 1 || position > last)
            return 0;
        lua_rawgeti(lua.L, 1, position);
        var removed = lua.Top;
        lua.PushNil();
        lua.Shift.Run(lua, first: position + 1, last, step: 1);
        lua_pushvalue(lua.L, removed);
        return 1;
    }

    private static long GetWritableLength(LuaStack lua)
    {
        var length = lua.GetTableLength();
        if (lua_getmetatable(lua.L, 1) == 0)
            return length;
        lua_rawgeti(lua.L, Registry, (long)LuaRegistry.ReadOnlyTables);
        lua_pushvalue(lua.L, 1);
        if (lua_rawget(lua.L, -2) != LuaType.Nil)
            throw new LuaErrorException("Attempt to modify a readonly table");
        lua.Pop(3);
        return length;
    }

    private static int Concatenate(LuaStack lua)
    {
        var separator = lua.GetArgumentType(2) <= LuaType.Nil ? [] : lua.GetString(2);
        var length = lua.GetTableLength();
        var first = lua.GetInteger(3, 1);
        var last = lua.GetInteger(4, length);
        for (var i = first; i <= last; i++)
        {
            if (lua_rawgeti(lua.L, 1, i) is not (LuaType.String or LuaType.Number) and var type)
                throw new LuaErrorException($"invalid value ({LuaStack.GetTypeName(type)}) at index {i} in table for 'concat'");
            var text = lua.ToText(-1);
            lua.ChargeValue(text.Length + separator.Length);
            if (i != first)
                lua.Buffer.Write(separator);
            lua.Buffer.Write(text);
            lua.Pop();
        }
        return lua.PushBuffer();
    }

    // Implements the iterator function that ipairs returns.
    private static int NextItem(LuaStack lua)
    {
        if (lua.GetArgumentType(1) != LuaType.Table)
            lua.GetTableLength();
        var index = lua.GetInteger(2) + 1;
        lua.Push(index);
        return lua_rawgeti(lua.L, 1, index) == LuaType.Nil ? 0 : 2;
    }

    // Concatenates two strings or numbers. Returns no Lua value if either operand has another type.
    private static int Join(LuaStack lua)
    {
        if (lua.GetType(1) is not (LuaType.String or LuaType.Number) || lua.GetType(2) is not (LuaType.String or LuaType.Number))
            return 0;
        lua.Reserve((long)lua.ToText(1).Length + lua.ToText(2).Length);
        lua_concat(lua.L, 2);
        lua.Count = 1;
        return 1;
    }
}
