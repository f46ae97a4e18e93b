// Lua reports errors with longjmp, which must never cross a managed frame. No managed code that Lua calls may therefore raise a
// Lua error. The allocator and the hook are the only callbacks, and a script requests everything else by yielding. The memory
// limit applies only while Lua code runs, so the calls that the host makes in between cannot fail.
using System.Buffers;
using System.Diagnostics;
using System.Numerics;
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>The reason why a script has stopped running. The Lua libraries repeat these numbers.</summary>
internal enum LuaStep
{
    /// <summary>The script has used up its time slice.</summary>
    Paused = 0,

    /// <summary>The script has called redis.call.</summary>
    Call = 1,

    /// <summary>The script has called redis.pcall.</summary>
    ProtectedCall = 2,

    /// <summary>The script has called redis.sha1hex.</summary>
    Hash = 3,

    /// <summary>An allocation has failed.</summary>
    OutOfMemory = 4,

    /// <summary>The script has returned the last lines of its response.</summary>
    Done = 5,

    /// <summary>The script needs a Redis feature that Firecloud lacks. The script has yielded the error message.</summary>
    Unsupported = 6,

    /// <summary>The script has called cmsgpack.pack.</summary>
    Pack = 7,

    /// <summary>The script has called cmsgpack.unpack or one of its variants.</summary>
    Unpack = 8,

    /// <summary>The script has yielded further lines of its response.</summary>
    Output = 9,
}

/// <summary>A sandboxed Lua state, which runs one script at a time in short steps. It is not thread-safe.</summary>
internal sealed class LuaInterpreter : IDisposable
{
    private const int MaxIdleBytes = 2 << 20;

    // The maximum number of Lua instructions between calls of the debug hook that enforces the limits. The interval shrinks after
    // large allocations, because an instruction can take time proportional to the size of its operands.
    private const int MaxHookInterval = 256;
    private const int BytesPerHookInterval = 4 << 20;

    // One instruction can take much longer than a time slice if a script has allocated a block of this size.
    private const int LargeObjectBytes = 128 << 10;

    // The maximum number of refused allocations per call of Resume. Each one makes Lua run a full garbage collection and retry.
    private const int MaxRefusedAllocations = 8;

    // Limits the hash part of a Lua table, because resizing it cannot be interrupted and takes quadratic time if a script has
    // chosen numeric keys that collide.
    private const int MaxHashEntries = 1 << 15;
    private const int HashEntryBytes = 24;

    // The main thread's stack holds the script thread, the function that runs a script, and the table of compiled scripts.
    private const int RunnerIndex = 2;
    private const int CompiledIndex = 3;

    // A script yields the number of a step, followed by a list of strings.
    private const int ListIndex = 2;

    // Installs a debug hook that aborts a script which cannot yield. Unlike the managed hook, it may safely raise a Lua error.
    private const string StopHookSource = "debug.sethook(..., function() error('The script was stopped.', 0) end, '', 1)";

    // The last setup step. It removes unsafe globals as a second line of defense, since scripts already have their own globals.
    // It also creates the Lua state's first string buffer, whose one-time allocations would otherwise mislead
    // IsOversizedHashPart.
    private const string FinishSource = "io, os, package, require, dofile, loadfile, load, print = nil string.rep('x', 4096)";

    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(1);
    private static readonly string[] LibraryNames = ["base", "patterns", "bit", "cjson", "cmsgpack", "struct", "redis"];

    private readonly ScriptSettings _settings;
    private readonly LuaAlloc _allocate; // The fields keep the delegates alive while native code refers to them.
    private readonly LuaHookFunction _hook;
    private readonly LuaHookFunction _stopHook;
    private readonly Lua _main;
    private readonly Lua _thread;
    private readonly MessagePackItems _messagePack;
    private long _instructions;
    private long _resumedAt;
    private int _hookInterval;
    private int _refusedAllocations;
    private nuint _refusedSize; // The size of the last refused allocation, or 0 if there is none or its retry succeeded.
    private int _pushedValues;
    private LuaType _previousAllocation;
    private bool _hasOversizedTable;
    private bool _isRunning;
    private bool _isPaused;
    private bool _isBroken;

