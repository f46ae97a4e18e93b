using System.Collections.Concurrent;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client;

/// <summary>The state that all watches of one client share. This class is thread-safe.</summary>
/// <param name="nodes">The client's helper for sending requests to individual nodes.</param>
internal sealed class SharedWatches(NodeCalls nodes)
{
    private const int MostLocks = 32;

    private readonly Dictionary<(string Node, ulong Channel, long After), Task<object>> _underWay = [];

    /// <summary>
    /// Gets the semaphore that limits the number of watched locks, because a client may hold more locks than a node allows it to
    /// watch.
    /// </summary>
    public SemaphoreSlim LockPlaces { get; } = new(MostLocks);

    /// <summary>Gets the watches that are currently stalled, each with a message for the health check.</summary>
    public ConcurrentDictionary<StallMonitor, string> Stalled { get; } = [];

    /// <summary>
    /// Sends a watch request to a node. Watches that are at the same position of the same channel on that node share one request.
    /// </summary>
    /// <inheritdoc cref="NodeCalls.AskAsync"/>
    public async Task<object> AskAsync(string node, WatchQuestion question, TimeSpan timeout, CancellationToken stop)
    {
        if (question.Channel != 0)
        {
            var answer = await Join(node, question, timeout, out var isOwn).WaitAsync(stop).ConfigureAwait(false);
            // A response that opens a new channel depends on the resume token of the watch that sent the request. Other watches
            // cannot use that response and send their own request.
            if (isOwn || answer is not WatchAnswer { Begins: true })
                return answer;
        }
        return await nodes.AskAsync(node, ActorNames.Clients, question, timeout, stop).ConfigureAwait(false);
    }

    private Task<object> Join(string node, WatchQuestion question, TimeSpan timeout, out bool isOwn)
    {
        var place = (node, question.Channel, question.After);
        lock (_underWay)
        {
            isOwn = !_underWay.TryGetValue(place, out var answer);
            return answer ?? (_underWay[place] = Task.Run(AskForAllAsync));
        }

        async Task<object> AskForAllAsync()
        {
            try
            {
                return await nodes.AskAsync(node, ActorNames.Clients, question, timeout).ConfigureAwait(false);
            }
            finally
            {
                lock (_underWay)
                    _underWay.Remove(place);
            }
        }
    }
}
