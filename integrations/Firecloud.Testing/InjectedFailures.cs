using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Testing;

/// <summary>Decides which client requests fail. This class is thread-safe.</summary>
internal sealed class InjectedFailures
{
    private readonly Lock _gate = new();

    // The writes that end with an unknown outcome, and whether each one is applied. A client may send a request several times
    // and to several nodes, and every attempt must be treated alike.
    private readonly Dictionary<RequestId, bool> _unknownWrites = [];

    // The keys that store the outcomes of transactions with an injected unknown outcome. The committing client is blocked from
    // reading them, so that it cannot resolve the outcome. Nodes can still read them.
    private readonly HashSet<(ulong Client, Key Slot)> _hiddenSlots = [];
    private ulong _localRequests;
    private long _remainingWrites;
    private bool _appliesWrites;
    private bool _isQuorumLost;

    public bool IsQuorumLost
    {
        get
        {
            lock (_gate)
                return _isQuorumLost;
        }
    }

    public void LoseQuorum()
    {
        lock (_gate)
            _isQuorumLost = true;
    }

    public void MakeWriteOutcomesUnknown(bool applied, long count)
    {
        lock (_gate)
        {
            _appliesWrites = applied;
            _remainingWrites = count;
        }
    }

    public void Clear()
    {
        lock (_gate)
        {
            _isQuorumLost = false;
            _remainingWrites = 0;
        }
    }

    /// <summary>Returns the status with which a request fails, or null if the node should execute the request.</summary>
    public ReplyStatus? OnRequest(RequestId id, Key key, Operation operation)
    {
        lock (_gate)
        {
            if (_isQuorumLost)
                return ReplyStatus.NoQuorum;
            if (_remainingWrites > 0 && CountsAsWrite(key, operation) && _unknownWrites.TryAdd(id, _appliesWrites))
            {
                _remainingWrites--;
                if (TransactionKeys.IsSlot(key.Span))
                    _hiddenSlots.Add((id.Client, key));
            }
            if (_hiddenSlots.Contains((id.Client, key)))
                _unknownWrites.TryAdd(id, false);
            return _unknownWrites.TryGetValue(id, out var isApplied) && !isApplied ? ReplyStatus.Unknown : null;
        }
    }

    /// <summary>Creates an ID for a Redis client's request, which is intercepted before the node has assigned it one.</summary>
    public RequestId CreateLocalId() => new(0, Interlocked.Increment(ref _localRequests));

    /// <summary>Returns true if the client must not receive the result of an executed request.</summary>
    public bool IsOutcomeHidden(RequestId id, Outcome outcome)
    {
        lock (_gate)
        {
            // The client will retry this write as a transaction, so save the injected failure for that transaction's commit.
            if (outcome == Outcome.NeedsTree && _unknownWrites.Remove(id))
                _remainingWrites++;
            return _unknownWrites.ContainsKey(id);
        }
    }

    // Only a transaction's commit counts as a write, so that each transaction consumes one injected failure.
    private static bool CountsAsWrite(Key key, Operation operation) =>
        operation is { IsRead: false, Step: null }
        && !PageKeys.Contains(key.Span)
        && (!TransactionKeys.IsSlot(key.Span) || CommitRecord.IsCommit(operation.Value));
}
