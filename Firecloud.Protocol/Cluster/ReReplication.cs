// Copies every value that was chosen in an earlier epoch to a quorum of the current epoch (see reconfiguration in
// docs/internals/protocol.md). The keys of all voting members are scanned without their values. If no quorum has accepted the
// newest version of a key, the key is read from its owner. That read is sufficient, because an owner completes a get only after a
// quorum of the current epoch has accepted the newest version.
//
// Pages and responses may be delayed, duplicated or lost, so OnTick retries requests. Pages from another epoch are ignored,
// because a member that has not installed the current epoch may still accept writes of the previous one.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>Copies every key to a quorum of the new configuration after a membership change.</summary>
/// <param name="configuration">The new configuration, in which a quorum must store every key.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class ReReplication(Configuration configuration, Rules? rules = null)
{
    private const int MaxConcurrentGets = 128;
    private const int GetTimeoutMs = 5000;
    private const int RetryIntervalMs = 500;
    private const int MaxRetryIntervalMs = 4000;

    private readonly Scan _scan = new(configuration, rules);
    private readonly PageRequest?[] _requests = new PageRequest?[configuration.Members.Count];
    private readonly Queue<Key> _keysToRead = new();
    private ulong _lastNonce;
    private int _getsInFlight;
    private long _nowMs;

    /// <summary>Gets the scan requests that the caller must send to the members' replicas.</summary>
    public List<(int Member, ScanRequest Request)> ScanRequests { get; } = [];

    /// <summary>Gets the read requests that the caller must submit to the local gateway.</summary>
    public List<PendingRequest> Gets { get; } = [];

    /// <summary>Gets a callback that runs when the completion of a get has added further <see cref="Gets"/>.</summary>
    public Action<ReReplication>? GetsAdded { get; init; }

    /// <summary>Gets a value indicating whether every key has been replicated to a quorum of the current epoch.</summary>
    public bool IsDone => _scan.IsDone && _keysToRead.Count == 0 && _getsInFlight == 0;

    /// <summary>Gets the completed fraction of the re-replication, from 0 to 1.</summary>
    public double Progress => _scan.Progress;

    /// <summary>Updates which members take part in the key scan, and retries scan requests that have timed out.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="activeMembers">The reachable voting members.</param>
    public void OnTick(long nowMs, MemberSet activeMembers)
    {
        for (var member = 0; member < _requests.Length; member++)
        {
            var (isParticipating, isActive) = (_scan.Members.Contains(member), activeMembers.Contains(member));
            if (isActive && !isParticipating)
                _scan.AddMember(member);
            else if (!isActive && isParticipating)
                _scan.RemoveMember(member);
            if (!isActive)
                _requests[member] = null;
            // A retry keeps the nonce, because a slow member's page could otherwise always arrive too late.
            else if (_requests[member] is { } sent && nowMs - sent.AtMs >= sent.TimeoutMs)
                Send(member, new PageRequest(sent.Request, nowMs, Math.Min(2 * sent.TimeoutMs, MaxRetryIntervalMs)));
        }
        Advance(nowMs);
    }

    /// <summary>Processes a scan page from a member.</summary>
    public void OnPage(ScanResponse page, long nowMs)
    {
        if (page.Nonce != _requests[page.From]?.Request.Nonce)
            return;
        _requests[page.From] = null;
        _scan.AddPage(page);
        Advance(nowMs);
    }

    private void Advance(long nowMs)
    {
        _nowMs = nowMs;
        while (_keysToRead.Count < MaxConcurrentGets && _scan.TakeKeys(MaxConcurrentGets) is { Count: > 0 } found)
        {
            foreach (var key in found)
            {
                if (!key.IsDecided) // This includes deleted keys, because another member may still have the old value.
                    _keysToRead.Enqueue(key.Key);
            }
        }
        while (_getsInFlight < MaxConcurrentGets && _keysToRead.TryDequeue(out var key))
        {
            _getsInFlight++;
            Gets.Add(new ReReplicationGet(this, key));
        }
        for (var member = 0; member < _requests.Length && _keysToRead.Count < MaxConcurrentGets; member++)
        {
            if (_requests[member] is not null || !_scan.NeedsPage(member))
                continue;
            var request = new ScanRequest(configuration.Epoch, ++_lastNonce, _scan.GetNextPosition(member), WithValues: false);
            Send(member, new PageRequest(request, nowMs, RetryIntervalMs));
        }
    }

    private void Send(int member, PageRequest request)
    {
        _requests[member] = request;
        ScanRequests.Add((member, request.Request));
    }

    private void OnGetCompleted(Key key, in OperationResult result)
    {
        _getsInFlight--;
        if (result.Kind != ResultKind.Done)
            _keysToRead.Enqueue(key);
        else if (_getsInFlight == MaxConcurrentGets / 2)
        {
            // A move reads every key, so waiting for the next tick would limit its rate. A failed get waits for the tick.
            Advance(_nowMs);
            GetsAdded?.Invoke(this);
        }
    }

    private sealed record PageRequest(ScanRequest Request, long AtMs, int TimeoutMs);

    private sealed class ReReplicationGet(ReReplication reReplication, Key key) : PendingRequest(key, Operation.Get, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => reReplication.OnGetCompleted(Key, result);
    }
}
