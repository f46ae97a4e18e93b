// Copies every value that was chosen in an earlier epoch to a quorum of the current epoch (see reconfiguration in
// docs/protocol.md). The keys of all voting members are scanned without their values. If no quorum has accepted the newest
// version of a key, the key is read from its owner. That read is sufficient, because an owner completes a get only after a quorum
// of the current epoch has accepted the newest version.
//
// Pages and responses may be delayed, duplicated or lost, so OnTick retries requests. Pages from another epoch are ignored,
// because a member that has not installed the current epoch may still accept writes of the previous one.
namespace Firecloud.Protocol;

/// <summary>Re-replicates all keys to a quorum of one epoch.</summary>
/// <param name="configuration">The configuration of the epoch in which every key must be chosen.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class Sweep(Configuration configuration, Rules? rules = null)
{
    private const int MostGets = 64;
    private const int GetTimeoutMs = 5000;
    private const int AskAgainAfterMs = 500;

    private readonly Scan _scan = new(configuration, rules);
    private readonly long[] _askedMs = new long[configuration.Members.Count];
    private readonly ulong[] _nonces = new ulong[configuration.Members.Count];
    private readonly Queue<Key> _toGet = new();
    private ulong _lastNonce;
    private int _underWay;

    /// <summary>Gets the scan requests that the caller must send to the members' replicas.</summary>
    public List<(int Member, ScanQuestion Question)> Questions { get; } = [];

    /// <summary>Gets the read requests that the caller must submit to the local gateway.</summary>
    public List<PendingRequest> Gets { get; } = [];

    /// <summary>Gets a value indicating whether every key is chosen in the current epoch.</summary>
    public bool IsDone => _scan.IsDone && _toGet.Count == 0 && _underWay == 0;

    /// <summary>Gets the completed fraction of the re-replication, from 0 to 1.</summary>
    public double Fraction => _scan.Fraction;

    /// <summary>Updates the set of scanned members and retries scan requests that have timed out.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="whole">A bit mask of the reachable voting members. Bit i represents member i.</param>
    public void OnTick(long nowMs, uint whole)
    {
        for (var member = 0; member < _askedMs.Length; member++)
        {
            var (takesPart, isWhole) = ((_scan.Members >> member & 1) != 0, (whole >> member & 1) != 0);
            if (isWhole && !takesPart)
                _scan.Join(member);
            else if (!isWhole && takesPart)
                _scan.Leave(member);
            if (_nonces[member] != 0 && nowMs - _askedMs[member] >= AskAgainAfterMs)
                _nonces[member] = 0;
        }
        GoOn(nowMs);
    }

    /// <summary>Processes a scan page from a member.</summary>
    public void OnPage(ScanAnswer page, long nowMs)
    {
        if (page.Nonce != _nonces[page.From] || page.Nonce == 0)
            return;
        _nonces[page.From] = 0;
        _scan.Add(page);
        GoOn(nowMs);
    }

    private void GoOn(long nowMs)
    {
        while (_toGet.Count < MostGets && _scan.Take(MostGets) is { Count: > 0 } found)
        {
            foreach (var key in found)
            {
                if (!key.IsDecided) // Deleted keys are included, because another member may still have the old value.
                    _toGet.Enqueue(key.Key);
            }
        }
        while (_underWay < MostGets && _toGet.TryDequeue(out var key))
        {
            _underWay++;
            Gets.Add(new Get(this, key));
        }
        for (var member = 0; member < _nonces.Length && _toGet.Count < MostGets; member++)
        {
            if (_nonces[member] != 0 || !_scan.Wants(member))
                continue;
            (_nonces[member], _askedMs[member]) = (++_lastNonce, nowMs);
            Questions.Add((member, new ScanQuestion(configuration.Epoch, _lastNonce, _scan.Next(member), WithValues: false)));
        }
    }

    private void OnGot(Key key, in OperationResult result)
    {
        _underWay--;
        if (result.Kind != ResultKind.Done)
            _toGet.Enqueue(key);
    }

    private sealed class Get(Sweep sweep, Key key) : PendingRequest(key, Operation.Get, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => sweep.OnGot(Key, result);
    }
}
