namespace Firecloud.Protocol;

/// <summary>
/// The answers of one shard that write nothing. Each waits until a Confirm that was sent after its request has succeeded, and
/// until what it tells is chosen (protocol.md section 5).
/// </summary>
internal sealed class PendingAnswers(ProposerContext context, ShardOwner owner)
{
    private ConfirmRound? _unsent;

    /// <summary>Tells an answer as soon as it may be told.</summary>
    /// <param name="state">The key's; its newest record is what the answer tells.</param>
    /// <param name="job">The request.</param>
    /// <param name="reply">The answer.</param>
    /// <param name="confirmed">Something sent after the request has shown already that the ballot holds.</param>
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

    /// <summary>The Confirm that is about to be sent takes no more answers: a later get needs a later Confirm.</summary>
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

    /// <summary>Something of a key was confirmed or chosen: tells what waited for that.</summary>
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

    /// <summary>The ballot is lost.</summary>
    public void Clear() => _unsent = null;
}

/// <summary>
/// An answer that writes nothing: its version must be chosen, and a Confirm sent after the request must succeed.
/// </summary>
internal sealed class PendingAnswer(Job job, KeyState state, Record record, Reply reply)
{
    public Job Job { get; } = job;

    public KeyState State { get; } = state;

    public Record Record { get; } = record;

    public Reply Reply { get; } = reply;

    public bool Confirmed { get; set; }
}
