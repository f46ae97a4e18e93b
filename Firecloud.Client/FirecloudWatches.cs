using System.Runtime.CompilerServices;
using System.Text;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>What a watch tells.</summary>
public enum WatchEventKind
{
    /// <summary>A key has a value: this one, or it had it a moment ago.</summary>
    Set = 1,

    /// <summary>A key has no value any more.</summary>
    Deleted = 2,

    /// <summary>Everything up to here is told; what follows are changes.</summary>
    Current = 3,

    /// <summary>
    /// Changes may have been missed. All keys that are there follow, up to the next <see cref="Current"/>: forget any other.
    /// </summary>
    Gap = 4,
}

/// <summary>Something that a watch tells.</summary>
/// <param name="Kind">What.</param>
/// <param name="Key">The key; of Current and Gap none.</param>
/// <param name="Entry">Set: its value.</param>
public readonly record struct WatchEvent(WatchEventKind Kind, StoreKey Key, Entry? Entry)
{
    /// <summary>
    /// Where another watch of the same prefix can go on later, also after a restart: <see cref="WatchOptions.ResumeAfter"/>. Null where
    /// only the next event says so.
    /// </summary>
    public string? Token { get; init; }
}

/// <summary>How a watch begins.</summary>
public sealed record WatchOptions
{
    /// <summary>
    /// Tell no keys that were there before, neither at the beginning nor after a <see cref="WatchEventKind.Gap"/>: for who only forgets
    /// what he knew.
    /// </summary>
    public bool OnlyChanges { get; init; }

    /// <summary>A <see cref="WatchEvent.Token"/>: what has changed since is told, or a <see cref="WatchEventKind.Gap"/>.</summary>
    public string? ResumeAfter { get; init; }

    /// <summary>Called with an error message every 6 s while the watch is stalled. An exception ends the watch.</summary>
    internal Action<string>? OnStall { get; init; }

    /// <summary>Called after each response from a node, which arrives at least every 3 s even if no key has changed.</summary>
    internal Func<Task>? OnProgress { get; init; }

    /// <summary>An <see cref="OnStall"/> handler that ends the watch with a <see cref="FirecloudException"/>.</summary>
    internal static void FailOnStall(string message) => throw new FirecloudException(message);
}

/// <summary>Watches keys.</summary>
/// <remarks>
/// Every change is told, or a gap; of changes that follow each other quickly perhaps only the last one. A key's states come in
/// their order, and one may come twice. Whoever needs a value that is still there reads it.
/// A watch that no node has served for 6 s is stalled. It keeps retrying, and the client reports the stall to
/// <see cref="FirecloudClientOptions.Log"/> and to the health check.
/// </remarks>
public static class FirecloudWatches
{
    private const int ReadAtOnce = 256;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan AnswerTime = TimeSpan.FromSeconds(4); // a node says something within three seconds

    // The resume token of gap events and of the events that list existing keys. It contains no log positions, so a caller that
    // resumes from the middle of a listing (before the Current event) receives a gap instead of silently missing keys.
    private static readonly string GapToken = WatchTokens.Print(new WatchToken([]));

