// Models recovery, in which a replica loses its state and restores it from the other members.
namespace Firecloud.Simulator.Explorer;

internal sealed class Recoveries(Step step, IReadOnlyList<Quorums> quorums)
{
    // A recovering replica keeps two words per source member. The first word holds the source's crash vector, its promised ballot
    // (bits 8 to 15) and the following progress flags. The second word holds the source's record and purge watermark.
    private const long Noted = 1L << 60;
    private const long HasRecord = 1L << 61;
    private const long Whole = 1L << 62;
    private const long ToldLife = 1L << 59;

    private const int AsksForLives = 1;
    private const int AsksForState = 2;
    private const int MostLives = 3;

    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>
    /// Erases the replica's state and starts the first recovery phase, which requests its last known incarnation number from the
    /// other members.
    /// </summary>
    public static void Begin(State state, int replica, int members)
    {
        state.Replica(replica, ReplicaAt.Record) =
            state.Replica(replica, ReplicaAt.Promised) =
            state.Replica(replica, ReplicaAt.Dropped) =
            state.Replica(replica, ReplicaAt.Lives) =
                0;
        state.Replica(replica, ReplicaAt.Phase) = AsksForLives;
        ForgetSources(state, replica, members);
    }

    public void Expand(int replica)
    {
        var (phase, epoch) = ((int)_before.Replica(replica, ReplicaAt.Phase), (int)_before.Replica(replica, ReplicaAt.Epoch));
        if (!_scope.IsMember(replica, epoch))
            return;
        if (_before.Global(GlobalAt.Forgot) < _scope.Forgets)
            Lose(replica, phase != 0);
        if (phase == 0)
            return;
        for (var k = 0; k < _scope.Members; k++)
        {
            if (k == replica || _before.Replica(k, ReplicaAt.Phase) != 0)
                continue;
            if (_rules.MayCross && _before.Replica(k, ReplicaAt.Epoch) != epoch)
                continue;
            if (phase == AsksForLives)
                TellLife(replica, k);
            else if (Got(replica, k) == 0)
                Note(replica, k, phase >> 4);
            else if ((Got(replica, k) & Whole) == 0)
                Send(replica, k);
        }
        var have = 0;
        for (var k = 0; k < _scope.Members; k++)
            have |= ((Got(replica, k) & (phase == AsksForLives ? ToldLife : Whole)) != 0 ? 1 : 0) << k;
        for (var set = 1; set <= quorums[epoch].All; set++)
        {
            if ((set & ~have) != 0)
                continue;
            var counted = Counted(replica, set);
            if (!quorums[epoch][counted])
                continue;
            if (phase == AsksForLives)
                BeginLifeAfter(replica, set);
            else
                End(replica, set, counted);
        }
    }

    private long Got(int replica, int member) => _before.Replica(replica, ReplicaAt.Got + 2 * member);

    private void Lose(int replica, bool recovers)
    {
        step.Begin(
            $"replica {step.Names[replica]} {(recovers ? "restarts during its recovery" : "loses its state")}"
        );
        Begin(_after, replica, _scope.Members);
        _after.Global(GlobalAt.Forgot)++;
        step.End();
    }

    private static void ForgetSources(State state, int replica, int members)
    {
        for (var k = 0; k < 2 * members; k++)
            state.Replica(replica, ReplicaAt.Got + k) = 0;
    }

    private void TellLife(int replica, int source)
    {
        if (Got(replica, source) != 0)
            return;
        var lives = _before.Replica(source, ReplicaAt.Lives);
        step.Begin($"replica {step.Names[source]} reports incarnation {Quorums.Life(lives, replica)} for replica {step.Names[replica]}");
        _after.Replica(replica, ReplicaAt.Got + 2 * source) = ToldLife | lives;
        step.End();
    }

    private void Note(int replica, int source, int life)
    {
        var known = Quorums.Life(_before.Replica(source, ReplicaAt.Lives), replica);
        if (known > life)
        {
            // The higher incarnation number belongs to a recovery that never completed. The replica must register a new number
            // with a quorum, because a later recovery could otherwise reuse the number.
            if (known < MostLives)
                BeginLife(replica, known + 1);
            return;
        }
        step.Begin($"replica {step.Names[source]} registers incarnation {life} of replica {step.Names[replica]}");
        var lives = Quorums.Raised(_before.Replica(source, ReplicaAt.Lives), replica, life);
        if (_rules.NotesLives)
            _after.Replica(source, ReplicaAt.Lives) = lives;
        _after.Replica(replica, ReplicaAt.Got + 2 * source) = Noted | lives | _before.Replica(source, ReplicaAt.Promised) << 8;
        // The mutant reads the purge watermark too early, because the source can purge tombstones before it sends its record.
        if (!_rules.DroppedIn)
        {
            _after.Replica(replica, ReplicaAt.Got + 2 * source + 1) = PackedRecord.WithDropped(
                0,
                _before.Replica(source, ReplicaAt.Dropped)
            );
        }
        step.End();
    }

