namespace Firecloud.Protocol;

/// <summary>
/// Tracks a coordinator's in-flight quorum calls by ID. The table sends each call, retransmits it to members that do not respond,
/// and accounts for the memory of its records, responses and waiting requests.
/// </summary>
/// <param name="configuration">The configuration whose members receive the calls.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="limits">The limits on the number and total size of the calls.</param>
/// <param name="outbox">The outbox for requests to replicas.</param>
/// <param name="before">
/// The table of the previous epoch, or null. Numbering continues from that table, so that no call ID is reused.
/// </param>
internal sealed class RoundTable(
    Configuration configuration,
    int self,
    ProposerLimits limits,
    ProposerOutbox outbox,
    RoundTable? before = null
)
{
    private const int MaxLingeringResent = 100;

    private readonly int _members = configuration.Members.Count;
    private readonly Dictionary<ulong, Round> _rounds = [];
    private readonly Queue<AcceptRound> _lingering = new();
    private readonly HashSet<PendingAnswers> _toConfirm = [];
    private long _lingeringBytes;
    private long _answerBytes; // The moving average of the size of one Prepare or Read response.
    // Accept calls have even IDs, and all other calls have odd IDs.
    private ulong _lastNumber = before?._lastNumber ?? 0;

    /// <summary>Gets the queue that batches and hedges Prepare, Read and Confirm calls.</summary>
    public Questions Questions => field ??= new Questions(this, configuration.Votes, self, limits, outbox);

    /// <summary>Gets or sets the current monotonic time, in milliseconds.</summary>
    public long NowMs { get; set; } = before?.NowMs ?? 0;

    public int Count => _rounds.Count;

    /// <summary>Gets the approximate memory usage of all calls, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the table is at capacity, in which case new requests are refused as busy.
    /// </summary>
    public bool IsFull => Count >= limits.MaxRounds || Bytes >= limits.Memory / 2;

    /// <summary>
    /// Gets a value indicating whether the table is at half capacity. Maintenance requests from replicas are then ignored to
    /// leave capacity for clients.
    /// </summary>
    public bool IsHalfFull => Count >= limits.MaxRounds / 2 || Bytes >= limits.Memory / 4;

    /// <summary>Gets a snapshot of the unfinished quorum reads, which do not belong to any ballot.</summary>
    public RecordRound[] Reads => [.. _rounds.Values.OfType<RecordRound>().Where(r => r.Owner is null && !r.Done)];

    public AcceptRound Accept(ShardOwner owner, KeyState state, Record record, Job? job, Decision decision) =>
        Start(new AcceptRound(_lastNumber = (_lastNumber | 1) + 1, owner, state, record, job, decision, NowMs));

    public RecordRound LookUp(ShardOwner owner, Key key, Request? starter) =>
        Start(new RecordRound(NextQuestion(), owner.Shard, owner, owner.Ballot, key, _members, NowMs) { Starter = starter });

    public RecordRound Read(int shard, Job reader) =>
        Start(new RecordRound(NextQuestion(), shard, null, Ballot.None, reader.Request.Key, _members, NowMs) { Reader = reader });

    public ConfirmRound Confirm(ShardOwner owner) => Start(NewConfirm(owner));

    /// <summary>Returns true if the ID belongs to a call that writes no record (Prepare, Read or Confirm).</summary>
    public static bool IsQuestion(ulong number) => (number & 1) != 0;

    /// <summary>Creates a Confirm call that is sent at the next flush. Until then, further gets can share the call.</summary>
    public ConfirmRound ConfirmAtFlush(ShardOwner owner, PendingAnswers answers)
    {
        _toConfirm.Add(answers);
        return NewConfirm(owner);
    }

    /// <summary>Starts the Confirm calls that were created during the current batch of inputs.</summary>
    public void Flush()
    {
        foreach (var answers in _toConfirm)
        {
            if (answers.SealConfirm() is { } round)
                Start(round);
        }
        _toConfirm.Clear();
    }

    /// <summary>
    /// Acknowledges a call in its batch window, so that the next batch can be sent. The call may already have been removed.
    /// </summary>
    public void HasArrived(ulong number) => (IsQuestion(number) ? Questions.Window : outbox.Window).Answered(number);

    /// <summary>Accounts for the memory of a record that a replica returned for a call.</summary>
    public void Answered(RecordRound round, Record record)
    {
        _answerBytes += (record.BytesHeld - _answerBytes) / 8;
        Hold(round, record.BytesHeld);
    }

    /// <summary>Accounts for the memory of a request that is waiting for a call.</summary>
    public void Hold(Round round, Request request) => Hold(round, request.Operation.BytesHeld);

    /// <summary>
    /// Returns true if the call is in flight, or is chosen but still being retransmitted to members that have not responded.
    /// </summary>
    public bool Contains(Round round) => _rounds.ContainsKey(round.Number);

    public bool TryGetValue(ulong number, out Round? round) => _rounds.TryGetValue(number, out round);

    public void Remove(Round round)
    {
        if (!_rounds.Remove(round.Number))
            return;
        Bytes -= round.BytesHeld;
        Unlink(round);
        if (round is AcceptRound accept)
            accept.State.Forget(accept);
    }

    /// <summary>
    /// Removes all calls of a shard owner that has lost its ballot. Quorum reads are unaffected, because they do not belong to a
    /// ballot.
    /// </summary>
    public void RemoveAll(ShardOwner owner)
    {
        while (owner.LastRound is { } round)
            Remove(round);
    }

    /// <summary>
    /// Removes a completed call. A chosen Accept call instead moves to a bounded backlog until every member has responded, so
    /// that it can be retransmitted.
    /// </summary>
    public void Retire(Round round)
    {
        if (round is not AcceptRound accept || round.Tally.Answered == configuration.Votes.AllMembers)
        {
            Remove(round);
        }
        else if (!accept.Lingers)
        {
            accept.Lingers = true;
            _lingering.Enqueue(accept);
            _lingeringBytes += accept.Record.BytesHeld;
        }
        TrimLingering();
    }

    /// <summary>Retransmits calls to the members that have not responded.</summary>
    /// <param name="members">The bit mask of the members to retransmit to.</param>
    /// <param name="sentUntilMs">The cutoff time. Calls that were last sent after this time are skipped.</param>
    public void Resend(uint members, long sentUntilMs)
    {
        // Undecided calls are always retransmitted, because clients are waiting for them. Chosen calls only update a lagging
        // member and are rate-limited, so that a member that returns after a long outage does not slow down the cluster.
        var lingering = 0;
        foreach (var round in _rounds.Values)
        {
            var silent = members & round.Asked & ~round.Tally.Answered;
            if (silent == 0 || round.SentMs > sentUntilMs)
                continue;
            if (round is AcceptRound { Lingers: true } && ++lingering > MaxLingeringResent)
                continue;
            round.SentMs = round is RecordRound { Owner: null } ? round.SentMs : NowMs;
            for (var i = 0; i < _members; i++)
            {
                if ((silent >> i & 1) != 0)
                    outbox.ToMember[i].Add(round.Item);
            }
        }
    }

    private ulong NextQuestion() => _lastNumber = (_lastNumber + 1) | 1;

    private ConfirmRound NewConfirm(ShardOwner owner) => new(NextQuestion(), owner, owner.Ballot, NowMs);

    private T Start<T>(T round)
        where T : Round
    {
        _rounds.Add(round.Number, round);
        Link(round);
        // Reserve memory for the expected response now, because a thousand small reads could return a gigabyte before the limit
        // took effect.
        Hold(
            round,
            round is AcceptRound accept ? accept.Record.BytesHeld
                : round is RecordRound ? _answerBytes
                : 0
        );
        if (round is AcceptRound)
            outbox.ToAll.Add(round.Item);
        else
            Questions.Add(round);
        return round;
    }

    // Each owner's calls form a linked list, so that they can be removed without scanning the table. All owners may lose their
    // ballots simultaneously while thousands of calls are in flight.
    private static void Link(Round round)
    {
        if (round.Owner is not { } owner)
            return;
        if (owner.LastRound is { } last)
            (last.After, round.Before) = (round, last);
        owner.LastRound = round;
    }

    private static void Unlink(Round round)
    {
        if (round.Before is { } before)
            before.After = round.After;
        if (round.After is { } after)
            after.Before = round.Before;
        else if (round.Owner is { } owner)
            owner.LastRound = round.Before;
        (round.Before, round.After) = (null, null);
    }

    // Adds bytes to a call's memory usage. The bytes are released when the call is removed.
    private void Hold(Round round, long bytes)
    {
        round.BytesHeld += bytes;
        Bytes += bytes;
    }

    // Trims the retransmit backlog to half of the call and in-flight memory limits. Otherwise, an unreachable member would cause
    // all requests to be refused as busy. Entries that have already completed are also dequeued, because their records may be
    // large.
    private void TrimLingering()
    {
        var most = Math.Min(limits.MaxLingering, limits.MaxRounds / 2);
        while (
            _lingering.TryPeek(out var oldest)
            && (_lingering.Count > most || _lingeringBytes > limits.Memory / 4 || !Contains(oldest))
        )
        {
            Remove(_lingering.Dequeue());
            _lingeringBytes -= oldest.Record.BytesHeld;
        }
    }
}
