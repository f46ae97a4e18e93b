namespace Firecloud.Protocol;

/// <summary>What an owner knows of one key under its present ballot, its work in flight included.</summary>
/// <param name="key">The key.</param>
/// <param name="cache">Counts what it remembers.</param>
internal sealed class KeyState(Key key, KeyCache cache)
{
    public Key Key { get; } = key;

    /// <summary>The newest record, in flight or not; null while it has not been looked up.</summary>
    public Record? Latest
    {
        get;
        set
        {
            cache.Replace(field, value);
            field = value;
        }
    }

    /// <summary>Since when this owner knows of the value, by <see cref="ProposerContext.NowMs"/>.</summary>
    public long KnownSinceMs { get; set; }

    /// <summary>This version, and every earlier one of this ballot, is decided.</summary>
    public EntryVersion ChosenUpTo { get; set; }

    // A hundred thousand keys are remembered, and few have anything under way: it is there only while something is in it.
    private List<Job>? _waiting;

    public RecordRound? Lookup { get; set; }

    /// <summary>Requests that wait for the Lookup, in arrival order.</summary>
    public List<Job> Waiting => _waiting ??= [];

    /// <summary>Accepts that are not yet decided, in version order.</summary>
    public SmallList<AcceptRound> InFlight;

    /// <summary>The newest Accept of this ballot, until every member has answered and nothing is left to do for it.</summary>
    public AcceptRound? LastAccept { get; set; }

    /// <summary>Answers that wait for a Confirm, or for their version to be chosen.</summary>
    public SmallList<PendingAnswer> Answers;

    /// <summary>To be written again when it is known, for a replica that may not take it otherwise.</summary>
    public bool Refresh { get; set; }

    /// <summary>To be looked at when it is known: a replica says that its value has expired.</summary>
    public bool IsReported { get; set; }

    /// <summary>Requests since the cache last looked at it; 2 is two or more.</summary>
    public int Uses { get; set; }

    /// <summary>
    /// It may leave the cache: no write and no Lookup of it is under way (section 5), nor a delete that every member is to take:
    /// only who knows the newest record may drop it.
    /// </summary>
    public bool IsIdle =>
        Lookup is null
        && InFlight.Count == 0
        && _waiting is not { Count: > 0 }
        && Answers.Count == 0
        && LastAccept is not { Record.IsTombstone: true };

    /// <summary>The Lookup is over: the requests that waited for it.</summary>
    public List<Job> TakeWaiting()
    {
        var waiting = Waiting;
        _waiting = null;
        return waiting;
    }

    /// <summary>The Accept of a request that is not yet decided; null for none.</summary>
    public AcceptRound? InFlightOf(RequestId request)
    {
        for (var i = 0; i < InFlight.Count; i++)
        {
            if (InFlight[i].Job?.Request.Id == request)
                return InFlight[i];
        }
        return null;
    }

    /// <summary>An Accept is over: lets go of it and of its request.</summary>
    public void Forget(AcceptRound round)
    {
        if (LastAccept == round && !round.AwaitsDrop)
            LastAccept = null;
    }
}
