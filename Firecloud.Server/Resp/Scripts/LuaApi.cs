// P/Invoke declarations for the Lua C API. Lua reports errors with longjmp, which must never cross a managed frame, so callers
// must prevent every error that the Lua manual lists for a function. LuaAllocator prevents out-of-memory errors. Functions marked
// with SuppressGCTransition neither allocate nor call managed code.
using System.Runtime.InteropServices;
using KeraLua;

[assembly: DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]

namespace Firecloud.Server.Resp.Scripts;

#pragma warning disable IDE1006, SYSLIB1054 // All signatures are blittable.
internal static unsafe class LuaApi
{
    public const string Library = "lua54";
    public const int Registry = -1_001_000;
    public const int FirstUpvalue = Registry - 1;

    [DllImport(Library)]
    public static extern nint lua_newstate(delegate* unmanaged<nint, nint, nint, nint, nint> allocate, nint data);

    [DllImport(Library)]
    public static extern void luaL_openlibs(nint state);

    [DllImport(Library)]
    public static extern LuaStatus luaL_loadbufferx(nint state, byte* text, nuint length, byte* name, byte* mode);

    [DllImport(Library)]
    public static extern LuaStatus lua_pcallk(nint state, int arguments, int results, int handler, nint context, nint next);

    [DllImport(Library)]
    public static extern nint lua_newthread(nint state);

    [DllImport(Library)]
    public static extern int lua_closethread(nint state, nint from);

    [DllImport(Library)]
    public static extern LuaStatus lua_resume(nint state, nint from, int arguments, int* results);

    [DllImport(Library)]
    public static extern int lua_yieldk(nint state, int results, nint context, nint next);

    [DllImport(Library)]
    public static extern int lua_gc(nint state, LuaGC command);

    [DllImport(Library)]
    public static extern int lua_checkstack(nint state, int slots);

    [DllImport(Library)]
    public static extern void lua_toclose(nint state, int index);

    [DllImport(Library)]
    public static extern void lua_concat(nint state, int count);

    [DllImport(Library)]
    public static extern void lua_createtable(nint state, int items, int fields);

    [DllImport(Library)]
    public static extern void lua_rawset(nint state, int index);

    [DllImport(Library)]
    public static extern void lua_rawseti(nint state, int index, long key);

    [DllImport(Library)]
    public static extern nint lua_pushlstring(nint state, byte* text, nuint length);

    [DllImport(Library)]
    public static extern void lua_pushcclosure(nint state, delegate* unmanaged<nint, int> function, int upvalues);

    [DllImport(Library)]
    public static extern nint lua_setupvalue(nint state, int index, int number);

    [DllImport(Library)]
    public static extern nuint lua_stringtonumber(nint state, byte* text);

    [DllImport(Library)]
    public static extern int lua_next(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_sethook(nint state, nint hook, LuaHookMask mask, int count);

    [DllImport(Library), SuppressGCTransition]
    public static extern nint lua_gethook(nint state);

    [DllImport(Library), SuppressGCTransition]
    public static extern int lua_isyieldable(nint state);

    [DllImport(Library), SuppressGCTransition]
    public static extern int lua_gettop(nint state);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_settop(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_copy(nint state, int from, int to);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_rotate(nint state, int index, int count);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_xmove(nint from, nint to, int count);

    [DllImport(Library), SuppressGCTransition]
    public static extern LuaType lua_type(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern int lua_toboolean(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern double lua_tonumberx(nint state, int index, int* isNumber);

    [DllImport(Library), SuppressGCTransition]
    public static extern byte* lua_tolstring(nint state, int stringIndex, nuint* length);

    [DllImport(Library), SuppressGCTransition]
    public static extern long lua_rawlen(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern LuaType lua_rawget(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern LuaType lua_rawgeti(nint state, int index, long key);

    [DllImport(Library), SuppressGCTransition]
    public static extern int lua_getmetatable(nint state, int index);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_pushnil(nint state);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_pushboolean(nint state, int value);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_pushinteger(nint state, long value);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_pushnumber(nint state, double value);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_pushlightuserdata(nint state, nint pointer);

    [DllImport(Library), SuppressGCTransition]
    public static extern void lua_pushvalue(nint state, int index);

    /// <summary>Pushes a string without checking the memory limit.</summary>
    public static void PushString(nint state, ReadOnlySpan<byte> text)
    {
        fixed (byte* bytes = text)
            lua_pushlstring(state, bytes, (nuint)text.Length);
    }

    /// <summary>Returns the bytes of a Lua string. The span is valid only while Lua holds a reference to the string.</summary>
    public static ReadOnlySpan<byte> ToSpan(nint state, int stringIndex)
    {
        nuint length;
        var bytes = lua_tolstring(state, stringIndex, &length);
        return new ReadOnlySpan<byte>(bytes, (int)length);
    }

    /// <summary>
    /// Compiles Lua source code, and pushes the compiled function or the syntax error. Precompiled bytecode is rejected, because
    /// Lua does not verify it.
    /// </summary>
    public static bool TryLoad(nint state, ReadOnlySpan<byte> source, ReadOnlySpan<byte> nameLiteral)
    {
        fixed (
            byte* text = source,
                name = nameLiteral,
                mode = "t"u8
        )
            return luaL_loadbufferx(state, text, (nuint)source.Length, name, mode) == LuaStatus.OK;
    }
}

/// <summary>The indexes of the values that sandbox.lua stores in the Lua registry.</summary>
internal enum LuaRegistry
{
    /// <summary>A table whose __close metamethod raises the table's first element as a Lua error.</summary>
    Failure = 4,
    ReadOnlyTables = 5,
    NativeFormat = 6,
    Runner = 7,
    CompiledScripts = 8,

    /// <summary>A table whose __close metamethod completes the <see cref="TableShift"/> of its first element.</summary>
    UnfinishedShift = 9,
    CollectGarbage = 10,
}
