using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.Client.Watches;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Collects the latest reported change of each key of a cluster that has one of the given stored prefixes.</summary>
internal sealed class ClusterChanges(FirecloudClient client, byte[][] prefixes) : IAsyncDisposable
{
    private readonly ConcurrentDictionary<Key, (RecordVersion Version, bool IsDeleted)> _changes = [];
    private readonly TaskCompletionSource _started = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _stop = new();
    private Task _watch = Task.CompletedTask;
    private bool _hasGap;

    /// <summary>Starts to watch. Every write after the completion of the task is reported.</summary>
    public async Task StartAsync(CancellationToken stop)
    {
        _watch = WatchAsync();
        await await Task.WhenAny(_started.Task, _watch).WaitAsync(stop);
    }

    /// <summary>Returns true if changes may have been missed since the previous call. Throws if the watch failed.</summary>
    public async Task<bool> TakeGapAsync()
    {
        if (_watch.IsCompleted)
            await _watch;
        return Interlocked.Exchange(ref _hasGap, false);
    }

    /// <summary>Returns the changes since the previous call. A version is none if it is not known.</summary>
    public IEnumerable<(Key Key, RecordVersion Version, bool IsDeleted)> Take()
    {
        foreach (var key in _changes.Keys)
        {
            if (_changes.TryRemove(key, out var change))
                yield return (key, change.Version, change.IsDeleted);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _watch.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    private async Task WatchAsync()
    {
        var name = prefixes is [var only] ? DatabaseKeys.ToName(only) : [];
        var request = new WatchRequest(name, 0, 0, null) { InAllDatabases = true };
        var options = new WatchOptions { OnlyChanges = true, NeedsValue = _ => false };
        await foreach (var change in FirecloudWatches.RunAsync(client.Operations, request, options, _stop.Token))
        {
            if (change.Kind == WatchEventKind.CaughtUp)
                _started.TrySetResult();
            else if (change.Kind == WatchEventKind.Gap)
                Volatile.Write(ref _hasGap, true);
            else if (IsSelected(change.Key.Bytes))
                _changes[new Key(change.Key.Bytes)] = (change.Version, change.Kind == WatchEventKind.Deleted);
        }
    }

    private bool IsSelected(byte[] key) =>
        Array.Exists(prefixes, prefix =>
            key.AsSpan().StartsWith(prefix) && DatabaseKeys.GetNumber(key) == DatabaseKeys.GetNumber(prefix)
        );
}
