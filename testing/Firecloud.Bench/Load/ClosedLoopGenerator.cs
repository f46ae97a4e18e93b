using System.Diagnostics;

namespace Firecloud.Bench.Load;

/// <summary>
/// A closed-loop load generator. Each caller sends its next batch of calls when its previous batch has completed.
/// </summary>
internal sealed class ClosedLoopGenerator : ILoadGenerator
{
    private readonly Caller[] _callers;
    private readonly MeasurementWindow _window;
    private readonly Workload _workload;
    private volatile bool _stopping;

    public ClosedLoopGenerator(IReadOnlyList<IConnection> connections, Workload workload, MeasurementWindow window, int seed)
    {
        (_window, _workload) = (window, workload);
        _callers = [.. connections.Take(workload.Clients).Select((c, i) => new Caller(this, c, new Random(seed + i)))];
    }

    public void Start()
    {
        foreach (var caller in _callers)
            caller.SendBatch();
    }

    /// <summary>Stops sending calls. The returned task completes when all in-flight calls have completed.</summary>
    public Task StopAsync()
    {
        _stopping = true;
        return Task.WhenAll(_callers.Select(c => c.Stopped));
    }

    private sealed class Caller : ICaller
    {
        private readonly ClosedLoopGenerator _generator;
        private readonly IConnection _connection;
        private readonly Random _random;
        private readonly Call[] _calls;
        private readonly TaskCompletionSource _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _inFlight;

        public Caller(ClosedLoopGenerator generator, IConnection connection, Random random)
        {
            (_generator, _connection, _random) = (generator, connection, random);
            _calls = [.. Enumerable.Range(0, generator._workload.Depth).Select(_ => new Call(this))];
        }

        public Task Stopped => _stopped.Task;

        public void SendBatch()
        {
            _inFlight = _calls.Length;
            var workload = _generator._workload;
            var now = Stopwatch.GetTimestamp();
            foreach (var call in _calls)
            {
                call.Kind = workload.NextKind(_random);
                call.Key = workload.NextKey(_random);
                call.StartTimestamp = now;
            }
            // Prepare the whole batch before sending any call. A call can complete synchronously, and the last completion starts
            // the next batch.
            foreach (var call in _calls)
                _connection.Send(call);
        }

        public void OnCompleted(Call call, bool succeeded)
        {
            _generator._window.RecordCall(call, succeeded);
            if (Interlocked.Decrement(ref _inFlight) > 0)
                return;
            if (_generator._stopping)
                _stopped.TrySetResult();
            else if (succeeded)
                SendBatch();
            else
                // A failed call may have completed synchronously. Send the next batch from the thread pool to avoid unbounded
                // recursion.
                ThreadPool.UnsafeQueueUserWorkItem(static c => c.SendBatch(), this, preferLocal: false);
        }
    }
}
