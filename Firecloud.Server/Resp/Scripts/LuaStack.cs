using System.Diagnostics.CodeAnalysis;
using System.Numerics;
using System.Text;
using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>A Lua library function that is implemented in C#.</summary>
/// <param name="Library">The table that contains the function. The table "host" is hidden from scripts.</param>
/// <param name="Name">The name within that table.</param>
/// <param name="Body">Reads the arguments from the stack, pushes the results and returns their number.</param>
/// <param name="IsRestartable">
/// True if the function has no side effects, so that a slow call can be abandoned and repeated as a <see cref="LongCall"/>.
/// Other functions cannot be interrupted, so they must run in linear time.
/// </param>
internal sealed record LuaFunction(string Library, string Name, Func<LuaStack, int> Body, bool IsRestartable = false);

/// <summary>
/// An error that a library function raises and that the Lua script can catch. The message is encoded as Latin-1.
/// </summary>
#pragma warning disable CA1032, CA1064 // The exception never leaves the interpreter.
internal sealed class LuaErrorException(string message) : Exception(message);
#pragma warning restore CA1032, CA1064

/// <summary>
/// Gives library functions access to their arguments and results on the Lua stack, using Lua 5.1's conversion rules. The methods
/// enforce the script's limits, and throw .NET exceptions instead of raising Lua errors.
/// </summary>
[SuppressMessage("Design", "CA1001", Justification = "The view owns no memory.")]
internal sealed unsafe class LuaStack(nint main, nint thread, LuaAllocator memory, LuaBudget budget)
{
    /// <summary>Lua 5.1's limit on the number of values on the stack of a C function.</summary>
    public const int MaxValues = 8000;

    public const int InstructionsPerValue = 4;
    private const int BytesPerInstruction = 32;
    private const int ValueBytes = 16;

    /// <summary>Gets the lua_State of the script.</summary>
    public nint L => thread;

    public LuaBudget Budget => budget;

    public LuaAllocator Memory => memory;

    public ScriptBuffer Buffer { get; } = new(memory, budget);

    /// <summary>Gets the view through which a library function reads a Lua string as memory.</summary>
    public NativeMemoryView Input { get; } = new();

    public TableShift Shift { get; } = new();

    /// <summary>Gets the entries of the maps that are being encoded. A nested map's entries follow those of its parent.</summary>
    public List<MapEntry> Entries { get; } = [];

    public string FunctionName { get; set; } = "";

    /// <summary>Gets or sets the number of arguments that were passed to the current library function.</summary>
    public int Count { get; set; }

    /// <summary>Gets or sets the RESP version that the script has selected with redis.setresp.</summary>
    public int CallProtocol { get; set; }

    /// <summary>Gets or sets the RESP version of the script's own response.</summary>
    public int ClientProtocol { get; set; }

    public Random Random { get; set; } = Random.Shared;

    public int Top => lua_gettop(thread);

    public static string GetTypeName(LuaType type) =>
        type switch
        {
            LuaType.None => "no value",
            LuaType.Nil => "nil",
            LuaType.Boolean => "boolean",
            LuaType.Number => "number",
            LuaType.String => "string",
            LuaType.Table => "table",
            LuaType.Function => "function",
            _ => "userdata",
        };

    /// <summary>Returns the type of the value at a stack index.</summary>
    public LuaType GetType(int index) => lua_type(thread, index);

    /// <summary>
    /// Returns the type of an argument, or None if the argument was not passed, even if a result now occupies that stack index.
    /// </summary>
    public LuaType GetArgumentType(int position) => position > Count ? LuaType.None : GetType(position);

    public double ToNumber(int index) => lua_tonumberx(thread, index, null);

    public bool ToBoolean(int index) => lua_toboolean(thread, index) != 0;

    public void Pop(int count = 1) => lua_settop(thread, -count - 1);

    /// <summary>Charges the script's instruction budget for processing one value of the given size.</summary>
    public void ChargeValue(long bytes = 0) => budget.Charge(InstructionsPerValue + (bytes / BytesPerInstruction));

    /// <summary>Charges the script's instruction budget for a value's bytes, without the fixed cost per value.</summary>
    public void ChargeBytes(long bytes) => budget.Charge(bytes / BytesPerInstruction);

    public LuaErrorException BadArgument(int position, string reason) =>
        new($"bad argument #{position} to '{FunctionName}' ({reason})");

    /// <summary>Returns a string argument. A numeric argument is converted to a string in place.</summary>
    public ReadOnlySpan<byte> GetString(int position) =>
        GetArgumentType(position) is LuaType.String or LuaType.Number ? ToText(position) : throw WrongType(position, "string");

    /// <summary>Returns the string at a stack index. A number is converted to a string in place.</summary>
    public ReadOnlySpan<byte> ToText(int index)
    {
        if (GetType(index) == LuaType.Number)
            ReplaceWithText(index > 0 ? index : Top + 1 + index);
        return ToSpan(thread, index);
    }

    public bool TryGetNumber(int position, out double number)
    {
        var type = GetArgumentType(position);
        number = type == LuaType.Number ? ToNumber(position) : 0;
        return type == LuaType.Number
            || (type == LuaType.String && LuaNumbers.TryParse(this, ToSpan(thread, position), out number));
    }

    public double GetNumber(int position) =>
        TryGetNumber(position, out var number) ? number : throw WrongType(position, "number");