    /// <summary>
    /// Tells the keys that begin with a prefix, then each change. It goes on at other nodes by itself, for ever.
    /// </summary>
    /// <param name="client">The client.</param>
    /// <param name="prefix">"" for all.</param>
    /// <param name="options">How it begins.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <exception cref="ArgumentException">The prefix is longer than a key may be, or the token is none.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public static IAsyncEnumerable<WatchEvent> WatchAsync(
        this FirecloudClient client,
        string prefix = "",
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) => FollowAsync(client, new WatchQuestion(Encoding.UTF8.GetBytes(prefix), 0, 0, null), options, cancellationToken);

    /// <summary>The same for one key: longer ones that begin with it are not told.</summary>
    /// <param name="client">The client.</param>
    /// <param name="key">The key; it need not be there.</param>
    /// <param name="options">How it begins.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <exception cref="ArgumentException">The key is empty or too long, or the token is none.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public static IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        this FirecloudClient client,
        StoreKey key,
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) =>
        key.Bytes is { Length: > 0 } bytes
            ? FollowAsync(client, new WatchQuestion(bytes, 0, 0, null) { IsOneKey = true }, options, cancellationToken)
            : throw new ArgumentException("The key is empty; a key has at least one byte.", nameof(key));

    private static async IAsyncEnumerable<WatchEvent> FollowAsync(
        FirecloudClient client,
        WatchQuestion what,
        WatchOptions? options,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        // When the enumeration ends, for example because OnStall throws, this linked token cancels any request that is still in
        // flight.
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        try
        {
            await foreach (var next in EventsAsync(client, what, options ?? new WatchOptions(), stop.Token).ConfigureAwait(false))
                yield return next;
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
        }
    }

    private static async IAsyncEnumerable<WatchEvent> EventsAsync(
        FirecloudClient client,
        WatchQuestion what,
        WatchOptions options,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        var (nodes, monitor) = (new AnyNode(client, AnswerTime), new StallMonitor(client, what, options.OnStall));
        var reader = new WatchReader(what with { Token = WatchTokens.Parse(options.ResumeAfter) });
        for (var isFirst = options.ResumeAfter is null; ; isFirst = false)
        {
            var answer = await RequestAsync<WatchAnswer>(nodes, monitor, reader.Question, cancellationToken)
                .ConfigureAwait(false);
            var (news, toRead) = reader.Take(answer, client.Time.MonotonicMs());
            var isHeartbeat = answer is { Begins: false, States.Count: 0 };
            var token = isHeartbeat || answer.Token is null ? null : WatchTokens.Print(answer.Token);
            if (reader.MustList(answer))
            {
                if (!isFirst)
                    yield return new WatchEvent(WatchEventKind.Gap, default, null) { Token = GapToken };
                if (!options.OnlyChanges)
                {
                    var all = what.IsOneKey
                        ? ReadAsync(client, monitor, [new Key(what.Prefix)], cancellationToken)
                        : ListAsync(client, nodes, monitor, reader, cancellationToken);
                    await foreach (var (key, result) in all.ConfigureAwait(false))
                    {
                        if (result.Value is not null)
                            yield return EventOf(key, result) with
                            {
                                Token = GapToken,
                            };
                    }
                    reader.OnListed(client.Time.MonotonicMs());
                }
                yield return new WatchEvent(WatchEventKind.Current, default, null) { Token = token };
            }
            var events = news.Select(EventOf).ToList();
            await foreach (var (key, result) in ReadAsync(client, monitor, toRead, cancellationToken).ConfigureAwait(false))
            {
                reader.OnRead(key, result.Value is null ? result.Chosen : result.Version, client.Time.MonotonicMs());
                events.Add(EventOf(key, result));
            }
            for (var i = 0; i < events.Count; i++)
                yield return i + 1 < events.Count ? events[i] : events[i] with { Token = token };
            if (options.OnProgress is { } onProgress)
                await onProgress().ConfigureAwait(false);
        }
    }

    private static Task<T> RequestAsync<T>(AnyNode nodes, StallMonitor monitor, object request, CancellationToken stop) =>
        monitor.WaitAsync(nodes.AskAsync<T>(request, TimeSpan.MaxValue, stop), () => nodes.LastError);

    private static WatchEvent EventOf(WatchedState state) =>
        EventOf(
            state.Key,
            new OperationResult(ResultKind.Done)
            {
                Value = state.Value,
                Version = state.Version,
                ExpiresAt = state.ExpiresAt,
            }
        );

    private static WatchEvent EventOf(Key key, in OperationResult result) =>
        Answers.EntryOf(result) is { } entry
            ? new WatchEvent(WatchEventKind.Set, key.Bytes, entry)
            : new WatchEvent(WatchEventKind.Deleted, key.Bytes, null);

    private static async IAsyncEnumerable<(Key Key, OperationResult Result)> ListAsync(
        FirecloudClient client,
        AnyNode nodes,
        StallMonitor monitor,
        WatchReader reader,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        for (var cursor = 0L; ; )
        {
            var question = new KeysQuestion(cursor, ReadAtOnce, reader.Question.Prefix);
            var page = await RequestAsync<KeysAnswer>(nodes, monitor, question, stop).ConfigureAwait(false);
            await foreach (var read in ReadAsync(client, monitor, page.Keys, stop).ConfigureAwait(false))
                yield return read;
            cursor = page.Cursor;
            if (cursor == 0)
                yield break;
        }
    }

    // A key that can't be read now will be: a watch does not end because members are away.
    private static async IAsyncEnumerable<(Key Key, OperationResult Result)> ReadAsync(
        FirecloudClient client,
        StallMonitor monitor,
        IReadOnlyList<Key> keys,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        var lastError = "";
        foreach (var part in keys.Chunk(ReadAtOnce))
        {
            foreach (var read in await monitor.WaitAsync(ReadAllAsync(part), () => lastError).ConfigureAwait(false))
                yield return read;
        }

        async Task<List<(Key Key, OperationResult Result)>> ReadAllAsync(Key[] left)
        {
            var done = new List<(Key Key, OperationResult Result)>();
            while (true)
            {
                (StoreKey, Operation)[] gets = [.. left.Select(k => ((StoreKey)k.Bytes, FirecloudClient.Get))];
                var results = await client.RunAsync(gets, null, stop).ConfigureAwait(false);
                stop.ThrowIfCancellationRequested();
                if (!client.IsOpen)
                    throw new FirecloudException("The client was closed.");
                var reads = left.Zip(results).ToArray();
                done.AddRange(reads.Where(r => r.Second.Kind == ResultKind.Done));
                var failed = Array.FindAll(reads, r =>
                    r.Second is { Kind: not ResultKind.Done, Reason: not RefusalReason.BadRequest }
                );
                if (failed.Length == 0)
                    return done;
                left = [.. failed.Select(r => r.First)];
                lastError = $"A key cannot be read. {failed[0].Second.Message}";
                await Task.Delay(Pause, stop).ConfigureAwait(false);
            }
        }
    }
}
