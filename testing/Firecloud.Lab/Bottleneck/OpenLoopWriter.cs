using System.Collections.Concurrent;
using System.Diagnostics;
using System.Security.Cryptography;
using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Bottleneck;

/// <summary>The writes that ended in an interval, and those that were due but were not sent.</summary>
internal sealed class WriteTally
{
    public TimeSpan Duration { get; set; }

    /// <summary>Gets the latencies of the done writes.</summary>
    public List<double> LatenciesMs { get; } = [];

    public long Refused { get; set; }

    public long Unknown { get; set; }

    public long Unsent { get; set; }

    /// <summary>Gets the error categories of the refused and unknown writes.</summary>
    public SortedSet<string> Errors { get; } = new(StringComparer.Ordinal);
}

/// <summary>
/// Starts writes at a fixed rate, regardless of their responses. Each connection carries one write at a time. A write that is due
/// while all connections are busy is counted and discarded, which bounds the memory.
/// </summary>
internal sealed class OpenLoopWriter(Func<ILabClient> createClient, BottleneckOptions options) : IAsyncDisposable
{
    /// <summary>The timeout of a write. It exceeds the request timeouts of both stores, so that they can respond first.</summary>
    public static readonly TimeSpan Timeout = TimeSpan.FromSeconds(10);

    // Pending writes need different keys, because a store could replicate only the last of several writes to one key.
    private const int Keys = 100_000;
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(2);

    private readonly string _value = RandomNumberGenerator.GetHexString(options.ValueBytes);
    private readonly ConcurrentStack<ILabClient> _idle = [];
    private readonly List<ILabClient> _clients = [];
    private readonly Lock _lock = new();
    private WriteTally _tally = new();
    private long _sent;

    /// <summary>Offers writes for a duration. Writes that are still pending at its end count towards the next tally.</summary>
    public async Task<WriteTally> OfferAsync(double writesPerSecond, TimeSpan duration, CancellationToken stop)
    {
        using var timer = new PeriodicTimer(Tick);
        var clock = Stopwatch.StartNew();
        var offered = 0L;
        while (await timer.WaitForNextTickAsync(stop) && clock.Elapsed < duration)
        {
            var due = (long)Math.Ceiling(clock.Elapsed.TotalSeconds * writesPerSecond);
            for (; offered < due && TakeClient() is { } client; offered++)
                _ = WriteAsync(client, $"load/{_sent++ % Keys}");
            _tally.Unsent += due - offered;
            offered = due;
        }
        return TakeTally(clock.Elapsed);
    }

    /// <summary>Waits until no write is pending.</summary>
    public async Task<WriteTally> DrainAsync(CancellationToken stop)
    {
        var clock = Stopwatch.StartNew();
        while (_idle.Count < _clients.Count)
            await Task.Delay(10, stop);
        return TakeTally(clock.Elapsed);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients)
            await client.DisposeAsync();
    }

    private ILabClient? TakeClient()
    {
        if (_idle.TryPop(out var client) || _clients.Count == options.UsableConnections)
            return client;
        _clients.Add(createClient());
        return _clients[^1];
    }

    private async Task WriteAsync(ILabClient client, string key)
    {
        try
        {
            var start = Stopwatch.GetTimestamp();
            var result = await client.RunAsync(Operation.Put(0, key, _value), Timeout);
            Record(result, Stopwatch.GetElapsedTime(start));
        }
        finally
        {
            _idle.Push(client);
        }
    }

    private void Record(LabResult result, TimeSpan latency)
    {
        lock (_lock)
        {
            if (result.Error is null)
            {
                _tally.LatenciesMs.Add(latency.TotalMilliseconds);
                return;
            }
            _tally.Errors.Add(result.Error);
            if (result.Response == Response.Refused)
                _tally.Refused++;
            else
                _tally.Unknown++;
        }
    }

    private WriteTally TakeTally(TimeSpan duration)
    {
        lock (_lock)
        {
            var tally = _tally;
            _tally = new WriteTally();
            tally.Duration = duration;
            return tally;
        }
    }
}