    public long GetInteger(int position) => LuaNumbers.Truncate(GetNumber(position));

    public long GetInteger(int position, long defaultValue) =>
        GetArgumentType(position) <= LuaType.Nil ? defaultValue : GetInteger(position);

    /// <summary>Checks that the first argument is a table, and returns its length.</summary>
    public long GetTableLength() => GetArgumentType(1) == LuaType.Table ? lua_rawlen(thread, 1) : throw WrongType(1, "table");

    public int Push(double number)
    {
        lua_pushnumber(thread, number);
        return 1;
    }

    public int PushNil()
    {
        lua_pushnil(thread);
        return 1;
    }

    public int Push(ReadOnlySpan<byte> text)
    {
        Reserve(text.Length);
        PushString(thread, text);
        return 1;
    }

    /// <summary>
    /// Pushes the contents of <see cref="Buffer"/> as a Lua string. Both the buffer and the copy count toward the memory limit.
    /// </summary>
    public int PushBuffer()
    {
        CheckLimit(Buffer.Length, bufferedBytes: Buffer.Length);
        memory.ChargeInAdvance(Buffer.Length);
        PushString(thread, Buffer.Span);
        return 1;
    }

    /// <summary>Pushes a new table, and reserves stack space for pushing a key and a value.</summary>
    public void PushTable(int items = 0, int fields = 0)
    {
        items = Math.Min(items, LuaAllocator.MaxHashEntries);
        Reserve(items * ValueBytes);
        EnsureSlots();
        lua_createtable(thread, items, Math.Min(fields, byte.MaxValue));
    }

    /// <summary>Pops a value, and stores it at the given integer key in the table at the given stack index.</summary>
    public void SetItem(int table, long index)
    {
        ReserveEntry(index - 1);
        lua_rawseti(thread, table, index);
    }

    /// <summary>Checks the memory limit before an integer key is added to a table with the given number of entries.</summary>
    public void ReserveEntry(long count)
    {
        // Check only at powers of two, because Lua doubles the size of a table's array part when it is full.
        if (count > byte.MaxValue && BitOperations.IsPow2(count))
            CheckLimit(Math.Min(count * ValueBytes, memory.StateBytes));
    }

    /// <summary>Pops a key and a value, and stores them in the table that is directly below them on the Lua stack.</summary>
    public void SetField()
    {
        var keyType = GetType(-2);
        if (keyType == LuaType.Nil || (keyType == LuaType.Number && double.IsNaN(ToNumber(-2))))
            throw new LuaErrorException(keyType == LuaType.Nil ? "table index is nil" : "table index is NaN");
        lua_rawset(thread, -3);
    }

    /// <summary>Ensures that the Lua stack has space for the given number of values, plus a few spare slots.</summary>
    public void EnsureSlots(int count = 0)
    {
        memory.MayRefuse = true; // Safe, because lua_checkstack returns 0 instead of raising an error.
        var hasGrown = lua_checkstack(thread, count + 8) != 0;
        memory.MayRefuse = false;
        if (!hasGrown)
            throw LuaInterpreter.CreateMemoryError(memory.MaxBytes);
    }

    /// <summary>Checks the memory limit and charges the client before the Lua state grows by the given number of bytes.</summary>
    public void Reserve(long bytes)
    {
        CheckLimit(bytes);
        memory.ChargeInAdvance(bytes);
    }

    /// <summary>Stops the script if allocating the given number of bytes would exceed its memory limit.</summary>
    public void CheckLimit(long bytes, long bufferedBytes = 0)
    {
        if (memory.CanStore(bytes, bufferedBytes))
            return;
        _ = lua_gc(main, LuaGC.Collect);
        if (!memory.CanStore(bytes, bufferedBytes))
            throw LuaInterpreter.CreateMemoryError(memory.MaxBytes);
        budget.Check();
    }

    /// <summary>Formats a number with the C library, whose rounding differs from that of .NET.</summary>
    /// <param name="specification">A conversion specification that Lua 5.4 accepts.</param>
    /// <param name="number">The number for a floating-point conversion.</param>
    /// <param name="integer">The number for an integer conversion.</param>
    /// <returns>The text, which is valid until the next call.</returns>
    public ReadOnlySpan<byte> FormatNatively(ReadOnlySpan<byte> specification, double number, long? integer = null)
    {
        budget.Charge(16 * InstructionsPerValue);
        lua_settop(main, 1); // Clear the main stack, except for the reference to the script's Lua thread.
        lua_rawgeti(main, Registry, (long)LuaRegistry.NativeFormat);
        PushString(main, specification);
        if (integer is not null)
            lua_pushinteger(main, integer.Value);
        else
            lua_pushnumber(main, number);
        return lua_pcallk(main, 2, 1, 0, 0, 0) == LuaStatus.OK
            ? ToSpan(main, -1)
            : throw new LuaErrorException(Encoding.Latin1.GetString(ToSpan(main, -1)));
    }

    private void ReplaceWithText(int index)
    {
        Push(LuaNumbers.Format(this, ToNumber(index), stackalloc byte[LuaNumbers.MaxTextBytes]));
        lua_copy(thread, -1, index);
        Pop();
    }

    private LuaErrorException WrongType(int position, string expected) =>
        BadArgument(position, $"{expected} expected, got {GetTypeName(GetArgumentType(position))}");
}
