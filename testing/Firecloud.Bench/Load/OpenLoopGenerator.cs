using System.Diagnostics;
using System.Runtime.InteropServices;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Load;

/// <summary>
/// An open-loop load generator that starts calls at a fixed rate, regardless of completions. If all clients are busy, a call
/// waits, and its latency is measured from its scheduled start. This avoids coordinated omission (Gil Tene), because a slow
/// response also raises the latency of the calls queued behind it.
/// </summary>
internal sealed class OpenLoopGenerator : ILoadGenerator, ICaller
{
    // True while the current thread sends a call. A call that completes synchronously must not send the next call, because the
    // recursion would be unbounded when the load is behind its schedule.
    [ThreadStatic]
    private static bool _isSending;

    private readonly Lock _lock = new();
    private readonly Dictionary<Call, IConnection> _connections = [];
    private readonly Stack<Call> _free = [];
    private readonly Workload _workload;
    private readonly MeasurementWindow _window;
    private readonly Random _random;
    private readonly Thread _pacer;
    private readonly TaskCompletionSource _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _start;
    private long _startedCount;
    private bool _stopping;

    public OpenLoopGenerator(IReadOnlyList<IConnection> connections, Workload workload, MeasurementWindow window, int seed)
    {
        (_workload, _window) = (workload, window);
        _random = new Random(seed);
        foreach (var connection in connections)
        {
            for (var i = 0; i < workload.Depth; i++)
            {
                var call = new Call(this);
                _connections.Add(call, connection);
                _free.Push(call);
            }
        }
        _pacer = new Thread(Run) { IsBackground = true, Name = "pacer" };
    }

    public void Start()
    {
        _start = Stopwatch.GetTimestamp();
        _pacer.Start();
    }

    public Task StopAsync()
    {
        lock (_lock)
        {
            _stopping = true;
            if (_free.Count == _connections.Count)
                _stopped.TrySetResult();
        }
        return _stopped.Task;
    }

    public void OnCompleted(Call call, bool succeeded)
    {
        _window.RecordCall(call, succeeded);
        bool hasNextOperation;
        lock (_lock)
        {
            hasNextOperation = !_isSending && TryAssignDueOperation(call);
            if (!hasNextOperation)
                _free.Push(call);
            if (_stopping && _free.Count == _connections.Count)
                _stopped.TrySetResult();
        }
        if (hasNextOperation)
            Send(call);
    }

    private void Send(Call call)
    {
        _isSending = true;
        _connections[call].Send(call);
        _isSending = false;
    }

    private void Run()
    {
        while (true)
        {
            Call? call = null;
            lock (_lock)
            {
                if (_stopping)
                    return;
                if (_free.TryPeek(out var free) && TryAssignDueOperation(free))
                    call = _free.Pop();
            }
            if (call is not null)
                Send(call);
            else
                Pause();
        }
    }

    // Assigns the next operation to the call object. Returns false if no operation is due yet.
    private bool TryAssignDueOperation(Call call)
    {
        var due = _start + (long)(_startedCount / _workload.Rate * Stopwatch.Frequency);
        if (_stopping || due > Stopwatch.GetTimestamp())
            return false;
        _startedCount++;
        call.Kind = _workload.NextKind(_random);
        call.Key = _workload.NextKey(_random);
        call.StartTimestamp = due;
        return true;
    }

    // Uses nanosleep because the 1 ms resolution of Thread.Sleep would distort the measured latencies.
    private static void Pause()
    {
        var time = new TimeSpec { Nanoseconds = 50_000 };
        _ = NanoSleep(in time, 0);
    }

    // DllImport is used because LibraryImport requires unsafe code, which this project does not enable.
    [DllImport("libc", EntryPoint = "nanosleep")]
    private static extern int NanoSleep(in TimeSpec time, nint rest);
}
