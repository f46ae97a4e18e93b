using System.Collections.Concurrent;
using Firecloud.Protocol.Messages;

namespace Firecloud.Client.Calls;

/// <summary>The state that all watches of one client share. This class is thread-safe.</summary>
/// <param name="nodes">The client's helper for sending requests to individual nodes.</param>
internal sealed class SharedWatches(NodeCalls nodes)
{
    private const int MaxWatchedLocks = 32;

    private readonly Dictionary<(string Node, ulong Channel, long After, bool WaitsLonger), Task<object>> _inFlightRequests = [];
    private int _stalledCount;

    /// <summary>
    /// Gets the semaphore that limits how many locks the client watches at a time. The limit is needed because a node allows only
    /// a limited number of watches.
    /// </summary>
    public SemaphoreSlim LockWatchSlots { get; } = new(MaxWatchedLocks);

    /// <summary>Gets the queue of the watches that are starting or have lost their node.</summary>
    public WatchTurns Starts { get; } = new(concurrentTurns: 256);

    /// <summary>Gets the queue of the watches that no node has accepted.</summary>
    public WatchTurns Retries { get; } = new(concurrentTurns: 8);

    /// <summary>Gets the watches that are currently stalled, each with a message for the health check.</summary>
    public ConcurrentDictionary<object, string> Stalled { get; } = [];

    /// <summary>Changes and returns the number of <see cref="Stalled"/> watches, without locking that dictionary.</summary>
    public int CountStalled(int change) => Interlocked.Add(ref _stalledCount, change);

    /// <summary>
    /// Sends a watch request to a node. If another watch is already waiting for the same changes from that node, both watches
    /// share one request.
    /// </summary>
    /// <inheritdoc cref="NodeCalls.WatchAsync"/>
    public async Task<object> RequestAsync(
        string node,
        WatchRequest request,
        bool isLongPoll,
        TimeSpan timeout,
        CancellationToken stop
    )
    {
        if (request.Channel != 0)
        {
            var response = await GetOrStartRequest(node, request, isLongPoll, timeout, out var isInitiator)
                .WaitAsync(stop)
                .ConfigureAwait(false);
            // A response that opens a new watch channel depends on the sender's resume token, so it cannot be shared. In that
            // case, every watch except the sender falls through and sends its own request.
            if (isInitiator || response is not WatchResponse { IsNewChannel: true })
                return response;
        }
        return await nodes.WatchAsync(node, request, isLongPoll, timeout, stop).ConfigureAwait(false);
    }

    private Task<object> GetOrStartRequest(
        string node,
        WatchRequest request,
        bool isLongPoll,
        TimeSpan timeout,
        out bool isInitiator
    )
    {
        var requestKey = (node, request.Channel, request.After, request.ExtraWaitMs > 0);
        lock (_inFlightRequests)
        {
            isInitiator = !_inFlightRequests.TryGetValue(requestKey, out var response);
            if (response is null)
            {
                response = Task.Run(SendSharedRequestAsync);
                _inFlightRequests[requestKey] = response;
                response.Abandon(); // All of its watches may be cancelled before it fails.
            }
            return response;
        }

        async Task<object> SendSharedRequestAsync()
        {
            try
            {
                return await nodes.WatchAsync(node, request, isLongPoll, timeout).ConfigureAwait(false);
            }
            finally
            {
                lock (_inFlightRequests)
                    _inFlightRequests.Remove(requestKey);
            }
        }
    }
}
