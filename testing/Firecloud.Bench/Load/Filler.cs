using System.Diagnostics;
using Firecloud.Bench.Peers;
using Firecloud.Testing;

namespace Firecloud.Bench.Load;

/// <summary>Preloads a store by writing each key once, with many puts in flight.</summary>
internal sealed class Filler : ICaller
{
    private const int MostConnections = 64;
    private const long MostBytesUnderWay = 8 << 20;
    private const int MostFailures = 100;

    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Dictionary<Call, IConnection> _connections = [];
    private readonly int _end;
    private int _next;
    private int _underWay;
    private int _failures;
    private string? _why;

    private Filler(int first, int count) => (_next, _end) = (first - 1, first + count);

    /// <summary>Writes a range of keys so that later gets and compare-and-set calls find them. Failed puts are retried.</summary>
    /// <param name="peer">The store to preload.</param>
    /// <param name="first">The index of the first key.</param>
    /// <param name="count">The number of keys to write.</param>
    /// <param name="bytes">The value size, in bytes.</param>
    /// <param name="most">The maximum number of puts in flight, or null to use the store's default.</param>
    /// <returns>The time from the first put to the last response, in seconds.</returns>
    /// <exception cref="SetupException">One hundred puts failed.</exception>
    public static async Task<double> FillAsync(IPeer peer, int first, int count, int bytes, int? most = null)
    {
        var filler = new Filler(first, count);
        var underWay = (int)Math.Clamp(MostBytesUnderWay / bytes, 1, Math.Min(most ?? peer.FillDepth, count));
        var connections = await peer.ConnectAsync(Math.Min(MostConnections, underWay), new Dataset(bytes));
        for (var i = 0; i < underWay; i++)
        {
            var call = new Call(filler) { Kind = Kind.Put, Key = Interlocked.Increment(ref filler._next) };
            filler._connections.Add(call, connections[i % connections.Count]);
        }
        filler._underWay = underWay;
        var clock = Stopwatch.StartNew();
        foreach (var (call, connection) in filler._connections)
            connection.Begin(call);
        await filler._ended.Task;
        var seconds = clock.Elapsed.TotalSeconds;
        foreach (var connection in connections)
            await connection.DisposeAsync();
        if (filler._failures >= MostFailures)
            throw new SetupException(
                $"Cannot preload the store: {filler._failures} of {count} puts failed. Last error: {filler._why ?? "none"}"
            );
        return seconds;
    }

    public void Ended(Call call, bool done)
    {
        if (!done)
            _why = call.Why;
        if (!done && Interlocked.Increment(ref _failures) < MostFailures)
        {
            // Retry on the thread pool, because the call may have completed synchronously.
            ThreadPool.UnsafeQueueUserWorkItem(_ => _connections[call].Begin(call), null);
            return;
        }
        call.Key = Interlocked.Increment(ref _next);
        if (call.Key < _end && Volatile.Read(ref _failures) < MostFailures)
            _connections[call].Begin(call);
        else if (Interlocked.Decrement(ref _underWay) == 0)
            _ended.TrySetResult();
    }
}
