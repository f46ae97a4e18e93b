// Runs clients that read and write while a test injects faults. Every call and its result are recorded, and the history is
// checked at the end.
using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.TestSupport.Clients;

/// <summary>The summary of a completed load run.</summary>
/// <param name="Done">The number of operations that completed successfully.</param>
/// <param name="Refused">The number of operations that were refused.</param>
/// <param name="Unknown">The number of operations with an unknown outcome.</param>
/// <param name="LongestMs">The longest time that any client waited for a response, in milliseconds.</param>
internal sealed record LoadResult(int Done, int Refused, int Unknown, double LongestMs)
{
    public override string ToString() =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{Done + Refused + Unknown} operations: {Done} done, {Refused} refused, {Unknown} unknown; longest wait of any client {LongestMs:0} ms"
        );
}

/// <summary>
/// Runs concurrent clients that issue a random mix of operations, and checks that the resulting history is linearizable.
/// </summary>
internal sealed class CheckedLoad
{
    private readonly HistoryRecorder _recorder = new();
    private readonly int _keys;
    private readonly int _seed;
    private readonly string _prefix = "";
    private readonly int _clientCount;
    private readonly Func<int, CancellationToken, Task> _runClient;
    private Task[] _running = [];
    private long _operations;
    private double _longestMs;
    private volatile bool _isBursting;

    /// <summary>Creates a load that connects its own clients.</summary>
    /// <param name="nodes">The nodes' addresses as host:port.</param>
    /// <param name="keys">
    /// The number of keys that the clients share. The load also uses one counter key per ten keys, with a minimum of three.
    /// </param>
    /// <param name="seed">The seed that selects operations and keys.</param>
    /// <param name="clients">The number of clients.</param>
    /// <param name="secret">The clients' secret, or null for none.</param>
    /// <param name="prefix">
    /// The prefix of all keys. The linearizability check assumes that no key with this prefix has been written yet.
    /// </param>
    public CheckedLoad(string[] nodes, int keys, int seed, int clients = 8, string? secret = null, string prefix = "")
    {
        (_keys, _seed, _clientCount, _prefix) = (keys, seed, clients, prefix);
        // Use timeouts that outlast any injected fault, so that no operation fails merely because the client gave up early.
        var options = new FirecloudClientOptions
        {
            OperationTimeout = TimeSpan.FromSeconds(15),
            ConnectTimeout = TimeSpan.FromSeconds(60),
            Secret = secret,
        };
        _runClient = async (number, stop) =>
        {
            await using var client = await FirecloudClient.ConnectAsync(nodes, options, stop);
            await RunClientAsync(client, number, stop);
        };
    }

    /// <summary>Creates a load that uses existing clients. The caller is responsible for closing them.</summary>
    /// <param name="clients">The clients. A client that is closed during the run stops sending operations.</param>
    /// <param name="keys">
    /// The number of keys that the clients share. The load also uses one counter key per ten keys, with a minimum of three.
    /// </param>
    /// <param name="seed">The seed that selects operations and keys.</param>
    public CheckedLoad(IReadOnlyList<FirecloudClient> clients, int keys, int seed)
    {
        (_keys, _seed, _clientCount) = (keys, seed, clients.Count);
        _runClient = (number, stop) => RunClientAsync(clients[number], number, stop);
    }

    /// <summary>
    /// The delay between consecutive operations of a client, which limits CPU usage. <see cref="BurstAsync"/> skips this delay.
    /// </summary>
    public TimeSpan ThinkTime { get; init; }

    /// <summary>The number of operations that have completed so far.</summary>
    public long Operations => Interlocked.Read(ref _operations);

    /// <summary>All operations that were started so far, with their results.</summary>
    public IReadOnlyList<Operation> History => _recorder.ToHistory();

    /// <summary>
    /// Runs the clients until <paramref name="injectFaults"/> completes, then asserts that the history is linearizable.
    /// </summary>
    public async Task<LoadResult> RunAsync(Func<Task> injectFaults)
    {
        using var stop = new CancellationTokenSource();
        _running = [.. Enumerable.Range(0, _clientCount).Select(i => Task.Run(() => _runClient(i, stop.Token)))];
        try
        {
            await injectFaults();
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll(_running);
        }
        var history = History;
        var result = LinearizabilityChecker.Check(history);
        Assert.True(result.IsOk, $"seed {_seed}\n{result}");
        int Count(Outcome outcome) => history.Count(o => o.Response.Outcome == outcome);
        return new LoadResult(Count(Outcome.Done), Count(Outcome.Refused), Count(Outcome.Unknown), _longestMs);
    }

    /// <summary>
    /// Runs the clients at full speed until the given number of operations have completed. Call this method only while
    /// <see cref="RunAsync"/> is running.
    /// </summary>
    /// <param name="operations">The number of operations to complete.</param>
    /// <param name="halfway">
    /// An optional action, such as crashing a node, that runs when half of the operations have completed. The clients keep
    /// running during the action.
    /// </param>
    public async Task BurstAsync(int operations, Func<Task>? halfway = null)
    {
        _isBursting = true;
        await AwaitOperationsAsync(operations / 2);
        if (halfway is not null)
            await halfway();
        await AwaitOperationsAsync(operations - operations / 2);
        _isBursting = false;
    }

