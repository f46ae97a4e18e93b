// Lua reports errors with longjmp, which must never cross a managed frame. Library functions therefore throw .NET exceptions,
// which Invoke catches. Invoke then leaves a to-be-closed value on the Lua stack, and that value's __close metamethod raises the
// Lua error after the managed frames have returned. See docs/internals/lua.md.
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Common.Primitives;
using Firecloud.Server.Resp.Wire;
using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>The reason why the interpreter has returned control to its caller.</summary>
internal enum LuaStep
{
    /// <summary>The script has used up its time slice.</summary>
    Paused,

    /// <summary>The script has called redis.call or redis.pcall, and awaits the response.</summary>
    Call,

    /// <summary>The script has ended, and the buffer holds its response.</summary>
    Done,
}

/// <summary>A sandboxed Lua state, which runs one script at a time in short steps. It is not thread-safe.</summary>
internal sealed unsafe class LuaInterpreter : IDisposable
{
    /// <summary>The maximum size of an interpreter between two scripts.</summary>
    public const int MaxIdleBytes = 2 << 20;

    // A new interpreter takes less time than the garbage collection of a larger Lua state.
    private const int MaxCollectedBytes = 8 << 20;

    // Lua starts a garbage collection when its state has doubled. The garbage leaves gaps that large blocks cannot use, so a
    // state that has reached a quarter of its limit starts one at this percentage of its live data instead.
    private const int EagerCollectionPercent = 120;

    // A sentinel value. A library function that exceeds its time slice returns this value, followed by its arguments, to request
    // a restart on a separate thread.
    private const int RestartMarker = 1;

    private static readonly LuaFunction[] Functions =
    [
        .. BaseLibrary.Functions,
        .. StringLibrary.Functions,
        .. PatternLibrary.Functions,
        .. MathLibrary.Functions,
        .. JsonLibrary.Functions,
        .. MessagePackLibrary.Functions,
        .. StructLibrary.Functions,
        .. RedisLibrary.Functions,
    ];

    private static readonly LuaFunction ProtectedResponse = new("host", "pcall", RedisLibrary.PushResponse, IsRestartable: true);
    private static readonly LuaFunction Response = ProtectedResponse with { Name = "call" };

    private readonly LuaBudget _budget;
    private readonly LuaAllocator _memory;
    private readonly LuaStack _stack;
    private readonly nint _main;
    private readonly nint _thread;
    private GCHandle<LuaInterpreter> _self;
    private LuaFunction? _pending; // The library function that must complete before the script resumes.
    private LuaFunction? _abandoned; // The library function that exceeded its time slice and awaits a restart.
    private int _pushedValues;
    private bool _collectsEagerly;
    private long _commandBytes; // The size of the arguments of the command whose response the script awaits.

    public LuaInterpreter(ScriptSettings settings)
    {
        _budget = new LuaBudget(settings.MaxInstructions);
        _memory = new LuaAllocator(settings.MaxMemoryBytes, settings.MaxTotalBytes, _budget);
        _self = new GCHandle<LuaInterpreter>(this);
        _main = lua_newstate(&Reallocate, GCHandle<LuaInterpreter>.ToIntPtr(_self));
        *GetExtraSpace(_main) = GCHandle<LuaInterpreter>.ToIntPtr(_self); // New Lua threads inherit this handle.
        luaL_openlibs(_main);
        _thread = lua_newthread(_main);
        _stack = new LuaStack(_main, _thread, _memory, _budget);
        LoadSandbox();
        _budget.Attach(_thread, (nint)(delegate* unmanaged<nint, nint, void>)&OnHook);
    }

    /// <summary>Gets the memory that the Lua state, the buffers and the arguments of the current command take.</summary>
    public long MemoryBytes => _memory.Bytes;

    /// <summary>Gets the number of instructions that have been charged to the current run.</summary>
    public long Instructions => _budget.Instructions;

    /// <inheritdoc cref="LuaAllocator.HasLargeObjects"/>
    public bool HasLargeObjects => _memory.HasLargeObjects;

    /// <summary>
    /// Gets the buffer that holds the response to the script's current Redis command, or the script's final response.
    /// </summary>
    public ScriptBuffer Buffer => _stack.Buffer;

    /// <summary>Gets the RESP version in which the script expects the response to its current call.</summary>
    public int CallProtocol => _stack.CallProtocol;

