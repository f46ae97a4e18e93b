// The other workloads wait for their responses and keep overwriting their keys, which hides a write that takes effect late.
using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Clients;

/// <summary>
/// Runs writers that give up on a slow put, and then delete, overwrite or read its key at another node. Such a key is afterwards
/// only read.
/// </summary>
internal sealed class UndoLoad : IAsyncDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(500);

    // A .NET client that waits longer retries at another node instead of giving up.
    private static readonly TimeSpan LibraryPutTimeout = TimeSpan.FromMilliseconds(30);
    private static readonly TimeSpan FinalReadTimeout = TimeSpan.FromSeconds(30);

    private readonly HistoryRecorder _recorder;
    private readonly ConcurrentQueue<string> _abandonedKeys = [];
    private readonly CancellationTokenSource _stop = new();
    private readonly LibraryLabClient _library;
    private readonly string _prefix;
    private readonly TimeSpan _interval;
    private readonly Task _running;

    /// <summary>Starts one writer for each node, a .NET writer whose calls time out and one that cancels them.</summary>
    /// <param name="nodes">Functions that create a Redis client for each node.</param>
    /// <param name="library">The .NET client, which the caller disposes.</param>
    /// <param name="prefix">A prefix that has no keys yet.</param>
    /// <param name="interval">The time between two puts of a writer.</param>
    /// <param name="seed">The random seed.</param>
    /// <param name="transitTime">See <see cref="HistoryRecorder.TransitTime"/>.</param>
    public UndoLoad(
        Func<ILabClient>[] nodes,
        FirecloudClient library,
        string prefix,
        TimeSpan interval,
        int seed,
        TimeSpan transitTime = default
    )
    {
        _recorder = new HistoryRecorder { TransitTime = transitTime };
        _library = new LibraryLabClient(library);
        _prefix = prefix;
        _interval = interval;
        var cancelling = new LibraryLabClient(library) { Cancels = true };
        _running = Task.WhenAll([
            .. nodes.Select((_, node) => Task.Run(() => RunRedisWriterAsync(node, nodes, seed))),
            Task.Run(() => RunWriterAsync(nodes.Length, [_library], LibraryPutTimeout, seed)),
            Task.Run(() => RunWriterAsync(nodes.Length + 1, [cancelling], LibraryPutTimeout, seed)),
        ]);
    }

    /// <summary>Gets the number of keys that had a write with an unknown outcome.</summary>
    public int AbandonedKeys => _abandonedKeys.Count;

    /// <summary>Stops the writers, reads each abandoned key once more, and checks the history.</summary>
    /// <returns>A description of the violation, or null.</returns>
    public async Task<string?> StopAsync(Strictness strictness)
    {
        await _stop.CancelAsync();
        await _running;
        await Task.WhenAll(_abandonedKeys.Select(key => RunAsync(_library, Operation.Get(0, key), FinalReadTimeout)));
        var check = LinearizabilityChecker.Check(_recorder.ToHistory(), new CheckerOptions { Strictness = strictness });
        return check.IsOk ? null : $"the history of the clients that give up is wrong: {check}";
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    private async Task RunRedisWriterAsync(int node, Func<ILabClient>[] nodes, int seed)
    {
        ILabClient[] clients = [.. nodes.Select((_, i) => nodes[(node + i) % nodes.Length]())];
        await RunWriterAsync(node, clients, Timeout, seed);
        foreach (var client in clients)
            await client.DisposeAsync();
    }

    // Every put goes to the first client, so that a fault of its node interrupts as many puts as possible.
    private async Task RunWriterAsync(int writer, ILabClient[] clients, TimeSpan putTimeout, int seed)
    {
        var random = new Random(seed + writer);
        var key = $"{_prefix}{writer}.0";
        for (var round = 1; await DelayAsync(); round++)
        {
            var put = await RunAsync(clients[0], Operation.Put(writer, key, $"{round}"), putTimeout);
            // The delete after a completed put makes the key absent, so that the delete after an unknown put changes nothing.
            var next = random.Next(put == Outcome.Unknown ? 4 : 1) switch
            {
                < 2 => Operation.Delete(writer, key),
                2 => Operation.Put(writer, key, $"{round} again"),
                _ => Operation.Get(writer, key),
            };
            // A read settles only a write whose owner has been replaced, whereas a slow owner may still complete it.
            if (next.Kind == OperationKind.Get)
                await Task.Delay(Timeout - putTimeout);
            var failures = await CompleteAsync(clients, put == Outcome.Done ? 0 : 1, next);
            if (put == Outcome.Unknown || failures.Contains(Outcome.Unknown))
            {
                _abandonedKeys.Enqueue(key);
                key = $"{_prefix}{writer}.{round}";
            }
            // A later fault could hide a late write from the final read.
            if (put == Outcome.Done && _abandonedKeys.ToArray() is [_, ..] abandoned)
                await RunAsync(clients[0], Operation.Get(writer, abandoned[random.Next(abandoned.Length)]), Timeout);
        }
    }

    // Tries one client after another, and returns the outcomes of the failed attempts.
    private async Task<List<Outcome>> CompleteAsync(ILabClient[] clients, int first, Operation operation)
    {
        var failures = new List<Outcome>();
        do
        {
            var outcome = await RunAsync(clients[(first + failures.Count) % clients.Length], operation, Timeout);
            if (outcome == Outcome.Done)
                break;
            failures.Add(outcome);
        } while (await DelayAsync());
        return failures;
    }

    private async Task<Outcome> RunAsync(ILabClient client, Operation operation, TimeSpan timeout)
    {
        var call = _recorder.Call(operation);
        var response = (await client.RunAsync(operation, timeout)).Response;
        if (response.Outcome == Outcome.Unknown && client is not LibraryLabClient)
            await Task.Delay(RespLabClient.ForwardingTime);
        _recorder.Return(call, response);
        return response.Outcome;
    }

    // Returns false if the load has stopped.
    private async Task<bool> DelayAsync()
    {
        await Task.Delay(_interval, _stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return !_stop.IsCancellationRequested;
    }
}
