using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Queues the range slice requests that a replica has not served yet. Slices are expensive, and readers retry or abandon late
/// requests. A slow replica that served every request would therefore increasingly delay its consensus responses.
/// </summary>
/// <param name="serve">The callback that serves a request.</param>
internal sealed class RangeSliceQueue(Action<RangeSliceRequest> serve) : IBulkTask
{
    /// <summary>
    /// The maximum number of queued requests per reader, beyond which the oldest is dropped. The limit covers the number of
    /// requests that a range reader has in flight. A stream has its own limit.
    /// </summary>
    public const int MaxPerReader = 4;

    private readonly List<RangeSliceRequest> _requests = [];

    public bool HasWork => _requests.Count > 0;

    public void Add(RangeSliceRequest request)
    {
        var index = _requests.FindIndex(other => IsOfSameReader(other) && other.Nonce == request.Nonce);
        if (index >= 0)
        {
            _requests[index] = request;
            return;
        }
        var limit = request.Content == RangeSliceContent.Records ? RecordStream.MaxRounds : MaxPerReader;
        if (_requests.Count(IsOfSameReader) >= limit)
            _requests.RemoveAt(_requests.FindIndex(IsOfSameReader));
        _requests.Add(request);

        bool IsOfSameReader(RangeSliceRequest other) => other.From == request.From && other.Reader == request.Reader;
    }

    /// <summary>Serves the oldest request.</summary>
    public void Step()
    {
        var oldest = _requests[0];
        _requests.RemoveAt(0);
        serve(oldest);
    }
}
