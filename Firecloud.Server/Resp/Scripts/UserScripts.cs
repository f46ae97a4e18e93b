using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Fairness;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// The script cache, the interpreters and the processor time of one user on one node. Users share none of them. The class is
/// thread-safe.
/// </summary>
/// <param name="settings">The limits of a script.</param>
/// <param name="maxIdleBytes">The maximum total size of the interpreters that are kept for later scripts.</param>
/// <param name="work">The queue for expensive computation.</param>
[SuppressMessage("Design", "CA1001", Justification = "The semaphore creates no wait handle.")]
internal sealed class UserScripts(ScriptSettings settings, long maxIdleBytes, FairWorkQueue work)
{
    /// <summary>The maximum number of scripts that one user runs at the same time.</summary>
    public static readonly int MaxRunning = Math.Max(8, Environment.ProcessorCount);

    private const int MaxCachedBytes = 4 << 20;
    private const int CacheEntryBytes = 256;

    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(2);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, Script> _cache = new(StringComparer.OrdinalIgnoreCase);
    private readonly Stack<LuaInterpreter> _idle = new();
    private long _cachedBytes;
    private long _idleBytes;
    private TimeSpan _used;
    private TimeSpan _usedInline;
    private bool _isClosed;

    /// <summary>Gets the semaphore that a script holds while it has an interpreter.</summary>
    public SemaphoreSlim Running { get; } = new(MaxRunning);

    public AbandonedScripts Abandoned { get; } = new(settings);

    /// <summary>Returns the cached script with the given hash, or null.</summary>
    public Script? Find(string hash)
    {
        lock (_lock)
            return _cache.GetValueOrDefault(hash);
    }

    /// <summary>Compiles a script and adds it to the cache.</summary>
    /// <param name="text">The text that the client has sent.</param>
    /// <param name="error">The Redis error if the script is invalid.</param>
    /// <returns>The script, or null if it is invalid.</returns>
    public Script? Load(byte[] text, out string? error)
    {
        error = null;
        if (text.Length <= Script.MaxBytes && Find(Script.ComputeHash(text)) is { } cached)
            return cached;
        try
        {
            var script = Script.Parse(text);
            var interpreter = Rent();
            var syntaxError = interpreter.Compile(script);
            Return(interpreter);
            error = syntaxError is null ? null : $"ERR Error compiling script (new function): {syntaxError}";
            return error is null ? Add(script) : null;
        }
        catch (ScriptStoppedException e)
        {
            error = $"ERR {e.Message}";
            return null;
        }
    }

    /// <summary>Removes all scripts from the cache.</summary>
    public void Flush()
    {
        lock (_lock)
        {
            _cache.Clear();
            _cachedBytes = 0;
        }
    }

    /// <summary>Returns an idle or new interpreter, which must be passed to <see cref="Return"/>.</summary>
    public LuaInterpreter Rent()
    {
        lock (_lock)
        {
            if (_idle.TryPop(out var idle))
            {
                _idleBytes -= idle.MemoryBytes;
                return idle;
            }
        }
        // Check before the constructor is entered, because the runtime may bind its native calls at that point.
        LuaLibrary.ThrowIfUnavailable();
        return new LuaInterpreter(settings);
    }

    /// <summary>Ends the run of an interpreter, and keeps the interpreter for the user's next script if possible.</summary>
    public void Return(LuaInterpreter interpreter)
    {
        var isReusable = interpreter.TryReset();
        lock (_lock)
        {
            var fits = _idle.Count < MaxRunning && _idleBytes + interpreter.MemoryBytes <= maxIdleBytes;
            if (isReusable && fits && !_isClosed)
            {
                _idleBytes += interpreter.MemoryBytes;
                _idle.Push(interpreter);
                return;
            }
        }
        interpreter.Dispose();
    }

    /// <summary>Charges the user for the processor time of one script execution step, and returns that time.</summary>
    /// <param name="startedAt">The <see cref="Stopwatch"/> timestamp of the start of the step.</param>
    public TimeSpan Charge(long startedAt)
    {
        var elapsed = Stopwatch.GetElapsedTime(startedAt);
        lock (_lock)
        {
            _used += elapsed;
            if (!work.IsCurrentThread)
                _usedInline += elapsed;
        }
        return elapsed;
    }

    /// <summary>
    /// Returns an awaitable that resumes the script on the work queue if the user's time slice is used up, or if an expensive
    /// step must move to the queue's thread. Returns null if the script may continue immediately.
    /// </summary>
    /// <param name="flow">The fair-queuing identity of the script's connection.</param>
    /// <param name="isExpensive">True if the next step can take so long that it must run on the queue's thread.</param>
    public FairWorkQueue.Turn? TakeTurnIfDue(Flow flow, bool isExpensive)
    {
        lock (_lock)
        {
            if (_used < Slice && (!isExpensive || work.IsCurrentThread))
                return null;
            var turn = work.TakeTurn(flow, _used, _usedInline);
            _used = TimeSpan.Zero;
            _usedInline = TimeSpan.Zero;
            return turn;
        }
    }

    /// <summary>Disposes the idle interpreters, and the others when they are returned.</summary>
    public void Close()
    {
        lock (_lock)
        {
            _isClosed = true;
            while (_idle.TryPop(out var idle))
                idle.Dispose();
        }
    }

    // A full cache is emptied. This is safe, because a client sends the text again when it receives NOSCRIPT.
    private Script Add(Script script)
    {
        lock (_lock)
        {
            if (_cachedBytes > MaxCachedBytes)
                Flush();
            if (_cache.TryAdd(script.Hash, script))
                _cachedBytes += script.Source.Length + CacheEntryBytes;
            return _cache[script.Hash];
        }
    }
}