    private Task AwaitOperationsAsync(int count)
    {
        return Polling.UntilIncreasedAsync(GetOperations, count);

        long GetOperations()
        {
            Assert.False(_running.All(client => client.IsCompleted), "All clients stopped before the operations completed.");
            return Operations;
        }
    }

    private async Task RunClientAsync(FirecloudClient client, int number, CancellationToken stop)
    {
        var random = new Random(_seed + number);
        for (var i = 0; !stop.IsCancellationRequested && client.IsOpen; i++)
        {
            var key = string.Create(CultureInfo.InvariantCulture, $"{_prefix}k{random.Next(_keys)}");
            var value = string.Create(CultureInfo.InvariantCulture, $"{number}.{i}");
            var clock = Stopwatch.StartNew();
            await RunOneAsync(client, number, key, value, random);
            Interlocked.Increment(ref _operations);
            lock (_recorder)
                _longestMs = Math.Max(_longestMs, clock.Elapsed.TotalMilliseconds);
            if (!_isBursting)
                await Task.Delay(ThinkTime, CancellationToken.None);
        }
    }

    private async Task RunOneAsync(FirecloudClient client, int number, string key, string value, Random random)
    {
        switch (random.Next(13))
        {
            case < 4:
                await RecordAsync(
                    Operation.Get(number, key),
                    () => client.GetAsync(key),
                    e => Response.Read(e?.Text, e?.Version.ToHistoryVersion())
                );
                break;
            case < 6:
                await RecordAsync(
                    Operation.Put(number, key, value),
                    () => client.PutAsync(key, value),
                    v => Response.Written(v.ToHistoryVersion())
                );
                break;
            case 6:
                await RecordAsync(
                    Operation.PutReturningOld(number, key, value),
                    () => client.GetAndPutAsync(key, value),
                    FromReplaceResult
                );
                break;
            case 7:
                await RecordAsync(Operation.Delete(number, key), () => client.DeleteAsync(key), _ => Response.Written());
                break;
            case 8:
                var expected = (await TryReadAsync(client, key))?.Text;
                await RecordAsync(
                    Operation.CompareAndSet(number, key, expected, value),
                    () =>
                        expected is null
                            ? client.CompareAndSetAsync(key, EntryVersion.None, value)
                            : client.CompareAndSetAsync(key, expected, value),
                    s => s.Swapped ? Response.Swapped(s.Version.ToHistoryVersion()) : Response.NotSwapped()
                );
                break;
            case 9:
                await RecordAsync(
                    Operation.DeleteReturningOld(number, key),
                    () => client.GetAndDeleteAsync(key),
                    r => FromReplaceResult(r) with { Version = null }
                );
                break;
            case 10:
                var known = (await TryReadAsync(client, key))?.Version ?? EntryVersion.None;
                await RecordAsync(
                    Operation.CompareAndSetByVersion(number, key, known.ToHistoryVersion(), value),
                    () => client.CompareAndSetAsync(key, known, value),
                    FromCompareAndSetResult
                );
                break;
            default:
                var counter = string.Create(
                    CultureInfo.InvariantCulture,
                    $"{_prefix}counter{random.Next(Math.Max(3, _keys / 10))}"
                );
                await RecordAsync(
                    Operation.Increment(number, counter, 1),
                    () => client.IncrementAsync(counter),
                    n => Response.Incremented(n)
                );
                break;
        }
    }

    // Adds the operation to the history before the call starts, and adds the response after the call ends.
    private async Task RecordAsync<T>(Operation operation, Func<Task<T>> call, Func<T, Response> toResponse)
    {
        var pending = _recorder.Call(operation);
        _recorder.Return(
            pending,
            await CallAsync(call) switch
            {
                Done<T> done => toResponse(done.Value),
                Unknown<T> => Response.Unknown,
                _ => Response.Refused,
            }
        );
    }

    // Reads a key without recording the read. Returns null if the key does not exist or the read failed.
    private static async Task<Entry?> TryReadAsync(FirecloudClient client, string key) =>
        (await CallAsync(() => client.GetAsync(key)) as Done<Entry?>)?.Value;

    // A fault may close a client at any time. A closed client sends nothing, so the operation counts as refused.
    private static async Task<FirecloudResult<T>> CallAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return await call().AsResult();
        }
        catch (ObjectDisposedException e)
        {
            return new Refused<T>(RefusalReason.Unavailable, e.Message, 0, 0);
        }
    }

    private static Response FromReplaceResult(ReplaceResult replaced) =>
        replaced.IsPreviousValueKnown
            ? Response.WithPreviousValue(replaced.PreviousValue?.Text, replaced.Version.ToHistoryVersion())
            : Response.PreviousValueUnknown(replaced.Version.ToHistoryVersion());

    private static Response FromCompareAndSetResult(CompareAndSetResult swap) =>
        swap.Swapped ? Response.Swapped(swap.Version.ToHistoryVersion())
        : swap.Current is { } current ? Response.NotSwappedWithCurrent(current.Text, current.Version.ToHistoryVersion())
        : Response.NotSwapped();
}
