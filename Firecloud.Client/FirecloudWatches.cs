using System.Runtime.CompilerServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>The kind of a <see cref="WatchEvent"/>.</summary>
public enum WatchEventKind
{
    /// <summary>
    /// A key has been set to the value in the event. The key may have changed again since the event was produced.
    /// </summary>
    Set = 1,

    /// <summary>A key was deleted or has expired.</summary>
    Deleted = 2,

    /// <summary>The watch has delivered the existing state. All following events are changes.</summary>
    CaughtUp = 3,

    /// <summary>
    /// Changes may have been missed. Unless <see cref="WatchOptions.OnlyChanges"/> is set, the watch lists all existing keys
    /// again, followed by <see cref="CaughtUp"/>. Discard any cached key that is not listed.
    /// </summary>
    Gap = 4,
}

/// <summary>An event that a watch delivers.</summary>
/// <param name="Kind">The kind of the event.</param>
/// <param name="Key">The affected key. The key is empty for CaughtUp and Gap events.</param>
/// <param name="Entry">The value and version of the key for a Set event; otherwise null.</param>
public readonly record struct WatchEvent(WatchEventKind Kind, StoreKey Key, Entry? Entry)
{
    /// <summary>
    /// Gets a token with which a new watch of the same prefix can resume after this event, even after a process restart. Pass the
    /// token as <see cref="WatchOptions.ResumeAfter"/>. The token is null if the watch cannot resume from this event; keep the
    /// previous token in that case.
    /// </summary>
    public string? ResumeToken { get; init; }

    /// <summary>Gets the version of the value or of the deletion, or none if the version is not known.</summary>
    internal RecordVersion Version { get; init; }

    /// <summary>Gets a value indicating whether a Deleted event was caused by an expiration.</summary>
    internal bool HasExpired { get; init; }

    /// <summary>
    /// Gets a value indicating whether a Set event has no entry, because <see cref="WatchOptions.NeedsValue"/> returned false.
    /// </summary>
    internal bool IsValueOmitted => Kind == WatchEventKind.Set && Entry is null;
}

/// <summary>The options that control how a watch starts.</summary>
public sealed record WatchOptions
{
    /// <summary>
    /// Gets a value indicating whether the watch skips the listing of existing keys, both at the start and after a
    /// <see cref="WatchEventKind.Gap"/>. Use this option for cache invalidation.
    /// </summary>
    public bool OnlyChanges { get; init; }

    /// <summary>
    /// Gets the <see cref="WatchEvent.ResumeToken"/> from which to resume, or null to start a new watch. A resumed watch delivers
    /// the changes since that event, or a <see cref="WatchEventKind.Gap"/> if those changes are no longer available.
    /// </summary>
    public string? ResumeAfter { get; init; }

    /// <summary>
    /// Gets a callback that receives an error message every 6 s while no node serves the watch. If the callback throws, the watch
    /// ends.
    /// </summary>
    internal Action<string>? OnStall { get; init; }

    /// <summary>
    /// Gets a callback that is invoked after each response from a node. A response arrives at least every 3 s, even if no key has
    /// changed.
    /// </summary>
    internal Func<Task>? OnProgress { get; init; }

    /// <summary>Gets the keys that a watch of a prefix may read and report, or null if the watch is not restricted.</summary>
    internal RangeScope? Scope { get; init; }

    /// <summary>
    /// Gets a function that decides whether a changed value that is too large for a notification is read. Null reads all values.
    /// </summary>
    internal Func<Key, bool>? NeedsValue { get; init; }

    /// <summary>Gets the number of changed keys whose values the watch reads and holds at a time.</summary>
    internal int ReadBatchSize { get; init; } = 256;

    /// <summary>An <see cref="OnStall"/> handler that ends the watch with a <see cref="FirecloudException"/>.</summary>
    internal static void FailOnStall(string message) => throw new FirecloudRefusedException(message);
}

