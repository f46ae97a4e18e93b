using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Aborts a Lua library function that has exceeded its time slice, so that it can be restarted as a <see cref="LongCall"/>.
/// </summary>
#pragma warning disable CA1032, CA1064 // The exception never leaves the interpreter.
internal sealed class TimeSliceEndedException : Exception;
#pragma warning restore CA1032, CA1064

/// <summary>
/// Enforces a script's instruction limit and time slices. Both Lua instructions and the work of library functions are counted.
/// </summary>
/// <param name="maxInstructions">The maximum number of instructions for one run of a script.</param>
internal sealed class LuaBudget(long maxInstructions)
{
    /// <summary>The time after which a script is suspended, in <see cref="Stopwatch"/> ticks.</summary>
    public static readonly long SliceTicks = Stopwatch.Frequency / 1000;

    // The maximum number of Lua instructions between calls to the debug hook. The interval shrinks after large allocations,
    // because an instruction can take time proportional to the size of its operands.
    private const int MaxHookInterval = 256;
    private const int BytesPerHookInterval = 4 << 20;

    // A lookup among long colliding keys can compare all strings of the Lua state, which is much faster than copying an operand.
    private const int ComparedBytesPerOperandByte = 128;

    private nint _thread;
    private nint _hook;
    private nint _stopHook;
    private int _hookInterval = MaxHookInterval;
    private int _activeInterval;
    private long _nextCheck;
    private long _sliceEnd = long.MaxValue;

    public long Instructions { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the running library function may be aborted and restarted if it takes too long.
    /// </summary>
    public bool MayRestart { get; set; }

    /// <summary>
    /// Gets or sets the time-sliced call that runs the current library function, or null if the function runs inline.
    /// </summary>
    public LongCall? LongCall { get; set; }

    /// <summary>Gets or sets a value indicating whether the script must stop unless a garbage collection frees memory.</summary>
    public bool LacksMemory { get; set; }

    /// <summary>Gets a value indicating whether a check of the clock has found that the time slice has ended.</summary>
    public bool IsSliceOver { get; private set; }

    /// <summary>Gets a value indicating whether the debug hook has suspended the script.</summary>
    public bool IsPaused { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the script was stopped in code that cannot yield, so that the Lua state cannot be reused.
    /// </summary>
    public bool IsBroken { get; private set; }

    /// <summary>Gets the reason why the script must stop, or null.</summary>
    public Exception? Failure { get; private set; }

    /// <summary>
    /// Attaches the budget to a Lua thread. The thread's existing debug hook, which raises a Lua error, is saved and later used
    /// to stop scripts that cannot yield.
    /// </summary>
    public void Attach(nint thread, nint hook)
    {
        _thread = thread;
        _stopHook = lua_gethook(thread);
        _hook = hook;
    }

    public void Start()
    {
        Instructions = 0;
        Failure = null;
        _nextCheck = MaxHookInterval;
        _hookInterval = MaxHookInterval;
    }

    public void Resume(long sliceStartedAt)
    {
        _sliceEnd = sliceStartedAt + SliceTicks;
        IsPaused = false;
        IsSliceOver = false;
        SetHook(_hookInterval);
    }

    /// <summary>Charges the work of a library function to the script. One instruction represents a few nanoseconds.</summary>
    public void Charge(long instructions)
    {
        Instructions += instructions;
        if (Instructions >= _nextCheck)
            Check();
    }

    /// <summary>Checks the instruction limit and the time slice while a library function is running.</summary>
    public void Check()
    {
        _nextCheck = Instructions + (4 * _hookInterval);
        if (Instructions > maxInstructions)
            Failure ??= CreateInstructionError();
        ThrowIfStopped();
        var overdueTicks = Stopwatch.GetTimestamp() - _sliceEnd;
        if (overdueTicks <= 0)
            return;
        IsSliceOver = true;
        Interrupt();
        if (LongCall is not null)
            LongCall.Pause();
        else if (MayRestart && overdueTicks > SliceTicks)
            throw new TimeSliceEndedException();
    }

    /// <summary>Makes Lua call the debug hook before it executes the next instruction.</summary>
    public void Interrupt() => SetHook(1);

    /// <summary>Makes the next instruction or charge check the limits if the time slice has ended.</summary>
    public void InterruptIfDue()
    {
        if (Stopwatch.GetTimestamp() <= _sliceEnd)
            return;
        _nextCheck = 0;
        Interrupt();
    }

    public void Stop(Exception failure)
    {
        Failure ??= failure;
        _nextCheck = 0;
        Interrupt();
    }

    public void ThrowIfStopped()
    {
        if (Failure is not null)
            ExceptionDispatchInfo.Throw(Failure);
    }

    public void OnStateResized(long bytes) => OnAllocated(bytes / ComparedBytesPerOperandByte);

    public void OnAllocated(long bytes)
    {
        if (bytes * _hookInterval <= 2 * BytesPerHookInterval)
            return;
        _hookInterval = (int)Math.Max(1, BytesPerHookInterval / bytes);
        SetHook(Math.Min(_activeInterval, _hookInterval));
    }

    // Yielding from managed code is safe here, because inside a hook, lua_yieldk returns normally instead of calling longjmp.
    [MethodImpl(MethodImplOptions.NoInlining)]
    public void OnHook()
    {
        Instructions += _activeInterval;
        if (Instructions > maxInstructions)
            Failure ??= CreateInstructionError();
        var mustStop = Failure is not null || LacksMemory;
        if (!mustStop && Stopwatch.GetTimestamp() < _sliceEnd)
            return;
        if (lua_isyieldable(_thread) != 0)
        {
            IsPaused = true;
            _ = lua_yieldk(_thread, 0, 0, 0);
        }
        else if (mustStop)
        {
            IsBroken = true;
            lua_sethook(_thread, _stopHook, LuaHookMask.Count, 1);
        }
    }

    private ScriptStoppedException CreateInstructionError() =>
        new(
            $"The script executed more than {maxInstructions} instructions (firecloud.resp.scripts.max-instructions). Do less work in each script."
        );

    private void SetHook(int instructions)
    {
        if (IsBroken || instructions == _activeInterval)
            return;
        _activeInterval = instructions;
        lua_sethook(_thread, _hook, LuaHookMask.Count, instructions);
    }
}
