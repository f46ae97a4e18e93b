using System.Collections.Concurrent;
using Firecloud.Client;

namespace Firecloud.Lab.Cells;

/// <summary>
/// Writes keys in the moving shards once each, and reads them only at the end. No request overwrites these keys or makes the
/// target cell fetch them on demand, so they reveal any record that a move's background copy has missed.
/// </summary>
internal sealed class Ledger(FirecloudClient client) : IAsyncDisposable
{
    private const int InitialKeys = 1500;
    private static readonly TimeSpan WriteInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan BulkTimeout = TimeSpan.FromSeconds(30);
    private static readonly ParallelOptions Bulk = new() { MaxDegreeOfParallelism = 128 };

    private readonly ConcurrentQueue<string> _acknowledged = [];
    private readonly CancellationTokenSource _stop = new();
    private Task _writing = Task.CompletedTask;

    /// <summary>Gets the number of acknowledged writes.</summary>
    public int Count => _acknowledged.Count;

    /// <summary>
    /// Writes enough keys that copying the shards takes noticeable time, and then keeps writing in the background.
    /// </summary>
    public async Task StartAsync(TimeSpan timeout)
    {
        await Parallel.ForAsync(0, InitialKeys, Bulk, async (i, _) => await WriteAsync(i, BulkTimeout));
        _writing = Task.Run(async () =>
        {
            for (var i = InitialKeys; !_stop.IsCancellationRequested; i++, await Task.Delay(WriteInterval))
                await WriteAsync(i, timeout);
        });
    }

    /// <summary>Stops writing, and returns a description of each acknowledged write that cannot be read.</summary>
    public async Task<IReadOnlyList<string>> StopAsync()
    {
        await _stop.CancelAsync();
        await _writing;
        var lost = new ConcurrentQueue<string>();
        await Parallel.ForEachAsync(_acknowledged, Bulk, async (key, stop) =>
        {
            var result = await client.WithTimeout(BulkTimeout).GetAsync(key, cancellationToken: stop).AsResult();
            if (result is not Done<Entry?>({ } entry) || entry.Text != key)
                lost.Enqueue($"{key}: {result}");
        });
        return [.. lost];
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _writing;
        _stop.Dispose();
    }

    private async Task WriteAsync(int number, TimeSpan timeout)
    {
        var key = ShardGroups.GetKey(ShardGroups.Moving, $"ledger/{number}");
        if (await client.WithTimeout(timeout).PutAsync(key, key).AsResult() is Done<EntryVersion>)
            _acknowledged.Enqueue(key);
    }
}