    /// <summary>Creates the exception for a script that has exceeded its memory limit.</summary>
    public static ScriptStoppedException CreateMemoryError(long maxBytes) =>
        new(
            $"The script needs more than {maxBytes} bytes of memory (firecloud.resp.scripts.max-memory). Process less data in each script, or raise that setting and firecloud.resp.memory."
        );

    /// <summary>Returns the error message if a script has a syntax error, and otherwise null.</summary>
    public string? Compile(Script script) => TryPushCompiled(script) ? null : Encoding.UTF8.GetString(ToSpan(_main, -1));

    /// <summary>Prepares a run of a script that has no syntax error.</summary>
    /// <param name="script">The script.</param>
    /// <param name="keys">The contents of KEYS.</param>
    /// <param name="arguments">The contents of ARGV.</param>
    /// <param name="protocol">The RESP version of the script's response.</param>
    /// <param name="meter">The meter that is charged whenever the interpreter grows, or null.</param>
    /// <exception cref="ScriptStoppedException">The arguments exceed the memory limit.</exception>
    public void Start(
        Script script,
        ReadOnlySpan<byte[]> keys,
        ReadOnlySpan<byte[]> arguments,
        int protocol,
        IScriptMeter? meter = null
    )
    {
        _memory.Meter = meter;
        _budget.Start();
        _memory.Start();
        _stack.CallProtocol = 2;
        _stack.ClientProtocol = protocol;
        _stack.Random = Random.Shared;
        lua_rawgeti(_thread, Registry, (long)LuaRegistry.Runner);
        Invariant.That(TryPushCompiled(script));
        lua_xmove(_main, _thread, 2);
        PushList(keys);
        PushList(arguments);
        _pushedValues = 4;
    }

    /// <summary>Runs the script until it finishes, calls a Redis command or reaches the end of its time slice.</summary>
    /// <param name="sliceStartedAt">The Stopwatch timestamp at which the 1 ms time slice started.</param>
    /// <exception cref="ScriptStoppedException">The script exceeded a limit or used an unsupported feature.</exception>
    public LuaStep Resume(long sliceStartedAt)
    {
        _budget.Resume(sliceStartedAt);
        _memory.Resume();
        _memory.AddManagedBytes(-_commandBytes);
        _commandBytes = 0;
        var isReady = _pending is null || TryCompletePending(_pending);
        _budget.ThrowIfStopped();
        if (!isReady)
            return LuaStep.Paused;
        if (!_collectsEagerly && _memory.StateBytes > Math.Max(MaxCollectedBytes, _memory.MaxBytes / 4))
            CollectEagerly();
        int results;
        _memory.MayRefuse = true;
        var status = lua_resume(_thread, 0, _pushedValues, &results);
        _memory.MayRefuse = false;
        _pushedValues = 0;
        _budget.ThrowIfStopped();
        // The sandbox catches all script errors, so an error status here means that Lua ran out of memory or stack space.
        if (_budget.LacksMemory || status is not (LuaStatus.OK or LuaStatus.Yield))
            throw CreateMemoryError(_memory.MaxBytes);
        if (status == LuaStatus.OK)
            return LuaStep.Done;
        if (_budget.IsPaused)
            return LuaStep.Paused;
        if (_stack.GetType(1) == LuaType.LightUserData)
        {
            Buffer.Length = 0;
            Restart();
            return LuaStep.Paused;
        }
        _pending = _stack.ToBoolean(1) ? ProtectedResponse : Response;
        return LuaStep.Call;
    }

    /// <summary>
    /// Returns the arguments of the Redis command that the script has called. The caller must write the command's response to the
    /// buffer. If the arguments are invalid, this method writes an error to the buffer and returns null.
    /// </summary>
    /// <exception cref="ScriptStoppedException">The total size of the arguments exceeds the memory limit.</exception>
    public byte[][]? TakeCommand()
    {
        ReserveCommand();
        var arguments = new byte[_stack.Top - 1][];
        var error = arguments.Length == 0 ? "-ERR Please specify at least one argument for this redis lib call\r\n"u8 : [];
        Span<byte> digits = stackalloc byte[LuaNumbers.MaxTextBytes];
        for (var i = 0; i < arguments.Length && error.IsEmpty; i++)
        {
            var type = _stack.GetType(i + 2);
            scoped ReadOnlySpan<byte> text = [];
            if (type == LuaType.String)
                text = ToSpan(_thread, i + 2);
            else if (type == LuaType.Number)
                text = LuaNumbers.FormatExactly(_stack, _stack.ToNumber(i + 2), digits);
            else
                error = "-ERR Lua redis lib command arguments must be strings or integers\r\n"u8;
            arguments[i] = text.ToArray();
        }
        lua_settop(_thread, 0);
        Buffer.Length = 0;
        Buffer.Write(error);
        return error.IsEmpty ? arguments : null;
    }

