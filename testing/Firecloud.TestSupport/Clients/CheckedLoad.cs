// Runs clients that read and write while a test injects faults. Every call and its result are recorded, and the history is
// checked at the end.
using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.TestSupport.Checker;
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

    // This loop needs no deadline, because every operation ends within the client's timeout.
    private async Task AwaitOperationsAsync(int count)
    {
        var target = Operations + count;
        while (Operations < target)
        {
            Assert.False(_running.All(client => client.IsCompleted), "All clients stopped before the operations completed.");
            await Task.Delay(2);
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
                var get = _recorder.Call(Operation.Get(number, key));
                _recorder.Return(
                    get,
                    ToResponse(await client.GetAsync(key), e =>
                        Response.Read(e?.Text, e is null ? null : ToHistoryVersion(e.Version))
                    )
                );
                break;
            case < 6:
                var put = _recorder.Call(Operation.Put(number, key, value));
                _recorder.Return(put, ToResponse(await client.PutAsync(key, value), v => Response.Written(ToHistoryVersion(v))));
                break;
            case 6:
                var getAndPut = _recorder.Call(Operation.PutReturningOld(number, key, value));
                _recorder.Return(getAndPut, ToResponse(await client.GetAndPutAsync(key, value), FromReplaceResult));
                break;
            case 7:
                var delete = _recorder.Call(Operation.Delete(number, key));
                _recorder.Return(delete, ToResponse(await client.DeleteAsync(key), _ => Response.Written()));
                break;
            case 8:
                var expected = (await client.GetAsync(key)) is Done<Entry?> { Value: { } entry } ? entry.Text : null;
                var cas = _recorder.Call(Operation.CompareAndSet(number, key, expected, value));
                _recorder.Return(
                    cas,
                    ToResponse(
                        await client.CompareAndSetAsync(
                            key,
                            expected is null ? default(StoreValue?) : StoreValue.FromString(expected),
                            StoreValue.FromString(value)
                        ),
                        s => s.Swapped ? Response.Swapped(ToHistoryVersion(s.Version)) : Response.NotSwapped()
                    )
                );
                break;
            case 9:
                var getAndDelete = _recorder.Call(Operation.DeleteReturningOld(number, key));
                var deleted = await client.GetAndDeleteAsync(key);
                _recorder.Return(getAndDelete, ToResponse(deleted, r => FromReplaceResult(r) with { Version = null }));
                break;
            case 10:
                var known = (await client.GetAsync(key)) is Done<Entry?> { Value: { } read } ? read.Version : default;
                var casByVersion = _recorder.Call(Operation.CompareAndSetByVersion(number, key, ToHistoryVersion(known), value));
                _recorder.Return(
                    casByVersion,
                    ToResponse(await client.CompareAndSetAsync(key, known, value), FromCompareAndSetResult)
                );
                break;
            default:
                var counter = string.Create(
                    CultureInfo.InvariantCulture,
                    $"{_prefix}counter{random.Next(Math.Max(3, _keys / 10))}"
                );
                var add = _recorder.Call(Operation.Increment(number, counter, 1));
                _recorder.Return(add, ToResponse(await client.IncrementAsync(counter), n => Response.Incremented(n)));
                break;
        }
    }

    private static Response FromReplaceResult(ReplaceResult replaced)
    {
        var version = ToHistoryVersion(replaced.Version);
        if (!replaced.IsPreviousValueKnown)
            return Response.PreviousValueUnknown(version);
        return Response.WithPreviousValue(
            replaced.PreviousValue is { } old ? System.Text.Encoding.UTF8.GetString(old.Span) : null,
            version
        );
    }

    private static Response FromCompareAndSetResult(CompareAndSetResult swap) =>
        swap.Swapped ? Response.Swapped(ToHistoryVersion(swap.Version))
        : swap.Current is { } current ? Response.NotSwappedWithCurrent(current.Text, ToHistoryVersion(current.Version))
        : Response.NotSwapped();

    private static Response ToResponse<T>(FirecloudResult<T> response, Func<T, Response> done) =>
        response switch
        {
            Done<T> result => done(result.Value),
            Refused<T> => Response.Refused,
            _ => Response.Unknown,
        };

    private static HistoryVersion? ToHistoryVersion(Firecloud.Protocol.Model.RecordVersion version) =>
        version.IsNone
            ? null
            : new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            );
}