/// <summary>Runs watches. <see cref="IFirecloudClient.WatchAsync"/> describes the guarantees.</summary>
internal static class FirecloudWatches
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    // A healthy node responds within 3 s, even if no key has changed.
    private static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(4);

    // The resume token of gap events and of the events that list existing keys. Resuming from this token always produces a gap
    // event, so a caller that was interrupted during the listing cannot silently miss keys.
    private static readonly string GapToken = WatchTokens.Format(new WatchToken([]));

    public static IAsyncEnumerable<WatchEvent> WatchPrefixAsync(
        FirecloudClient client,
        string prefix,
        WatchOptions? options,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(prefix);
        ObjectDisposedException.ThrowIf(!client.IsOpen, client);
        return RunAsync(client, new WatchRequest(StoreKey.FromString(prefix).Bytes, 0, 0, null), options, cancellationToken);
    }

    public static IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        FirecloudClient client,
        StoreKey key,
        WatchOptions? options,
        CancellationToken cancellationToken
    ) =>
        key.ValidationError is { } error
            ? throw new ArgumentException(error, nameof(key))
            : RunAsync(client, new WatchRequest(key.Bytes, 0, 0, null) { IsExactKey = true }, options, cancellationToken);

    public static async IAsyncEnumerable<WatchEvent> RunAsync(
        FirecloudClient client,
        WatchRequest watchRequest,
        WatchOptions? options,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        // When the enumeration ends, for example because OnStall throws, this linked token cancels any request that is still in
        // flight.
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        try
        {
            await foreach (
                var next in ReadEventsAsync(client, watchRequest, options ?? new WatchOptions(), stop.Token).ConfigureAwait(false)
            )
                yield return next;
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
        }
    }

    private static async IAsyncEnumerable<WatchEvent> ReadEventsAsync(
        FirecloudClient client,
        WatchRequest watchRequest,
        WatchOptions options,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        var (nodes, monitor) = (
            new NodeFailover(client, AttemptTimeout),
            new StallMonitor(client, watchRequest, options.OnStall)
        );
        var filter = options.Scope?.GetWatchFilter(watchRequest.Prefix) ?? [];
        var reader = new WatchReader(watchRequest with { Token = WatchTokens.Parse(options.ResumeAfter), Filter = filter });
        for (var isFirst = options.ResumeAfter is null; ; isFirst = false)
        {
            var response = await monitor
                .WaitAsync(nodes.RequestAsync(reader.NextRequest, cancellationToken), () => nodes.LastError)
                .ConfigureAwait(false);
            var (changes, keysToRead) = reader.ProcessResponse(response, client.Time.MonotonicMs(), options.NeedsValue);
            if (options.Scope is { } scope)
                (changes, keysToRead) = ([.. changes.Where(c => scope.Contains(c.Key))], [.. keysToRead.Where(scope.Contains)]);
            var isHeartbeat = response is { IsNewChannel: false, States.Count: 0 };
            var token = isHeartbeat || response.Token is null ? null : WatchTokens.Format(response.Token);
            if (reader.RequiresFullRead(response))
            {
                if (!isFirst)
                    yield return new WatchEvent(WatchEventKind.Gap, default, null) { ResumeToken = GapToken };
                if (!options.OnlyChanges)
                {
                    var watched = KeyInterval.ForPrefix(watchRequest.Prefix);
                    var listing = watchRequest.IsExactKey
                        ? ReadAsync(client, monitor, [new Key(watchRequest.Prefix)], cancellationToken)
                        : (options.Scope?.GetParts(watched) ?? [watched])
                            .ToAsyncEnumerable()
                            .SelectMany(part => ListAsync(client, monitor, part, cancellationToken));
                    await foreach (var (key, result) in listing.ConfigureAwait(false))
                    {
                        if (result.Value is not null)
                            yield return CreateEvent(key, result) with
                            {
                                ResumeToken = GapToken,
                            };
                    }
                    reader.OnListed(client.Time.MonotonicMs());
                }
                yield return new WatchEvent(WatchEventKind.CaughtUp, default, null) { ResumeToken = token };
            }
            var events = changes.Select(CreateEvent).ToList();
            foreach (var batch in keysToRead.Chunk(options.ReadBatchSize))
            {
                // The last event carries the resume token, so it is held back until no further event follows.
                for (var i = 0; i < events.Count - 1; i++)
                    yield return events[i];
                events.RemoveRange(0, Math.Max(0, events.Count - 1));
                await foreach (var (key, result) in ReadAsync(client, monitor, batch, cancellationToken).ConfigureAwait(false))
                {
                    reader.OnRead(key, result.Value is null ? result.Chosen : result.Version, client.Time.MonotonicMs());
                    events.Add(CreateEvent(key, result));
                }
            }
            for (var i = 0; i < events.Count; i++)
                yield return i + 1 < events.Count ? events[i] : events[i] with { ResumeToken = token };
            if (options.OnProgress is { } onProgress)
                await onProgress().ConfigureAwait(false);
        }
    }

    private static WatchEvent CreateEvent(WatchedState state)
    {
        var result = new OperationResult(ResultKind.Done)
        {
            Value = state.Value,
            ValueKind = state.ValueKind,
            Version = state.Version,
            Chosen = state.Version,
            ExpiresAt = state.ExpiresAt,
            HasExpired = state.HasExpired,
        };
        return CreateEvent(state.Key, result) with { Kind = state.Exists ? WatchEventKind.Set : WatchEventKind.Deleted };
    }

    private static WatchEvent CreateEvent(Key key, in OperationResult result) =>
        ResultConverter.ToEntry(result) is { } entry
            ? new WatchEvent(WatchEventKind.Set, key.Bytes, entry) { Version = result.Version }
            : new WatchEvent(WatchEventKind.Deleted, key.Bytes, null) { Version = result.Chosen, HasExpired = result.HasExpired };

    // Lists the keys and values of an interval, and retries a failed page indefinitely.
    private static async IAsyncEnumerable<(Key Key, OperationResult Result)> ListAsync(
        FirecloudClient client,
        StallMonitor monitor,
        KeyInterval interval,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        var lastError = "";
        var timeoutMs = (int)Math.Max(AttemptTimeout.TotalMilliseconds, client.OperationTimeout.TotalMilliseconds);
        for (var remaining = interval; remaining is not null; )
        {
            var request = new RangeRequest(remaining, int.MaxValue, timeoutMs) { WithValues = true };
            var page = await monitor.WaitAsync(ReadPageAsync(request), () => lastError).ConfigureAwait(false);
            foreach (var entry in page.Entries)
                yield return (entry.Key, entry.ToResult());
            remaining = page.Remaining;
        }

        async Task<RangeResponse> ReadPageAsync(RangeRequest request)
        {
            while (true)
            {
                var page = await client.Ranges.ReadAsync(request, stop).ConfigureAwait(false);
                if (page.Refusal is not { } refusal)
                    return page;
                var isFinal = refusal.Reason is RefusalCode.BadRequest or RefusalCode.Cancelled or RefusalCode.PermissionDenied;
                if (!client.IsOpen || isFinal)
                    throw ResultConverter.GetException(refusal, stop)!;
                lastError = $"The keys cannot be listed. {refusal.Message}";
                await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
            }
        }
    }

    // Reads the given keys and retries failed reads indefinitely, because a watch must survive the temporary loss of a quorum.
    private static async IAsyncEnumerable<(Key Key, OperationResult Result)> ReadAsync(
        FirecloudClient client,
        StallMonitor monitor,
        Key[] keys,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        var lastError = "";
        foreach (var read in await monitor.WaitAsync(ReadAllAsync(keys), () => lastError).ConfigureAwait(false))
            yield return read;

        async Task<List<(Key Key, OperationResult Result)>> ReadAllAsync(Key[] remaining)
        {
            var done = new List<(Key Key, OperationResult Result)>();
            while (true)
            {
                // A node reports the key of a lock only to a watch of that lock, which must be able to read the key.
                var gets = Array.ConvertAll(remaining, k => (new StoreKey(k.Bytes) { AllowsLock = true }, ClientOperations.Get));
                var results = await client.RunAsync(gets, null, stop, isInternal: true).ConfigureAwait(false);
                stop.ThrowIfCancellationRequested();
                if (!client.IsOpen)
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
