// Each watcher has its own client and starts on a different node. Each key is written at most three times, because continual
// overwrites would hide a missed change.
using System.Collections.Concurrent;
using System.Diagnostics;
using Firecloud.Client;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Clients;

/// <summary>Runs watchers and writers on one key prefix, and verifies the events that the watchers receive.</summary>
internal sealed class LabWatchers : IAsyncDisposable
{
    private const int Writers = 3;
    private static readonly TimeSpan CatchUpTimeout = TimeSpan.FromSeconds(30);

    private readonly HistoryRecorder _recorder = new();
    private readonly CancellationTokenSource _stopWriting = new();
    private readonly CancellationTokenSource _stopWatching = new();
    private readonly FirecloudClient[] _clients;
    private readonly ILabClient _writer;
    private readonly string _prefix;
    private readonly TimeSpan _writeInterval;
    private readonly ConcurrentQueue<WatchObservation>[] _events;
    private readonly Task _writing;
    private readonly Task[] _watching;

    /// <summary>Starts the watchers and the writers.</summary>
    /// <param name="clients">The client of each watcher, which this object disposes.</param>
    /// <param name="writer">The client that all writers share.</param>
    /// <param name="prefix">A prefix that has no keys yet.</param>
    /// <param name="interval">The average time between two writes.</param>
    /// <param name="seed">The random seed.</param>
    public LabWatchers(FirecloudClient[] clients, ILabClient writer, string prefix, TimeSpan interval, int seed)
    {
        (_clients, _writer, _prefix, _writeInterval) = (clients, writer, prefix, interval * Writers);
        _events = [.. clients.Select(_ => new ConcurrentQueue<WatchObservation>())];
        _watching = [.. clients.Select((_, i) => Task.Run(() => WatchAsync(i, seed)))];
        _writing = Task.WhenAll(Enumerable.Range(0, Writers).Select(i => Task.Run(() => WriteAsync(i, new Random(seed + i)))));
    }

    public static async Task<LabWatchers> StartAsync(Func<Task<FirecloudClient>> connect, int watchers, int seed)
    {
        var clients = await Task.WhenAll(Enumerable.Range(0, watchers).Select(_ => connect()));
        return new(clients, new LibraryLabClient(clients[0]), "watched/", TimeSpan.FromMilliseconds(10) / Writers, seed);
    }

    /// <summary>Stops the writers, waits for the watchers to catch up, and checks the received events.</summary>
    /// <param name="requiresKeys">True to report a violation if no key exists after the writers have stopped.</param>
    /// <returns>
    /// The number of change events, the number of events that warned of missed changes, and a description of each violation.
    /// </returns>
    public async Task<(int Changes, int Gaps, IReadOnlyList<string> Violations)> StopAsync(bool requiresKeys = true)
    {
        await _stopWriting.CancelAsync();
        await _writing;
        var keys = _recorder.ToHistory().Select(o => o.Key).Distinct().ToArray();
        // Read the keys again in each iteration, because a write with an unknown outcome may still be applied later.
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(500))
        {
            var read = await Task.WhenAll(keys.Select(key => RunAsync(Operation.Get(Writers, key))));
            var existing = keys.Zip(read).Where(r => r.Second.Value is not null).ToDictionary(r => r.First, r => r.Second.Value!);
            var events = _events.Select(t => t.ToArray()).ToArray();
            var failedReads = read.Count(r => r.Outcome != Outcome.Done);
            if (
                (failedReads > 0 || events.Any(t => WatchChecker.FindMissedChanges(t, existing).Any()))
                && clock.Elapsed < CatchUpTimeout
            )
                continue;
            var history = _recorder.ToHistory();
            var violations = events
                .SelectMany((t, i) => WatchChecker.Check(history, t, existing).Take(3).Select(w => $"watcher {i}, {w}"))
                .Concat(_watching.Where(w => w.IsCompleted).Select(w => $"a watch ended unexpectedly: {w.Exception}"))
                .ToList();
            if (failedReads > 0 || (requiresKeys && existing.Count == 0))
                violations.Add(
                    $"final read of the watched keys: {existing.Count} keys exist, and {failedReads} keys could not be read"
                );
            var gaps = events.Sum(t => t.Count(e => e.Key is null));
            return (events.Sum(t => t.Length) - gaps, gaps, violations);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stopWriting.CancelAsync();
        await _stopWatching.CancelAsync();
        await Task.WhenAll([_writing, .. _watching]).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        foreach (var client in _clients)
            await client.DisposeAsync();
        _stopWriting.Dispose();
        _stopWatching.Dispose();
    }

    private async Task WriteAsync(int number, Random random)
    {
        for (var i = 0; !_stopWriting.IsCancellationRequested; i++)
        {
            var (key, writes) = ($"{_prefix}{number}.{i}", random.Next(1, 4));
            for (var write = 0; write < writes; write++)
            {
                await RunAsync(
                    write > 0 && random.Next(3) == 0 ? Operation.Delete(number, key) : Operation.Put(number, key, $"{write}")
                );
                await Task.Delay(_writeInterval * 2 * random.NextDouble());
            }
        }
    }

    private async Task<Response> RunAsync(Operation operation)
    {
        var call = _recorder.Call(operation);
        var result = (await _writer.RunAsync(operation, TimeSpan.FromSeconds(5))).Response;
        _recorder.Return(call, result);
        return result;
    }

    private async Task WatchAsync(int number, int seed)
    {
        var client = _clients[number];
        var nodes = client.Nodes.Contacts.Order(StringComparer.Ordinal).ToArray();
        client.Nodes.PreferredNode = nodes[(number + (long)seed) % nodes.Length];
        await foreach (var watchEvent in client.WatchAsync(_prefix, cancellationToken: _stopWatching.Token))
        {
            if (watchEvent.Kind == WatchEventKind.CaughtUp)
                continue;
            var key = watchEvent.Kind == WatchEventKind.Gap ? null : watchEvent.Key.Text;
            var version = watchEvent.Entry?.Version.ToHistoryVersion() ?? default;
            _events[number].Enqueue(new WatchObservation(_recorder.Now(), key, watchEvent.Entry?.Text, version));
        }
    }
}
