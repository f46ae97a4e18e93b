namespace Firecloud.Protocol;

/// <summary>
/// Defers a shard's replies to requests that write nothing. Each reply waits until the version that it returns is chosen, and
/// until a Confirm call that was sent after the request arrived has succeeded.
/// </summary>
internal sealed class PendingAnswers(ProposerContext context, ShardOwner owner)
{
    private ConfirmRound? _unsent;

    /// <summary>Queues a reply and sends it as soon as it is safe to do so.</summary>
    /// <param name="state">The state of the key, whose latest record the reply is based on.</param>
    /// <param name="job">The request that the reply belongs to.</param>
    /// <param name="reply">The reply to send.</param>
    /// <param name="confirmed">True if a call that was sent after the request arrived has already confirmed the ballot.</param>
    public void Add(KeyState state, Job job, Reply reply, bool confirmed)
    {
        confirmed |= !context.Rules.NeedsConfirm;
        var answer = new PendingAnswer(job, state, state.Latest!, reply) { Confirmed = confirmed };
        state.Answers.Add(answer);
        if (confirmed)
        {
            Tell(state);
            return;
        }
        _unsent ??= context.Rounds.ConfirmAtFlush(owner, this);
        _unsent.Answers.Add(answer);
    }

    /// <summary>
    /// Returns the Confirm call that is about to be sent and closes it to further replies. A get that arrives later needs a new
    /// Confirm call.
    /// </summary>
    public ConfirmRound? SealConfirm()
    {
        var round = _unsent;
        if (context.Rules.SealsConfirms)
            _unsent = null;
        return round;
    }

    public void OnConfirmed(ConfirmRound round)
    {
        round.Done = true;
        for (var i = 0; i < round.Answers.Count; i++)
            round.Answers[i].Confirmed = true;
        for (var i = 0; i < round.Answers.Count; i++)
            Tell(round.Answers[i].State);
    }

    /// <summary>Sends those deferred replies of a key that are now both confirmed and chosen.</summary>
    public void Tell(KeyState state)
    {
        var kept = 0;
        for (var i = 0; i < state.Answers.Count; i++)
        {
            var answer = state.Answers[i];
            var ready = answer.Confirmed && context.Rules.IsChosen(answer.Record, state);
            if (ready)
                context.Outbox.Reply(answer.Job.Origin, answer.Reply);
            else
                state.Answers[kept++] = answer;
        }
        state.Answers.Truncate(kept);
    }

    /// <summary>Discards the unsent Confirm call after the ballot has been lost.</summary>
    public void Clear() => _unsent = null;
}

/// <summary>
/// A reply to a request that writes nothing. The reply is deferred until its version is chosen and the owner's ballot has been
/// confirmed.
/// </summary>
internal sealed class PendingAnswer(Job job, KeyState state, Record record, Reply reply)
{
    public Job Job { get; } = job;

    public KeyState State { get; } = state;

    public Record Record { get; } = record;

    public Reply Reply { get; } = reply;

    public bool Confirmed { get; set; }
}