    private void Send(int replica, int source)
    {
        var (got, lives, record) = (
            Got(replica, source),
            _before.Replica(source, ReplicaAt.Lives),
            _before.Replica(source, ReplicaAt.Record)
        );
        ref var state = ref _after.Replica(replica, ReplicaAt.Got + 2 * source);
        ref var answer = ref _after.Replica(replica, ReplicaAt.Got + 2 * source + 1);
        if (Quorums.Life(got, source) != Quorums.Life(lives, source))
        {
            step.Begin($"replica {step.Names[source]} has a new incarnation, so replica {step.Names[replica]} restarts the transfer from it");
            state = answer = 0;
        }
        else if ((got & HasRecord) == 0)
        {
            step.Begin($"replica {step.Names[source]} sends {_scope.Record(record)} to replica {step.Names[replica]}");
            state = got & ~255L | lives | HasRecord;
            answer |= record;
        }
        else
        {
            step.Begin($"replica {step.Names[source]} sends its purge watermark to replica {step.Names[replica]}");
            state = got & ~255L | lives | HasRecord | Whole;
            if (_rules.DroppedIn)
                answer = PackedRecord.WithDropped(answer, _before.Replica(source, ReplicaAt.Dropped));
        }
        step.End();
    }

    private int Counted(int replica, int sources)
    {
        var counted = sources;
        for (var a = 0; a < _scope.Members && _rules.IsOutdated; a++)
        {
            for (var b = 0; b < _scope.Members; b++)
            {
                if ((sources >> a & 1) == 0 || (sources >> b & 1) == 0)
                    continue;
                if (Quorums.Life(Got(replica, b), a) > Quorums.Life(Got(replica, a), a))
                    counted &= ~(1 << a);
            }
        }
        return counted;
    }

    private void BeginLifeAfter(int replica, int sources)
    {
        var life = 0;
        for (var k = 0; k < _scope.Members; k++)
            if ((sources >> k & 1) != 0)
                life = Math.Max(life, Quorums.Life(Got(replica, k), replica));
        if (life < MostLives)
            BeginLife(replica, life + 1);
    }

    private void BeginLife(int replica, int life)
    {
        step.Begin($"replica {step.Names[replica]} starts incarnation {life}");
        ForgetSources(_after, replica, _scope.Members);
        _after.Replica(replica, ReplicaAt.Phase) = AsksForState | life << 4;
        step.End();
    }

    // The replica considers records from every source. It takes promised ballots, purge watermarks and crash vectors only from
    // sources that completed the transfer.
    private void End(int replica, int sources, int counted)
    {
        var (newest, lives, promised, dropped, holders) = (0L, 0L, 0, 0, 0);
        for (var k = 0; k < _scope.Members; k++)
        {
            var (got, record) = (Got(replica, k), _before.Replica(replica, ReplicaAt.Got + 2 * k + 1));
            if ((got & HasRecord) != 0)
            {
                if (PackedRecord.Version(record) > PackedRecord.Version(newest))
                    (newest, holders) = (record, 0);
                var isHeld = !PackedRecord.IsHeard(record) || !_rules.CountsAsHeld;
                if (isHeld && PackedRecord.Version(record) == PackedRecord.Version(newest))
                    holders |= 1 << k;
            }
            if ((sources >> k & 1) == 0)
                continue;
            promised = Math.Max(promised, (int)(got >> 8 & 255));
            dropped = Math.Max(dropped, PackedRecord.Dropped(record));
            for (var m = 0; m < _scope.Members; m++)
                lives = Quorums.Raised(lives, m, Quorums.Life(got, m));
        }
        if (_rules.HearingPromises)
            promised = Math.Max(promised, PackedRecord.Ballot(newest));
        var heard =
            PackedRecord.Version(newest) != 0
            && !quorums[(int)_before.Replica(replica, ReplicaAt.Epoch)][holders & counted]
            && _rules.CountsAsHeld;
        step.Begin(
            $"replica {step.Names[replica]} has recovered: {_scope.Record(newest & PackedRecord.Content)}, "
                + $"promised {_scope.Ballot(promised)}"
        );
        _after.Replica(replica, ReplicaAt.Record) = newest & PackedRecord.Content | (heard ? PackedRecord.Heard : 0);
        _after.Replica(replica, ReplicaAt.Promised) = promised;
        _after.Replica(replica, ReplicaAt.Dropped) = dropped;
        _after.Replica(replica, ReplicaAt.Lives) = Quorums.Raised(
            lives,
            replica,
            (int)_before.Replica(replica, ReplicaAt.Phase) >> 4
        );
        _after.Replica(replica, ReplicaAt.Phase) = 0;
        ForgetSources(_after, replica, _scope.Members);
        step.End();
    }
}
