using Akka.Actor;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>Executes the range requests of a client, and holds the state that they share. This class is thread-safe.</summary>
/// <param name="connection">The connection that knows the nodes.</param>
/// <param name="options">The options of the client.</param>
/// <param name="log">The log that observes each result.</param>
internal sealed class RangeCalls(IClusterConnection connection, FirecloudClientOptions options, ClientLog log)
{
    private const int MaxIdleChannels = 256;
    private const int PreferenceMs = 5000;
    private const long Never = long.MaxValue;

    // The time without a report after which a missing quorum is forgotten. A waiting call reports it far more often.
    private const int NoQuorumExpiryMs = 1000;

    private readonly List<ReplyChannel> _idleChannels = [];
    private readonly Lock _noQuorumLock = new();
    private volatile Preference? _preference;
    private volatile bool _isClosed;
    private long _noQuorumSinceMs = Never;
    private long _noQuorumExpiresMs;

    public static long NowMs => TimeProvider.System.MonotonicMs();

    public IClusterConnection Connection => connection;

    /// <summary>Gets the reason why the client will never send another request, or null if it is usable.</summary>
    public string? PermanentError =>
        _isClosed ? "The client was closed." : connection.SystemTask.Exception?.InnerException?.Message;

    /// <summary>Reads the first keys of an interval. The task never faults, because the response describes any failure.</summary>
    /// <param name="request">The request, whose timeout covers all attempts.</param>
    /// <param name="cancellationToken">A token that cancels the request.</param>
    public async Task<RangeResponse> ReadAsync(RangeRequest request, CancellationToken cancellationToken)
    {
        using var call = new RangeCall(this, request);
        var response = await call.RunAsync(cancellationToken).ConfigureAwait(false);
        var result = response.Refusal ?? new OperationResult(ResultKind.Done);
        if (result.Kind == ResultKind.Done)
            Volatile.Write(ref _noQuorumSinceMs, Never);
        else
            connection.Outage?.OnResult(result);
        log.OnResult(result);
        return response;
    }

    /// <summary>Returns the nodes that may receive a request now, in the order in which to try them.</summary>
    public IReadOnlyList<string> GetUsableNodes(Membership members)
    {
        // The client of an embedded node uses only that node, as it does for all other operations.
        if (connection is LocalConnection)
            return [members.Nodes[0]];
        if (!members.IsAnyNodeReachable || !connection.SystemTask.IsCompletedSuccessfully)
            return [];
        var nodes = members.Nodes.Where(n => !members.Unreachable.Contains(n) && !members.Unverified.Contains(n)).ToList();
        if (_preference is { } preference && NowMs < preference.UntilMs && nodes.Remove(preference.Node))
            nodes.Insert(0, preference.Node);
        return nodes;
    }

    /// <summary>Tries a node first for a few seconds, so that the following pages do not wait for a failed node again.</summary>
    public void Prefer(string node) => _preference = new Preference(node, NowMs + PreferenceMs);

    /// <summary>Records that no node has a quorum, and returns true if that has been so for the whole grace period.</summary>
    public bool OnNoQuorum(long nowMs)
    {
        lock (_noQuorumLock)
        {
            if (nowMs >= _noQuorumExpiresMs)
                Volatile.Write(ref _noQuorumSinceMs, Never);
            _noQuorumExpiresMs = nowMs + NoQuorumExpiryMs;
            var sinceMs = Math.Min(nowMs, Interlocked.CompareExchange(ref _noQuorumSinceMs, nowMs, Never));
            return nowMs - sinceMs >= options.QuorumGrace.TotalMilliseconds;
        }
    }

    /// <summary>Returns an idle channel to a node from <see cref="GetUsableNodes"/>, or a new channel if none is idle.</summary>
    public ReplyChannel RentChannel(string node)
    {
        lock (_idleChannels)
        {
            // The most recently used channel is taken, because the transport caches only a few actor paths.
            if (_idleChannels.FindLastIndex(c => c.Node == node) is >= 0 and var index)
            {
                var channel = _idleChannels[index];
                _idleChannels.RemoveAt(index);
                return channel;
            }
        }
        return new ReplyChannel((ExtendedActorSystem)connection.SystemTask.Result, options.NodeSystemName, node);
    }

    /// <summary>Keeps a channel that has received its response for reuse.</summary>
    public void ReturnChannel(ReplyChannel channel)
    {
        lock (_idleChannels)
        {
            _idleChannels.Add(channel);
            TrimChannels();
        }
    }

    /// <summary>Refuses all pending and future requests, and removes the channels from the actor system.</summary>
    public void Close()
    {
        lock (_idleChannels)
        {
            _isClosed = true;
            TrimChannels();
        }
    }

    private void TrimChannels()
    {
        for (; _idleChannels.Count > (_isClosed ? 0 : MaxIdleChannels); _idleChannels.RemoveAt(0))
            _idleChannels[0].Close();
    }

    private sealed record Preference(string Node, long UntilMs);
}