    public LuaInterpreter(ScriptSettings settings)
    {
        LuaLibrary.ThrowIfUnavailable();
        _allocate = Allocate;
        _hook = OnHook;
        _settings = settings;
        _main = new Lua(_allocate, 0);
#pragma warning disable CA1816 // Lua's finalizer would call the allocator, whose delegate may already have been collected.
        GC.SuppressFinalize(_main);
#pragma warning restore CA1816
        _main.OpenLibs();
        _thread = _main.NewThread();
        _messagePack = new MessagePackItems(_thread, settings, Reserve);
        Invariant.That(_main.LoadString(StopHookSource) == LuaStatus.OK);
        _main.PushCopy(1);
        Invariant.That(_main.PCall(1, 0, 0) == LuaStatus.OK);
        _stopHook = _thread.Hook;
        _main.NewTable();
        foreach (var name in LibraryNames)
        {
            _main.SetTop(2);
            LoadLibrary(name);
        }
        _main.Remove(2);
        Invariant.That(_main.LoadString(FinishSource) == LuaStatus.OK && _main.PCall(0, 0, 0) == LuaStatus.OK);
        _main.NewTable();
    }

    /// <summary>Gets the memory that the state has allocated, in bytes.</summary>
    public long MemoryBytes { get; private set; }

    /// <summary>Gets a value indicating whether the current run has allocated an object that can make a step slow.</summary>
    public bool HasLargeObjects { get; private set; }

    /// <summary>Gets the RESP version in which the script expects the response to its current call.</summary>
    public int CallProtocol => (int)_thread.ToInteger(-1);

    // Lua reports the failure to grow its stack as an ordinary error, so only the allocator knows about every failure.
    private bool IsOutOfMemory => _refusedSize != 0 || _refusedAllocations > MaxRefusedAllocations;

    /// <summary>Returns the error message if a script has a syntax error, and otherwise null.</summary>
    public string? Compile(Script script)
    {
        var error = PushCompiled(script);
        _main.SetTop(CompiledIndex);
        return error;
    }

    /// <summary>Prepares a run of a script that has no syntax error.</summary>
    /// <param name="script">The script.</param>
    /// <param name="keys">The contents of KEYS.</param>
    /// <param name="arguments">The contents of ARGV.</param>
    /// <param name="protocol">The RESP version of the script's response.</param>
    /// <exception cref="ScriptStoppedException">The arguments exceed the memory limit.</exception>
    public void Start(Script script, ReadOnlySpan<byte[]> keys, ReadOnlySpan<byte[]> arguments, int protocol)
    {
        _instructions = 0;
        _refusedAllocations = 0;
        _refusedSize = 0;
        _pushedValues = 5;
        _hasOversizedTable = false;
        HasLargeObjects = false;
        SetHookInterval(MaxHookInterval);
        _main.PushCopy(RunnerIndex);
        Invariant.That(PushCompiled(script) is null);
        _main.XMove(_thread, 2);
        _thread.PushString(script.Hash);
        PushList(keys);
        PushList(arguments);
        _thread.PushInteger(protocol);
    }

    /// <summary>Runs the script until it needs the host, which takes about a millisecond at most.</summary>
    /// <exception cref="ScriptStoppedException">The script has exceeded a limit, or needs a missing feature.</exception>
    public LuaStep Resume()
    {
        _isRunning = true;
        _isPaused = false;
        _refusedAllocations = 0;
        _resumedAt = Stopwatch.GetTimestamp();
        var status = _thread.Resume(null, _pushedValues, out var results);
        _isRunning = false;
        _pushedValues = 0;
        if (_instructions > _settings.MaxInstructions)
            throw new ScriptStoppedException(
                $"The script executed more than {_settings.MaxInstructions} instructions (firecloud.resp.scripts.max-instructions). Do less work in each script."
            );
        if (_hasOversizedTable)
            throw new ScriptStoppedException(
                $"A Lua table needs more than {MaxHashEntries} keys outside its array part. Use an array or several tables."
            );
        // A Lua wrapper function catches all script errors, so any other status means that memory or stack space ran out.
        var step = status switch
        {
            _ when IsOutOfMemory => LuaStep.OutOfMemory,
            LuaStatus.OK => LuaStep.Done,
            LuaStatus.Yield => _isPaused ? LuaStep.Paused : (LuaStep)_thread.ToInteger(-results),
            _ => LuaStep.OutOfMemory,
        };
        if (step == LuaStep.Unsupported)
            throw new ScriptStoppedException(Encoding.UTF8.GetString(GetRequest()[0]));
        return step == LuaStep.OutOfMemory ? throw CreateMemoryError(_settings) : step;
    }

