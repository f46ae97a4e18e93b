using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Moves the elements of a table for table.insert and table.remove, and then stores a value in the vacated position. A shift
/// cannot be restarted, so it stops at the end of a time slice and continues later.
/// </summary>
internal sealed class TableShift
{
    private const int MovesPerInstruction = 4;

    // A sparse table can report a huge length. This charge limits the number of holes, whose positions take memory.
    private const int InstructionsPerHole = 256;

    private Queue<long>? _holes;
    private long _from;
    private long _vacated;
    private int _step;

    /// <summary>Moves a range of elements by one position, against the direction of the step.</summary>
    /// <param name="lua">The stack, which has the table at the bottom and the value for the last position on top.</param>
    /// <param name="first">The position of the first element to move.</param>
    /// <param name="last">The position of the last element, or the position before the first if nothing must move.</param>
    /// <param name="step">1 or -1.</param>
    public void Run(LuaStack lua, long first, long last, int step)
    {
        _from = first;
        _vacated = last;
        _step = step;
        _holes = null;
        if (TryComplete(lua))
            return;
        // Lua closes this value when the library function returns, and its metamethod can be suspended.
        lua_rawgeti(lua.L, Registry, (long)LuaRegistry.UnfinishedShift);
        lua_rotate(lua.L, -2, 1);
        lua_rawseti(lua.L, -2, 2);
        lua_pushvalue(lua.L, 1);
        lua_rawseti(lua.L, -2, 1);
        lua_toclose(lua.L, -1);
    }

    /// <summary>Continues the shift with the same stack layout. Returns false if the time slice ends first.</summary>
    public bool TryComplete(LuaStack lua)
    {
        while (_from - _step != _vacated)
        {
            MoveNext(lua);
            if (lua.Budget.IsSliceOver)
                return false;
        }
        // Write the nil elements last. If removals and insertions alternated, Lua could rehash the table on every insertion.
        while (_holes is not null && _holes.TryDequeue(out var index))
        {
            lua.PushNil();
            lua_rawseti(lua.L, 1, index);
            lua.Budget.Charge(1);
            if (lua.Budget.IsSliceOver)
                return false;
        }
        _holes = null;
        lua_rawseti(lua.L, 1, _vacated);
        return true;
    }

    /// <summary>Releases the memory of an unfinished shift.</summary>
    public void Clear() => _holes = null;

    private void MoveNext(LuaStack lua)
    {
        if (lua_rawgeti(lua.L, 1, _from) == LuaType.Nil)
        {
            lua.Pop();
            (_holes ??= new()).Enqueue(_from - _step);
            lua.Budget.Charge(InstructionsPerHole);
        }
        else
        {
            lua.SetItem(1, _from - _step);
            if (_from % MovesPerInstruction == 0)
                lua.Budget.Charge(1);
        }
        _from += _step;
    }
}
