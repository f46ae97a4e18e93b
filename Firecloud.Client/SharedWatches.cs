using System.Collections.Concurrent;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client;

/// <summary>The state that all watches of one client share. This class is thread-safe.</summary>
/// <param name="nodes">The client's helper for sending requests to individual nodes.</param>
internal sealed class SharedWatches(NodeCalls nodes)
{
    private const int MaxWatchedLocks = 32;

    private readonly Dictionary<(string Node, ulong Channel, long After), Task<object>> _inFlightRequests = [];

    /// <summary>
    /// Gets the semaphore that limits the number of watched locks, because a client may hold more locks than a node allows it to
    /// watch.
    /// </summary>
    public SemaphoreSlim LockWatchSlots { get; } = new(MaxWatchedLocks);

    /// <summary>Gets the watches that are currently stalled, each with a message for the health check.</summary>
    public ConcurrentDictionary<StallMonitor, string> Stalled { get; } = [];

    /// <summary>
    /// Sends a watch request to a node. Watches that are at the same position of the same channel on that node share one request.
    /// </summary>
    /// <inheritdoc cref="NodeCalls.RequestAsync"/>
    public async Task<object> RequestAsync(string node, WatchRequest request, TimeSpan timeout, CancellationToken stop)
    {
        if (request.Channel != 0)
        {
            var response = await GetOrStartRequest(node, request, timeout, out var isInitiator)
                .WaitAsync(stop)
                .ConfigureAwait(false);
            // A response that opens a new channel is valid only for the watch that sent the request, because it depends on that
            // watch's resume token. Each of the other watches must send its own request.
            if (isInitiator || response is not WatchResponse { IsNewChannel: true })
                return response;
        }
        return await nodes.RequestAsync(node, ActorNames.Clients, request, timeout, stop).ConfigureAwait(false);
    }

    private Task<object> GetOrStartRequest(string node, WatchRequest request, TimeSpan timeout, out bool isInitiator)
    {
        var requestKey = (node, request.Channel, request.After);
        lock (_inFlightRequests)
        {
            isInitiator = !_inFlightRequests.TryGetValue(requestKey, out var response);
            return response ?? (_inFlightRequests[requestKey] = Task.Run(SendSharedRequestAsync));
        }

        async Task<object> SendSharedRequestAsync()
        {
            try
            {
                return await nodes.RequestAsync(node, ActorNames.Clients, request, timeout).ConfigureAwait(false);
            }
            finally
            {
                lock (_inFlightRequests)
                    _inFlightRequests.Remove(requestKey);
            }
        }
    }
}