    /// <summary>Ends the current run, whether or not it is done.</summary>
    /// <returns>False if the interpreter must be disposed instead of being used again.</returns>
    public bool TryReset()
    {
        _memory.End();
        _commandBytes = 0;
        EndPending();
        Buffer.Trim();
        _stack.Shift.Clear();
        _stack.Entries.Clear();
        _stack.Entries.TrimExcess();
        if (_budget.IsBroken || _collectsEagerly || _memory.StateBytes > MaxCollectedBytes)
            return false;
        // Closing the Lua thread can fail, because it runs any pending __close metamethod, which raises an error.
        if (lua_closethread(_thread, 0) != 0)
            return false;
        if (_memory.Bytes <= MaxIdleBytes)
            return true;
        _ = lua_gc(_main, LuaGC.Collect);
        _memory.Trim(MaxIdleBytes);
        return _memory.Bytes <= MaxIdleBytes;
    }

    public void Dispose()
    {
        if (!_self.IsAllocated)
            return;
        _memory.End();
        EndPending();
        // The Lua state holds no resource outside its heap, so lua_close would only spend time on each object.
        _memory.Dispose();
        _self.Dispose();
    }

    private static nint* GetExtraSpace(nint state) => (nint*)state - 1;

    private static LuaInterpreter From(nint handle) => GCHandle<LuaInterpreter>.FromIntPtr(handle).Target;

    // Methods that use SuppressGCTransition calls must not be inlined into these callbacks. Otherwise, the JIT compiler can place
    // a GC poll after the callback's transition back to native code, which crashes the process.
    [UnmanagedCallersOnly]
    private static nint Reallocate(nint handle, nint block, nint oldSize, nint newSize) =>
        From(handle)._memory.Reallocate(block, oldSize, newSize);

    [UnmanagedCallersOnly]
    private static void OnHook(nint state, nint activation) => From(*GetExtraSpace(state))._budget.OnHook();

    [UnmanagedCallersOnly]
    private static int OnCall(nint state) => From(*GetExtraSpace(state)).Call();

    [MethodImpl(MethodImplOptions.NoInlining)]
    private int Call()
    {
        _memory.MayRefuse = false;
        Buffer.Length = 0;
        var results = Invoke(Functions[(int)lua_tonumberx(_thread, FirstUpvalue, null)]);
        _memory.MayRefuse = true;
        return results;
    }

    // Calls a library function, and returns the number of results that it left on the Lua stack.
    private int Invoke(LuaFunction function)
    {
        var instructions = _budget.Instructions;
        _stack.FunctionName = function.Name;
        _stack.Count = _stack.Top;
        _budget.MayRestart = function.IsRestartable;
        try
        {
            var results = function.Body(_stack);
            _stack.Reserve(0);
            return results;
        }
#pragma warning disable CA1031 // No exception may reach Lua. Resume throws it again.
        catch (Exception e)
#pragma warning restore CA1031
        {
            _stack.Entries.Clear();
            // Force a time slice check, because throwing an exception takes as long as thousands of Lua instructions.
            _budget.Interrupt();
            if (e is not (TimeSliceEndedException or LuaErrorException))
            {
                // The stack must stay as it is, because removing the to-be-closed value of a TableShift would run Lua code.
                _budget.Stop(e);
                return 0;
            }
            lua_settop(_thread, _stack.Count);
            if (e is TimeSliceEndedException)
                return RequestRestart(function, instructions);
            PushString(_thread, Encoding.Latin1.GetBytes(e.Message));
            Raise();
            return 0;
        }
        finally
        {
            _budget.MayRestart = false;
        }
    }

    // Uses collectgarbage, because lua_gc takes the value as a variadic argument, which .NET cannot pass on every platform.
    private void CollectEagerly()
    {
        _collectsEagerly = true;
        lua_rawgeti(_main, Registry, (long)LuaRegistry.CollectGarbage);
        PushString(_main, "setpause"u8);
        lua_pushinteger(_main, EagerCollectionPercent);
        Invariant.That(lua_pcallk(_main, 2, 0, 0, 0, 0) == LuaStatus.OK);
    }