    /// <summary>Returns the arguments of the host call, such as redis.call, for which the script has yielded.</summary>
    /// <exception cref="ScriptStoppedException">The total size of the arguments exceeds the memory limit.</exception>
    public byte[][] GetRequest()
    {
        var arguments = new byte[_thread.RawLen(ListIndex)][];
        var bytes = 0L;
        for (var i = 0; i < arguments.Length; i++)
        {
            _thread.RawGetInteger(ListIndex, i + 1);
            bytes += _thread.RawLen(-1) + RespParser.ArgumentOverheadBytes;
            arguments[i] =
                bytes <= _settings.MaxMemoryBytes
                    ? _thread.ToBuffer(-1, callMetamethod: false)
                    : throw CreateMemoryError(_settings);
            _thread.Pop(1);
        }
        return arguments;
    }

    /// <summary>Sets the return value of the host call, such as redis.call, for which the script has yielded.</summary>
    public void Respond(byte[] response)
    {
        _thread.SetTop(0);
        Push(response);
        _pushedValues = 1;
    }

    /// <summary>Completes a call of <see cref="LuaStep.Pack"/>.</summary>
    public void Pack() => Respond(_messagePack.Encode());

    /// <summary>Completes a call of <see cref="LuaStep.Unpack"/>.</summary>
    public void Unpack()
    {
        var input = GetRequest()[0];
        var maxValues = _thread.ToInteger(-1);
        _thread.SetTop(0);
        _messagePack.Decode(input, maxValues);
        _pushedValues = 2;
    }

    /// <summary>Completes a step of <see cref="LuaStep.Output"/> or <see cref="LuaStep.Done"/> by writing its lines.</summary>
    public void WriteResponse(IBufferWriter<byte> output)
    {
        var count = _thread.RawLen(ListIndex);
        for (var i = 1; i <= count; i++)
        {
            _thread.RawGetInteger(ListIndex, i);
            output.Write(_thread.ToBuffer(-1, callMetamethod: false));
            output.Write("\r\n"u8);
            _thread.Pop(1);
        }
        _thread.SetTop(0);
    }

    /// <summary>Ends the current run, whether or not it is done.</summary>
    /// <returns>False if the interpreter must be disposed instead of being used again.</returns>
    public bool TryReset()
    {
        if (_isBroken)
            return false;
        _thread.ResetThread();
        _thread.SetTop(0);
        if (MemoryBytes <= MaxIdleBytes)
            return true;
        _main.GarbageCollector(LuaGC.Collect, 0);
        return MemoryBytes <= MaxIdleBytes / 2;
    }

    public void Dispose()
    {
        if (_main.Handle == 0)
            return;
        // KeraLua stores a garbage collector handle in the extra space of each thread, and never frees it.
        foreach (var thread in (ReadOnlySpan<Lua>)[_thread, _main])
            GCHandle.FromIntPtr(Marshal.ReadIntPtr(thread.ExtraSpace)).Free();
        _main.Dispose();
    }

    /// <summary>Returns the exception for a script that needs more memory than it may use.</summary>
    public static ScriptStoppedException CreateMemoryError(ScriptSettings settings) =>
        new(
            $"The script needs more than {settings.MaxMemoryBytes} bytes of memory (firecloud.resp.scripts.max-memory). Process less data in each script."
        );

    // Loads an embedded Lua library, and passes it two arguments: a table shared by all libraries, and cjson.null.
    private void LoadLibrary(string name)
    {
        using var stream = typeof(LuaInterpreter).Assembly.GetManifestResourceStream($"lua/{name}.lua")!;
        var source = new byte[stream.Length];
        stream.ReadExactly(source);
        var status = _main.LoadBuffer(source, $"={name}", "t");
        if (status == LuaStatus.OK)
        {
            _main.PushCopy(2);
            _main.PushLightUserData(0);
            status = _main.PCall(2, 1, 0);
        }
        if (status != LuaStatus.OK)
            throw new InvariantViolationException($"The Lua library {name} failed to load: {_main.ToString(-1, false)}");
    }

