using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Lists the keys that an owner has settled since it replaced another member. When that member takes the shards back, it can then
/// tell these keys from those whose records were only written again by the takeover.
/// </summary>
internal sealed class InterimSettlements
{
    private Dictionary<ulong, long>? _arrivalsByKeyHash;
    private int _predecessor;

    public void Start(int predecessor)
    {
        _predecessor = predecessor;
        _arrivalsByKeyHash = [];
    }

    public void Add(ulong keyHash, long arrivedMs)
    {
        _arrivalsByKeyHash?[keyHash] = Math.Max(arrivedMs, _arrivalsByKeyHash.GetValueOrDefault(keyHash));
        if (_arrivalsByKeyHash?.Count > HandOverBatch.MaxSettledKeys)
            _arrivalsByKeyHash = null;
    }

    /// <summary>Returns the value of <see cref="HandOverBatch.Settled"/> for a member.</summary>
    public List<(ulong KeyHash, int AgeMs)>? List(int member, long nowMs)
    {
        if (member != _predecessor || _arrivalsByKeyHash is null)
            return null;
        List<(ulong, int)> settled = [];
        foreach (var (keyHash, arrivedMs) in _arrivalsByKeyHash)
            settled.Add((keyHash, (int)Math.Clamp(nowMs - arrivedMs, 0, int.MaxValue)));
        return settled;
    }
}