    // Counts the arguments before they are copied, because a script can pass the same large string many times.
    private void ReserveCommand()
    {
        var bytes = 0L;
        for (var index = _stack.Top; index > 1; index--)
        {
            var isString = _stack.GetType(index) == LuaType.String;
            bytes += RespParser.ArgumentOverheadBytes + (isString ? lua_rawlen(_thread, index) : LuaNumbers.MaxTextBytes);
        }
        if (bytes > _memory.MaxBytes)
            throw CreateMemoryError(_memory.MaxBytes);
        _commandBytes = bytes;
        _memory.AddManagedBytes(bytes);
    }

    private int RequestRestart(LuaFunction function, long instructions)
    {
        _budget.Instructions = instructions;
        _abandoned = function;
        lua_pushlightuserdata(_thread, RestartMarker);
        lua_rotate(_thread, 1, 1);
        return _stack.Count + 1;
    }

    // Makes Lua raise the value on top of the stack as an error after the current library function returns.
    private void Raise()
    {
        lua_rawgeti(_thread, Registry, (long)LuaRegistry.Failure);
        lua_rotate(_thread, -2, 1);
        lua_rawseti(_thread, -2, 1);
        lua_toclose(_thread, -1);
    }

    // Restarts the aborted library function on a separate thread. The Lua stack holds the restart marker and the arguments.
    private void Restart()
    {
        var function = _abandoned!;
        lua_rotate(_thread, 1, -1);
        _stack.Pop();
        _abandoned = null;
        _pending = function;
        _budget.LongCall = new LongCall(() => _pushedValues = Invoke(function));
    }

    private bool TryCompletePending(LuaFunction function)
    {
        _abandoned = null; // An error may have ended the wrapper before it could yield.
        if (_budget.LongCall is null)
            _pushedValues = Invoke(function);
        if (_abandoned is not null)
            Restart();
        if (_budget.LongCall?.TryComplete() == false)
            return false;
        if (ReferenceEquals(function, Response) && _pushedValues == 1 && Buffer.Span is [(byte)'-', ..])
        {
            Raise();
            _pushedValues = 0;
        }
        EndPending();
        return true;
    }

    private void EndPending()
    {
        _budget.LongCall?.Dispose();
        _budget.LongCall = null;
        _pending = null;
        _abandoned = null;
    }

    private void LoadSandbox()
    {
        using var stream = typeof(LuaInterpreter).Assembly.GetManifestResourceStream("lua/sandbox.lua")!;
        var source = new byte[stream.Length];
        stream.ReadExactly(source);
        Invariant.That(TryLoad(_main, source, "=sandbox"u8) && lua_checkstack(_main, 4 * (Functions.Length + 1)) != 0);
        lua_pushvalue(_main, 1);
        lua_pushlightuserdata(_main, RestartMarker);
        lua_pushlightuserdata(_main, 0);
        foreach (var (index, function) in Functions.Index())
        {
            PushString(_main, Encoding.ASCII.GetBytes(function.Library));
            PushString(_main, Encoding.ASCII.GetBytes(function.Name));
            lua_pushboolean(_main, function.IsRestartable ? 1 : 0);
            lua_pushnumber(_main, index);
            lua_pushcclosure(_main, &OnCall, 1);
        }
        if (lua_pcallk(_main, lua_gettop(_main) - 2, 0, 0, 0, 0) != LuaStatus.OK)
            throw new InvariantViolationException(
                $"The Lua sandbox failed to load: {Encoding.UTF8.GetString(ToSpan(_main, -1))}"
            );
    }

    // Pushes the script's hash onto the main Lua stack, followed by the compiled function or the syntax error.
    private bool TryPushCompiled(Script script)
    {
        lua_settop(_main, 1);
        lua_rawgeti(_main, Registry, (long)LuaRegistry.CompiledScripts);
        PushString(_main, script.HashBytes);
        lua_pushvalue(_main, -1);
        if (lua_rawget(_main, 2) == LuaType.Function)
            return true;
        lua_settop(_main, 3);
        if (!TryLoad(_main, script.Translate(), "@user_script"u8))
            return false;
        lua_pushnil(_main); // Clear the chunk's only upvalue (_ENV), so that the script cannot reach the real globals.
        lua_setupvalue(_main, -2, 1);
        lua_pushvalue(_main, -2);
        lua_pushvalue(_main, -2);
        lua_rawset(_main, 2);
        return true;
    }

    private void PushList(ReadOnlySpan<byte[]> items)
    {
        _stack.PushTable(items.Length);
        for (var i = 0; i < items.Length; i++)
        {
            _stack.Push(items[i]);
            _stack.SetItem(-2, i + 1);
        }
    }
}
