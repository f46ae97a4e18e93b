using System.Collections.Concurrent;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Load;

/// <summary>The totals for one user and one command since the node started.</summary>
internal readonly record struct CommandTotals(string User, string Command, long Calls, long Failures, TimeSpan Duration);

/// <summary>Records which users, commands and keys cause a node's load. Any thread may record and read.</summary>
/// <param name="slowThreshold">The minimum duration of a request in the slow log.</param>
/// <param name="time">The clock of the node.</param>
internal sealed class LoadMonitor(TimeSpan slowThreshold, TimeProvider time)
{
    private const int IntervalMs = 5000;

    private readonly ConcurrentDictionary<(string User, string Command), Counters> _counters = [];
    private volatile KeySample _keys = new();
    private volatile LoadStatus _status = LoadStatus.Empty;
    private long _intervalStartMs = time.MonotonicMs();
    private Task _update = Task.CompletedTask;

    public SlowLog SlowLog { get; } = new(time);

    /// <summary>Gets the load of the last complete interval.</summary>
    public LoadStatus Status => _status;

    public IEnumerable<CommandTotals> Totals => _counters.Select(each => each.Value.ToTotals(each.Key));

    public void Record(in ServedRequest request)
    {
        var counters = _counters.GetOrAdd((request.User, request.Command), static _ => new Counters());
        Interlocked.Increment(ref counters.Calls);
        Interlocked.Add(ref counters.Ticks, request.Duration.Ticks);
        if (request.IsFailure)
            Interlocked.Increment(ref counters.Failures);
        if (request is { Key: not null, IsGroup: false })
            _keys.Add(request);
        if (request.Duration >= slowThreshold)
            SlowLog.Add(request);
    }

    /// <summary>Starts an update of <see cref="Status"/> if the interval has ended. Only one thread may call this.</summary>
    /// <returns>The latest update.</returns>
    public Task UpdateIfDueAsync()
    {
        var nowMs = time.MonotonicMs();
        if (nowMs - _intervalStartMs < IntervalMs || !_update.IsCompleted)
            return _update;
        var interval = TimeSpan.FromMilliseconds(nowMs - _intervalStartMs);
        _intervalStartMs = nowMs;
        // The first update compiles a hundred methods. The caller is the coordinator, for which every request would wait.
        _update = Task.Run(() => Update(interval));
        return _update;
    }

    private void Update(TimeSpan interval)
    {
        var keys = _keys;
        _keys = new KeySample();
        var rates = _counters.Select(each => (each.Key, Rates: each.Value.TakeRates(interval))).ToList();
        _status = new LoadStatus(
            LoadStatus.SelectBusiest(rates.Select(each => new LoadEntry(each.Key.User, each.Rates.Calls, each.Rates.Ms))),
            LoadStatus.SelectBusiest(rates.Select(each => new LoadEntry(each.Key.Command, each.Rates.Calls, each.Rates.Ms))),
            LoadStatus.SelectBusiest(keys.GetEntries(interval)),
            SlowLog.GetSlowest()
        );
    }

    private sealed class Counters
    {
        public long Calls;
        public long Failures;
        public long Ticks;

        private (long Calls, long Ticks) _reported;

        public CommandTotals ToTotals((string User, string Command) key) =>
            new(key.User, key.Command, Calls, Failures, new(Ticks));

        /// <summary>Returns the calls and their milliseconds per second since the previous call of this method.</summary>
        public (double Calls, double Ms) TakeRates(TimeSpan interval)
        {
            var previous = _reported;
            _reported = (Calls, Ticks);
            var durationMs = new TimeSpan(_reported.Ticks - previous.Ticks).TotalMilliseconds;
            return ((_reported.Calls - previous.Calls) / interval.TotalSeconds, durationMs / interval.TotalSeconds);
        }
    }
}
