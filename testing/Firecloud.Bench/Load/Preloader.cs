using System.Diagnostics;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Load;

/// <summary>Preloads a store by writing each key once, with many puts in flight.</summary>
internal sealed class Preloader : ICaller
{
    private const int DefaultInFlight = 1024;
    private const int MaxConnections = 64;
    private const long MaxBytesInFlight = 8 << 20;
    private const int MaxFailures = 100;

    private readonly TaskCompletionSource _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Dictionary<Call, IConnection> _connections = [];
    private readonly int _end;
    private int _next;
    private int _inFlight;
    private int _failures;
    private string? _lastError;

    private Preloader(int first, int count) => (_next, _end) = (first - 1, first + count);

    /// <summary>Preloads a range of keys, using the default dataset for the given value size in bytes.</summary>
    /// <returns>The time from the first put to the last response, in seconds.</returns>
    public static Task<double> FillAsync(
        IBenchmarkStore peer,
        int first,
        int count,
        int bytes,
        int maxInFlight = DefaultInFlight
    ) => FillAsync(peer, first, count, new Dataset(bytes), maxInFlight);

    /// <summary>Writes a range of keys so that later gets find them. Failed puts are retried.</summary>
    /// <param name="peer">The store to preload.</param>
    /// <param name="first">The index of the first key.</param>
    /// <param name="count">The number of keys to write.</param>
    /// <param name="data">The keys and values.</param>
    /// <param name="maxInFlight">The maximum number of puts in flight.</param>
    /// <returns>The time from the first put to the last response, in seconds.</returns>
    /// <exception cref="SetupException">One hundred puts failed.</exception>
    public static async Task<double> FillAsync(
        IBenchmarkStore peer,
        int first,
        int count,
        Dataset data,
        int maxInFlight = DefaultInFlight
    )
    {
        var preloader = new Preloader(first, count);
        var inFlight = (int)Math.Clamp(MaxBytesInFlight / data.Bytes, 1, Math.Min(maxInFlight, count));
        var connections = await peer.ConnectAsync(Math.Min(MaxConnections, inFlight), data);
        for (var i = 0; i < inFlight; i++)
        {
            var call = new Call(preloader) { Kind = Kind.Put, Key = Interlocked.Increment(ref preloader._next) };
            preloader._connections.Add(call, connections[i % connections.Count]);
        }
        preloader._inFlight = inFlight;
        var clock = Stopwatch.StartNew();
        foreach (var (call, connection) in preloader._connections)
            connection.Send(call);
        await preloader._completion.Task;
        var seconds = clock.Elapsed.TotalSeconds;
        foreach (var connection in connections)
            await connection.DisposeAsync();
        if (preloader._failures >= MaxFailures)
            throw new SetupException(
                $"Cannot preload the store: {preloader._failures} of {count} puts failed. Last error: {preloader._lastError ?? "none"}"
            );
        return seconds;
    }

    public void OnCompleted(Call call, bool succeeded)
    {
        if (!succeeded)
            _lastError = call.FailureReason;
        if (!succeeded && Interlocked.Increment(ref _failures) < MaxFailures)
        {
            // Retry on the thread pool, because the call may have completed synchronously.
            ThreadPool.UnsafeQueueUserWorkItem(_ => _connections[call].Send(call), null);
            return;
        }
        call.Key = Interlocked.Increment(ref _next);
        if (call.Key < _end && Volatile.Read(ref _failures) < MaxFailures)
            _connections[call].Send(call);
        else if (Interlocked.Decrement(ref _inFlight) == 0)
            _completion.TrySetResult();
    }
}
