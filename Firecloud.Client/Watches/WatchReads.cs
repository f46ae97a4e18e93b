using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Watches;

/// <summary>Reads the keys of a watch, and converts their states to events.</summary>
internal static class WatchReads
{
    /// <summary>The time to wait for one node. A healthy node responds within 3 s, even if no key has changed.</summary>
    public static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(4);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    public static WatchEvent CreateEvent(WatchedState state)
    {
        var result = new OperationResult(ResultKind.Done)
        {
            Value = state.Value,
            ValueKind = state.ValueKind,
            Version = state.Version,
            Chosen = state.Version,
            ExpiresAt = state.ExpiresAt,
            HasExpired = state.HasExpired,
            Number = state.IsEvicted ? DedupEntry.Evicted : 0,
        };
        return CreateEvent(state.Key, result) with
        {
            Kind = state.Exists ? WatchEventKind.Set : WatchEventKind.Deleted,
            SkippedExpirations = state.SkippedExpirations,
        };
    }

    public static WatchEvent CreateEvent(Key key, in OperationResult result) =>
        ResultConverter.ToEntry(result) is { } entry
            ? new WatchEvent(WatchEventKind.Set, key.Span.ToArray(), entry) { Version = result.Version }
            : new WatchEvent(WatchEventKind.Deleted, key.Span.ToArray(), null)
            {
                Version = result.Chosen,
                HasExpired = result.HasExpired,
                IsEvicted = result.Number == DedupEntry.Evicted,
            };

    /// <summary>
    /// Asks one node after another for the cluster's ID until any of them responds. The ID that the client has cached is not
    /// sufficient, because a watch may reach a recreated cluster before the client has noticed the change.
    /// </summary>
    public static async Task<ulong> ReadClusterIdAsync(StoreOperations store, TimeSpan attemptTimeout, CancellationToken stop)
    {
        var clusterId = new TaskCompletionSource<ulong>(TaskCreationOptions.RunContinuationsAsynchronously);
        for (var attempt = 0; !clusterId.Task.IsCompleted; attempt++)
        {
            stop.ThrowIfCancellationRequested();
            store.ThrowIfClosed();
            var contacts = store.Nodes.Contacts;
            AskAsync(contacts[attempt % contacts.Count]).Abandon();
            await ((Task)clusterId.Task).WaitAsync(RetryDelay, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        return await clusterId.Task.ConfigureAwait(false);

        async Task AskAsync(string node)
        {
            var call = store.Nodes.RequestAsync(node, ActorNames.Clients, new ConfigurationRequest(), attemptTimeout, stop);
            if (await call.ConfigureAwait(false) is ConfigurationReply { ClusterId: not 0 } reply)
                clusterId.TrySetResult(reply.Configuration.GetClusterId(reply.ClusterId));
        }
    }

    /// <summary>Reads all watched keys. The result may include keys without a value.</summary>
    public static IAsyncEnumerable<(Key Key, OperationResult Result)> ListAsync(
        StoreOperations store,
        StallMonitor monitor,
        WatchRequest watch,
        RangeScope? scope,
        CancellationToken stop
    )
    {
        var watched = KeyInterval.ForPrefix(watch.Prefix);
        return watch.IsExactKey
            ? ReadKeyAsync()
            : (scope?.GetParts(watched) ?? [watched])
                .ToAsyncEnumerable()
                .SelectMany(part => ListAsync(store, monitor, part, stop));

        async IAsyncEnumerable<(Key Key, OperationResult Result)> ReadKeyAsync()
        {
            foreach (var read in await ReadAsync(store, monitor, [new Key(watch.Prefix)], stop).ConfigureAwait(false))
                yield return read;
        }
    }

    // Lists the keys and values of an interval, and retries a failed page indefinitely.
    private static async IAsyncEnumerable<(Key Key, OperationResult Result)> ListAsync(
        StoreOperations store,
        StallMonitor monitor,
        KeyInterval interval,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        var lastError = "";
        var timeoutMs = (int)Math.Max(AttemptTimeout.TotalMilliseconds, store.Timeout.TotalMilliseconds);
        for (var remaining = interval; remaining is not null; )
        {
            // A watch must start even on a slow link, and its events correct a listing from several instants.
            var request = new RangeRequest(remaining, int.MaxValue, timeoutMs)
            {
                WithValues = true,
                AcceptsParts = true,
            }.WithExtent(RangeExtent.Large);
            var page = await monitor.WaitAsync(ReadPageAsync(request), () => lastError).ConfigureAwait(false);
            foreach (var entry in page.Entries)
                yield return (entry.Key, entry.ToResult());
            remaining = page.Remaining;
        }

        async Task<RangeResponse> ReadPageAsync(RangeRequest request)
        {
            while (true)
            {
                var page = await store.Ranges.ReadAsync(request, stop).ConfigureAwait(false);
                if (page.Refusal is not { } refusal)
                    return page;
                var isFinal = refusal.Reason is RefusalCode.BadRequest or RefusalCode.Cancelled or RefusalCode.PermissionDenied;
                if (!store.IsOpen || isFinal)
                    throw ResultConverter.GetException(refusal, stop)!;
                lastError = $"The keys cannot be listed. {refusal.Message}";
                await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Reads keys and retries indefinitely, because a watch must survive the temporary loss of a quorum.</summary>
    public static Task<List<(Key Key, OperationResult Result)>> ReadAsync(
        StoreOperations store,
        StallMonitor monitor,
        Key[] keys,
        CancellationToken stop
    )
    {
        var lastError = "";
        return monitor.WaitAsync(ReadAllAsync(keys), () => lastError);

        async Task<List<(Key Key, OperationResult Result)>> ReadAllAsync(Key[] remaining)
        {
            var done = new List<(Key Key, OperationResult Result)>();
            while (true)
            {
                // Allow reserved lock keys. This is safe because a node reports a lock's key only to a watch on that lock.
                var gets = Array.ConvertAll(remaining, k => (new StoreKey(k.Bytes) { IsInternal = true }, ClientOperations.Get));
                var results = await store.RunBatchAsync(gets, store.Timeout, isInternal: true, stop).ConfigureAwait(false);
                stop.ThrowIfCancellationRequested();
                if (!store.IsOpen)
                    throw new FirecloudRefusedException("The client was closed.");
                if (Array.FindIndex(results, r => r.Reason == RefusalCode.PermissionDenied) is >= 0 and var denied)
                    throw ResultConverter.GetException(results[denied], stop)!;
                var reads = remaining.Zip(results).ToArray();
                done.AddRange(reads.Where(r => r.Second.Kind == ResultKind.Done));
                var failed = Array.FindAll(reads, r =>
                    r.Second is { Kind: not ResultKind.Done, Reason: not RefusalCode.BadRequest }
                );
                if (failed.Length == 0)
                    return done;
                remaining = [.. failed.Select(r => r.First)];
                lastError = $"A key cannot be read. {failed[0].Second.Message}";
                await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
            }
        }
    }
}
