namespace Firecloud.TestSupport.Clients;

/// <summary>Lua scripts that cost much more memory or time than their requested bytes or their instructions suggest.</summary>
internal static class AbusiveScripts
{
    /// <summary>Shrinks large arrays. With malloc, each freed rest is slightly too small for the next array.</summary>
    public const string ShrinkTables = """
        local function fill(...)
          local kept = {}
          for round = 1, 10 do
            local first = #kept + 1
            for i = first, first + 199 do kept[i] = {...} end
            for i = first, #kept do kept[i].x = 1 end
          end
          return #kept
        end
        local values = {}
        for i = 1, 33 do values[i] = i end
        return fill(unpack(values, 1, 7999))
        """;

    /// <summary>Keeps a short string after each long one. The long strings of the next round do not fit in the gaps.</summary>
    public const string KeepScatteredStrings = """
        local kept = {}
        for size = 8000, 32000, 1000 do
          local long = {}
          for i = 1, ARGV[1] or 1000 do
            long[i] = ('x'):rep(size)
            kept[#kept + 1] = ('y'):rep(size / 8)
          end
        end
        return #kept
        """;

    /// <summary>Takes most of its memory in its first instruction, and then keeps it for several time slices.</summary>
    public const string HoldLargeString = "local s = ('x'):rep(16e6) for i = 1, 1e5 do end return #s";

    /// <summary>Makes one call of table.insert look up many absent keys in a table whose keys have the same hash.</summary>
    public const string ShiftAmongCollidingKeys = """
        local t = {}
        for i = 1, 16384 do t[1 + i * 2^-50] = true end
        while true do table.insert(t, -190000, nil) end
        """;
}
