using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Settles all keys together, so that an owner need not examine each key. All members first promise the owner's ballots, and the
/// local replica then compares its Merkle trees with theirs. See "Settled key rule" in docs/internals/protocol.md.
/// </summary>
internal sealed class AgreementCheck(ProposerContext context)
{
    private readonly List<ConfirmCall> _promises = [];
    private int _examinations;
    private ulong? _requestId;

    /// <summary>Gets a value indicating whether all members have had the same records since they promised the ballots.</summary>
    public bool IsComplete { get; private set; }

    /// <summary>Counts an examination, and starts the check when they have become frequent enough to justify its cost.</summary>
    public void OnExamination()
    {
        _examinations++;
        var hasStarted = _promises.Count > 0 || _requestId is not null;
        if (hasStarted || _examinations < context.Limits.ExaminationsBeforeAgreement || context.Calls.IsHalfFull)
            return;
        RequestPromises();
    }

    /// <summary>Asks all members to promise the owner's ballots, unless such a request is in flight.</summary>
    public void RequestPromises()
    {
        if (_promises.Count > 0)
            return;
        foreach (var owner in context.OwnedShards)
        {
            var promise = context.Calls.StartConfirm(owner);
            promise.NeedsAllMembers = true;
            _promises.Add(promise);
        }
    }

    /// <summary>Discards the result and any check in progress, for example because a shard has a new ballot.</summary>
    public void Reset()
    {
        _promises.ForEach(context.Calls.Remove);
        _promises.Clear();
        _examinations = 0;
        _requestId = null;
        IsComplete = false;
    }

    /// <summary>Returns the request for the local replica once all members have made their promises, or null.</summary>
    public AgreementRequest? TakeRequest()
    {
        if (_promises is not [var first, ..] || !_promises.TrueForAll(promise => promise.IsDone))
            return null;
        _promises.Clear();
        _requestId = first.Id;
        return new AgreementRequest(context.Configuration.Epoch, first.Id);
    }

    /// <summary>Gives up if a member does not make its promises. Later examinations start another check.</summary>
    public void OnTick()
    {
        if (_promises is [var first, ..] && context.NowMs - first.StartedMs >= context.Limits.RetransmitAfterMs)
            Reset();
    }

    public void OnResponse(AgreementResponse response) => IsComplete |= response.Id == _requestId;
}
