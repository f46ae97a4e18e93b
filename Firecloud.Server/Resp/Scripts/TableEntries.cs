using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Counts, collects and sorts the entries of a Lua table for the JSON and MessagePack encoders.</summary>
internal static class TableEntries
{
    /// <summary>
    /// Returns a Lua table's entry count and array length. The length is the largest key, or -1 if any key is not a positive
    /// integer.
    /// </summary>
    public static (int Count, double Length) Measure(LuaStack lua, int table)
    {
        var count = 0;
        var length = 0.0;
        for (lua.PushNil(); lua_next(lua.L, table) != 0; lua.Pop())
        {
            lua.Budget.Charge(1);
            count++;
            var key = length >= 0 && lua.GetType(-2) == LuaType.Number ? lua.ToNumber(-2) : 0;
            length = key >= 1 && double.IsInteger(key) ? Math.Max(length, key) : -1;
        }
        return (count, length);
    }

    /// <summary>
    /// Adds an entry to <see cref="LuaStack.Entries"/>, and checks the script's memory limit before the list grows.
    /// </summary>
    public static void AddEntry(LuaStack lua, MapEntry entry)
    {
        if (lua.Entries.Count == lua.Entries.Capacity)
        {
            // The list doubles its capacity.
            var growthBytes = (long)lua.Entries.Capacity * Unsafe.SizeOf<MapEntry>();
            lua.CheckLimit(2 * growthBytes, bufferedBytes: lua.Buffer.Length);
            lua.Memory.AddManagedBytes(growthBytes);
        }
        lua.Entries.Add(entry);
    }

    /// <summary>Sorts the encoded entries of the innermost map, and removes them from <see cref="LuaStack.Entries"/>.</summary>
    public static void SortEntries(LuaStack lua, int first)
    {
        var entries = CollectionsMarshal.AsSpan(lua.Entries)[first..];
        if (entries.Length > 1)
        {
            lua.ChargeValue(lua.Buffer.Length - entries[0].Start);
            lua.CheckLimit(lua.Buffer.Length, bufferedBytes: lua.Buffer.Length);
            lua.Buffer.Sort(entries);
        }
        CollectionsMarshal.SetCount(lua.Entries, first);
    }
}
