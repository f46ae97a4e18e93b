using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Queues the range page requests that a replica has not served yet. Pages are expensive, and readers retry or abandon late
/// requests. A slow replica that served every request would therefore increasingly delay its consensus responses.
/// </summary>
internal sealed class RangePageQueue
{
    /// <summary>
    /// The maximum number of queued requests per reader, beyond which the oldest is dropped. The limit exceeds the number of
    /// requests that a reader has in flight.
    /// </summary>
    public const int MaxPerReader = 4;

    private readonly List<RangePageRequest> _requests = [];

    public bool IsEmpty => _requests.Count == 0;

    public void Add(RangePageRequest request)
    {
        if (_requests.FindIndex(other => IsOfSameReader(other) && other.Nonce == request.Nonce) is >= 0 and var index)
        {
            _requests[index] = request;
            return;
        }
        if (_requests.Count(IsOfSameReader) == MaxPerReader)
            _requests.RemoveAt(_requests.FindIndex(IsOfSameReader));
        _requests.Add(request);

        // Re-replication counts as a separate reader, so that client reads from the same member cannot evict its request.
        bool IsOfSameReader(RangePageRequest other) =>
            other.From == request.From && other.IsForReReplication == request.IsForReReplication;
    }

    /// <summary>Removes and returns the oldest request, or returns null if there is none.</summary>
    public RangePageRequest? Take()
    {
        if (_requests is not [var oldest, ..])
            return null;
        _requests.RemoveAt(0);
        return oldest;
    }
}