    private string? PushCompiled(Script script)
    {
        if (_main.GetField(CompiledIndex, script.Hash) == LuaType.Function)
            return null;
        _main.Pop(1);
        // The text mode rejects bytecode, which Lua does not verify.
        if (_main.LoadBuffer(script.Translate(), "@user_script", "t") != LuaStatus.OK)
            return Encoding.UTF8.GetString(_main.ToBuffer(-1, callMetamethod: false));
        _main.PushNil(); // Clear the chunk's only upvalue (_ENV), so that the script cannot reach the real globals.
        _main.SetUpValue(-2, 1);
        _main.PushCopy(-1);
        _main.SetField(CompiledIndex, script.Hash);
        return null;
    }

    private void PushList(ReadOnlySpan<byte[]> items)
    {
        _thread.CreateTable(items.Length, 0);
        for (var i = 0; i < items.Length; i++)
        {
            Push(items[i]);
            _thread.RawSetInteger(-2, i + 1);
        }
    }

    private void Push(byte[] value)
    {
        Reserve(value.Length);
        _thread.PushBuffer(value);
    }

    private void Reserve(long bytes)
    {
        if (MemoryBytes + bytes > _settings.MaxMemoryBytes && ++_refusedAllocations <= MaxRefusedAllocations)
            _main.GarbageCollector(LuaGC.Collect, 0);
        if (MemoryBytes + bytes > _settings.MaxMemoryBytes)
            throw CreateMemoryError(_settings);
    }

    private nint Allocate(nint userData, nint block, nuint oldSize, nuint newSize)
    {
        // For a new block, Lua passes the type of the object as the old size.
        var growth = (long)Math.Min(newSize, int.MaxValue) - (block == 0 ? 0 : (long)oldSize);
        if (block == 0 && newSize > 0)
        {
            _hasOversizedTable |= _isRunning && IsOversizedHashPart((LuaType)oldSize, newSize);
            _previousAllocation = (LuaType)oldSize;
        }
        if (_isRunning && growth > 0 && !MayGrow(newSize, growth))
        {
            _refusedAllocations++;
            SetHookInterval(1);
            return 0;
        }
        MemoryBytes += growth;
        HasLargeObjects |= newSize >= LargeObjectBytes;
        if (newSize == 0)
        {
            Marshal.FreeHGlobal(block);
            return 0;
        }
        if (_hookInterval > 1 && (long)newSize * _hookInterval > 2 * BytesPerHookInterval)
            SetHookInterval(Math.Max(1, BytesPerHookInterval / (int)newSize));
        return block == 0 ? Marshal.AllocHGlobal((nint)newSize) : Marshal.ReAllocHGlobal(block, (nint)newSize);
    }

    // After an allocation is refused, only Lua's retry of the same size, which follows a garbage collection, may succeed.
    private bool MayGrow(nuint newSize, long growth)
    {
        if (_refusedSize != 0 && _refusedSize != newSize)
            return false;
        _refusedSize = _hasOversizedTable || MemoryBytes + growth > _settings.MaxMemoryBytes ? newSize : 0;
        return _refusedSize == 0;
    }

    // Detects the allocation of an oversized Lua hash table: an untyped block whose entry count is a power of two. A string
    // buffer can have the same size, but is allocated directly after the userdata that owns it.
    private bool IsOversizedHashPart(LuaType type, nuint size) =>
        size > MaxHashEntries * HashEntryBytes
        && type == LuaType.Nil
        && _previousAllocation != LuaType.UserData
        && size % HashEntryBytes == 0
        && BitOperations.IsPow2(size / HashEntryBytes);

    private void SetHookInterval(int instructions)
    {
        if (!_isBroken && instructions != _hookInterval)
            _thread.SetHook(_hook, LuaHookMask.Count, _hookInterval = instructions);
    }

    // Yielding from this managed callback is safe, because inside a hook, lua_yield returns normally instead of calling longjmp.
    private void OnHook(nint state, nint activation)
    {
        _instructions += _hookInterval;
        var mustStop = _instructions > _settings.MaxInstructions || IsOutOfMemory;
        if (!mustStop && Stopwatch.GetElapsedTime(_resumedAt) < Slice)
            return;
        if (_thread.IsYieldable)
        {
            _isPaused = true;
            _thread.Yield(0);
        }
        else if (mustStop)
        {
            _isBroken = true;
            _thread.SetHook(_stopHook, LuaHookMask.Count, 1);
        }
    }
}
