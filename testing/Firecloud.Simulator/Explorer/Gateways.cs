// Models the gateways, which start client calls, send and retry their attempts, and perform quorum reads.
namespace Firecloud.Simulator.Explorer;

internal sealed class Gateways(Step step, IReadOnlyList<Quorums> quorums, Requests requests, History history, Changes changes)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>Returns true if the call has not started yet or one of its attempts can still return a result.</summary>
    public bool MayAnswer(State state, int call)
    {
        var at = state.Call(call, CallAt.State);
        if (at != CallState.UnderWay)
            return at == CallState.NotBegun;
        if (!_scope.Calls[call].IsTriedOnce && state.Call(call, CallAt.Attempt) < _scope.Attempts)
            return true;
        for (var a = 0; a < _scope.Attempts; a++)
        {
            if (state.Job(call * _scope.Attempts + a, JobAt.State) != JobState.Over)
                return true;
        }
        return false;
    }

    /// <summary>Generates all steps that the client and the gateway of one call can take.</summary>
    public void Expand(int call)
    {
        var (client, first) = (_scope.Calls[call], call * _scope.Attempts);
        var (state, attempt) = (_before.Call(call, CallAt.State), (int)_before.Call(call, CallAt.Attempt));
        var isSent = attempt > 0 && _before.Job(first + attempt - 1, JobAt.State) != JobState.NotSent;
        if (state == CallState.NotBegun && !MayBegin(call))
            return;
        if (state == CallState.NotBegun && client.Kind == CallKind.Read)
            BeginRead(call, first);
        else if (state == CallState.NotBegun || (state == CallState.UnderWay && !isSent))
        {
            for (var c = 0; c < _scope.Coordinators; c++)
            {
                if (client.At < 0 || client.At == c || attempt > 1)
                    Send(call, c, Math.Max(1, attempt));
            }
        }
        if (state == CallState.UnderWay && isSent && !client.IsTriedOnce && attempt < _scope.Attempts)
        {
            for (var c = 0; c < _scope.Coordinators; c++)
                Retry(call, c, attempt + 1);
        }
        for (var job = first; job < first + _scope.Attempts; job++)
        {
            if (_before.Job(job, JobAt.State) == JobState.OnItsWay)
                Arrive(job, call, job - first + 1);
            if (_before.Job(job, JobAt.State) == JobState.Reads)
                EndRead(job, call);
        }
    }

    // Identical calls start in index order. This symmetry reduction is safe because the calls differ only in the values they
    // write.
    private bool MayBegin(int call)
    {
        var (calls, client) = (_scope.Calls, _scope.Calls[call]);
        if (client.After >= 0 && _before.Call(client.After, CallAt.State) < CallState.Done)
            return false;
        for (var earlier = 0; earlier < call; earlier++)
        {
            if (calls[earlier] != client || _before.Call(earlier, CallAt.State) != CallState.NotBegun)
                continue;
            if (calls.All(c => c.Kind != CallKind.CompareAndSet && c.After != earlier && c.After != call))
                return false;
        }
        return true;
    }

    private void Begin(int call)
    {
        if (_after.Call(call, CallAt.State) != CallState.NotBegun)
            return;
        _after.Call(call, CallAt.State) = CallState.UnderWay;
        _after.Call(call, CallAt.Attempt) = 1;
        _after.Call(call, CallAt.Told) = _after.Global(GlobalAt.HighestTold);
    }

    private void Send(int call, int coordinator, int attempt)
    {
        if (attempt > 1)
        {
            Retry(call, coordinator, attempt);
            return;
        }
        // If a call has only one attempt, sending and executing it form one step, because a request in transit is equivalent to a
        // call that has not started.
        var runsAtOnce = _scope.Attempts == 1 || _scope.Calls[call].IsTriedOnce;
        for (var ballot = 1; ballot < _scope.Ballots.Count; ballot++)
        {
            if (!MayRunUnder(coordinator, ballot, 0))
                continue;
            if (runsAtOnce)
                SendAndRun(call, coordinator, ballot);
            else
                SendNaming(call, coordinator, ballot);
        }
    }

    private void SendAndRun(int call, int coordinator, int ballot)
    {
        var holds = ballot == _before.Owner(coordinator, OwnerAt.Ballot);
        step.Begin(
            $"call {call + 1} ({_scope.Calls[call].Describe(call + 1)}) is sent to coordinator {coordinator}, "
                + $"which {(holds ? "owns" : "acquires")} ballot {_scope.Ballot(ballot)}"
        );
        Begin(call);
        if (!holds)
            requests.TakeBallot(coordinator, ballot);
        requests.Run(coordinator, call * _scope.Attempts, fresh: true);
        step.End();
    }

    // The first attempt names the coordinator's current ballot, which the coordinator acquires first if necessary. The request's
    // floor (the highest version that the gateway knows to be chosen) can be any owner's latest chosen version, or none.
    private void SendNaming(int call, int coordinator, int ballot)
    {
        for (var c = -1; c < _scope.Coordinators; c++)
        {
            var floor = c < 0 ? 0 : _before.Owner(c, OwnerAt.Newest);
            var again = c >= 0 && floor == 0;
            for (var earlier = 0; earlier < c; earlier++)
                again |= _before.Owner(earlier, OwnerAt.Newest) == floor;
            if (again)
                continue;
            step.Begin(
                $"call {call + 1} ({_scope.Calls[call].Describe(call + 1)}), attempt 1, is sent to coordinator {coordinator} "
                    + $"with ballot {_scope.Ballot(ballot)}, floor {_scope.Version(floor)}"
            );
            Begin(call);
            if (ballot != _before.Owner(coordinator, OwnerAt.Ballot))
                requests.TakeBallot(coordinator, ballot);
            _after.Call(call, CallAt.Named) = ballot;
            _after.Call(call, CallAt.Floor) = floor;
            SendJob(call * _scope.Attempts, coordinator);
            step.End();
        }
    }

    // An owner that left the first attempt undecided may have reported the version that it assigned. In that case the gateway
    // raises the request's floor to just below that version, so both cases are generated.
    private void Retry(int call, int coordinator, int attempt)
    {
        var (first, floor) = (call * _scope.Attempts, _before.Call(call, CallAt.Floor));
        var hears = attempt == 2 && _before.Job(first, JobAt.State) == JobState.Over;
        var given = hears ? Math.Max(0, _before.Job(first, JobAt.Version) - 1) : 0;
        for (var heard = 0; heard <= (given > floor ? 1 : 0); heard++)
        {
            step.Begin(
                $"call {call + 1}, attempt {attempt}, is sent to coordinator {coordinator} with floor {_scope.Version(heard > 0 ? given : floor)}"
            );
            if (heard > 0)
                _after.Call(call, CallAt.Floor) = given;
            _after.Call(call, CallAt.Attempt) = attempt;
            SendJob(first + attempt - 1, coordinator);
            step.End();
        }
    }

    private void SendJob(int job, int coordinator)
    {
        _after.Job(job, JobAt.State) = JobState.OnItsWay;
        _after.Job(job, JobAt.Where) = coordinator;
    }

    // A coordinator may use its current ballot if that ballot is high enough. It may also acquire any higher ballot, because
    // rejections, announcements or requests may have informed it of other ballots.
    private bool MayRunUnder(int coordinator, int ballot, long least)
    {
        if (
            ballot < least
            || _scope.Ballots[ballot].Node != coordinator
            || _scope.EpochOf(ballot) > _before.Global(GlobalAt.Epoch)
        )
            return false;
        var (held, highest) = (_before.Owner(coordinator, OwnerAt.Ballot), _before.Owner(coordinator, OwnerAt.Highest));
        if (ballot == held)
            return held >= highest;
        var boot = _rules.BootOfBallot ? _before.Owner(coordinator, OwnerAt.Boot) : 0;
        return ballot > held && ballot > highest && _scope.Ballots[ballot].Boot == boot;
    }

    private void Arrive(int job, int call, int attempt)
    {
        var coordinator = (int)_before.Job(job, JobAt.Where);
        var (floor, named) = (_before.Call(call, CallAt.Floor), _before.Call(call, CallAt.Named));
        var held = _before.Owner(coordinator, OwnerAt.Ballot);
        var seen = _before.Call(call, CallAt.Seen) >> 4 * coordinator & 15;
        // The coordinator discards an attempt that arrives after a later attempt. No step is generated, because a discarded
        // request is equivalent to a request that is still in transit.
        if (seen > attempt && _rules.InOrder && !_scope.Overtakes)
            return;
        if (attempt == 1)
        {
            var runs = held != 0 && (held == named || !_rules.IsFresh) && held >= floor >> 3;
            var isOvertaken = _scope.Overtakes && seen > 1 && _rules.IsOvertaken;
            var how = isOvertaken ? "executed as a retry" : "executed";
            step.Begin(
                $"attempt 1 of call {call + 1} arrives at coordinator {coordinator} and is {(runs ? how : "rejected (ballot mismatch)")}"
            );
            if (seen == 0)
                _after.Call(call, CallAt.Seen) |= 1L << 4 * coordinator;
            if (runs)
                requests.Run(coordinator, job, fresh: !isOvertaken);
            else
                requests.NotRun(job);
            step.End();
            return;
        }
        // If attempts can be reordered, a coordinator that does not own the first attempt's ballot must acquire a higher ballot.
        // The owner of that ballot only records that it has seen a retry.
        var least = !_rules.LeastBallot
            ? floor >> 3
            : Math.Max(floor >> 3, _scope.Overtakes && held != named ? named + 1 : named);
        for (var ballot = 1; ballot < _scope.Ballots.Count; ballot++)
        {
            if (!MayRunUnder(coordinator, ballot, least))
                continue;
            step.Begin(
                $"attempt {attempt} of call {call + 1} arrives at coordinator {coordinator} and is executed under ballot {_scope.Ballot(ballot)}"
            );
            ref var seenAfter = ref _after.Call(call, CallAt.Seen);
            seenAfter = seenAfter & ~(15L << 4 * coordinator) | Math.Max(attempt, seen) << 4 * coordinator;
            if (ballot != held)
                requests.TakeBallot(coordinator, ballot);
            requests.Run(coordinator, job, fresh: false);
            step.End();
        }
    }

    private void BeginRead(int call, int job)
    {
        for (var epoch = 0; epoch <= _before.Global(GlobalAt.Epoch); epoch++)
        {
            step.Begin($"call {call + 1} (quorum read) starts in epoch {epoch + 1}");
            Begin(call);
            (_after.Job(job, JobAt.State), _after.Job(job, JobAt.Result)) = (JobState.Reads, epoch);
            step.End();
        }
    }

    // A quorum read returns a value only if the replicas that accepted the highest version form a quorum themselves.
    private void EndRead(int job, int call)
    {
        var answered = 0;
        for (var i = 0; i < _scope.Members; i++)
            answered |= (ReadAnswer.Of(_before, i, call).IsThere ? 1 : 0) << i;
        if (answered == 0)
            return;
        var (told, epoch) = (-1, (int)_before.Job(job, JobAt.Result));
        var votes = quorums[epoch];
        for (var set = 1; set <= votes.All; set++)
        {
            if ((set & ~answered) != 0 || !votes.IsJustReached(_before, set, ReplicaAt.ReadLives, 8 * call))
                continue;
            var counted = votes.Counted(_before, set, ReplicaAt.ReadLives, 8 * call);
            var (newest, holders) = (default(ReadAnswer), 0);
            for (var i = 0; i < _scope.Members; i++)
            {
                var answer = ReadAnswer.Of(_before, i, call);
                if (((_rules.Tells ? counted : set) >> i & 1) == 0)
                    continue;
                if (!newest.IsThere || answer.Version > newest.Version)
                    (newest, holders) = (answer, 0);
                if (answer.Version == newest.Version && (!answer.IsHeard || !_rules.CountsAsHeld))
                    holders |= 1 << i;
            }
            if (newest.Version == told || (_rules.ReadDecides && !votes[holders & counted]))
                continue;
            told = newest.Version;
            step.Begin($"the quorum read of call {call + 1} returns {newest.Value}@{_scope.Version(newest.Version)}");
            history.Answer(job, newest.Value, newest.Version, kept: false);
            changes.Settle(epoch);
            step.End();
        }
        // The gateway can always fall back to the shard owner, which models both an inconclusive read and a timeout.
        step.Begin($"the quorum read of call {call + 1} falls back to the shard owner");
        requests.NotRun(job);
        step.End();
    }
}

/// <summary>A replica's response to a quorum read, packed into 13 bits.</summary>
internal readonly record struct ReadAnswer(int Bits)
{
    public const long Mask = 0x1fff;

    public int Version => Bits & 255;

    public int Value => Bits >> 8 & 7;

    public bool IsHeard => (Bits & 0x800) != 0;

    public bool IsThere => (Bits & 0x1000) != 0;

    public static ReadAnswer Of(State state, int replica, int call) =>
        new((int)(state.Replica(replica, ReplicaAt.Reads) >> 13 * call & Mask));

    public static ReadAnswer Of(long record) => new((int)(record & 0xfff) | 0x1000);
}
