// Generates the client operations of a simulation run and records their results.
//
// Values are numbers that lie far apart, so that every value can be incremented and an incremented value still identifies the
// original write.
using System.Text;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class Workload(Simulation world)
{
    public const int Kinds = 8;
    private const int ValueStep = 1000;
    private const int RoundsPerRestore = 1_000_000;

    private readonly List<Asked> _asked = [];
    private readonly List<SimCall> _calls = [];
    private readonly List<byte[]> _values = [];
    private readonly List<EntryVersion> _versions = [];
    private readonly SimRandom _random = world.Random;
    private readonly int _weightOfAll = world.Options.Weights.Sum();
    private int _lastPlace = -1;
    private int _laterTries;
    private int _toAsk;
    private ulong _repeated;
    private ulong _highestRound;
    // The floor that the latest restore set at each endpoint.
    private readonly EntryVersion[] _floors = new EntryVersion[Simulation.MaxPlaces];
    private long _time;

    public IReadOnlyList<Asked> Asked => _asked;

    /// <summary>
    /// Gets a value indicating whether all operations have been submitted and none is pending at a healthy endpoint.
    /// </summary>
    public bool IsFinished => _toAsk == 0 && _laterTries == 0 && Unfinished is null;

    /// <summary>Gets a call that is still pending at a healthy endpoint, or null if there is none.</summary>
    public SimCall? Unfinished => _calls.Find(c => !c.IsDone && Healthy[c.Place]);

    /// <summary>Gets, for each endpoint, whether it is healthy and must therefore complete its operations.</summary>
    public bool[] Healthy { get; } = new bool[Simulation.MaxPlaces];

    public void Begin() => Next();

    /// <summary>Submits the next random operation and schedules the following one.</summary>
    public void CallNext()
    {
        if (ChoosePlace() is { } place)
            Call(place);
        Next();
    }

    /// <summary>Submits an operation that was scheduled to verify liveness after the cluster healed.</summary>
    public void Ask(Asked asked)
    {
        _toAsk--;
        if (!Healthy[asked.Place])
            return; // The node has left the cluster since the operation was scheduled.
        Submit(asked.At(_asked.Count), asked.Place, int.MaxValue / 2, null);
    }

    public void AskLater(long delay, int place, int key, bool put, bool mustBeDone = true)
    {
        AskLater(delay, place, world.Keys[key], put ? Operation.Put(NewValue()) : Operation.Get, mustBeDone, triesLeft: 5);
    }

    private void AskLater(long delay, int place, Key key, Operation operation, bool mustBeDone, int triesLeft)
    {
        _toAsk++;
        var asked = new Asked(-1, place, key, operation) { MustBeDone = mustBeDone, TriesLeft = triesLeft };
        world.After(delay, new SimEvent(EventKind.Ask, place, place, asked, -1));
    }

    /// <summary>Resubmits an operation that has no result yet at a random node, with the same request ID.</summary>
    public void Repeat(Asked asked)
    {
        _laterTries--;
        if (asked.HasReturned || ChooseNode() is not { } place)
            return;
        Submit(asked, place, Timeout(), asked.Repeated);
    }

    public void Cancel(SimCall call)
    {
        if (!call.IsDone && world.Places[call.Place].IsUp)
            world.Places[call.Place].Cancel(call);
    }

    /// <summary>
    /// Simulates restoring a backup through a random endpoint. Later writes from that endpoint must receive versions above all
    /// earlier ballot rounds.
    /// </summary>
    public void Restore()
    {
        var place = world.Places[_random.Next(world.Places.Length)];
        if (!place.IsUp)
            return;
        var round = _highestRound += RoundsPerRestore;
        world.Invariants?.RaiseRounds(round);
        var floor = new EntryVersion(
            new Ballot(
                world.Configuration.Epoch,
                round,
                world.Configuration.Preferred(0, world.Configuration.Votes.AllMembers),
                1
            ),
            0
        );
        place.Gateway!.RaiseFloors(floor);
        _floors[place.Id] = floor;
    }

    /// <inheritdoc cref="StateInvariants.IsLeaseRunning"/>
    public bool IsLeaseRunning(RequestId request) =>
        _asked.Exists(a =>
            a.Operation.IsLease
            && a.Ids.Contains(request)
            && world.NowMs < (a.CalledAt >> SimHistory.MomentsBits) + a.Operation.ExpiresAt
        );

    /// <summary>Returns a call that is still in flight, or null if there is none.</summary>
    public SimCall? AnyUnderWay() => _calls.Find(c => !c.IsDone);

    /// <summary>Discards the in-flight calls of a crashed endpoint, because they will never complete.</summary>
    public void Forget(int place)
    {
        _calls.RemoveAll(c => c.Place == place && !c.IsDone);
        _floors[place] = EntryVersion.None;
    }

    /// <summary>
    /// Handles the removal of a node from the cluster. Its pending operations are no longer required to complete.
    /// </summary>
    public void Leave(int place)
    {
        Healthy[place] = false;
        foreach (var asked in _asked.Where(a => a.Place == place && !a.HasReturned))
            asked.AskedAgain = true;
        Forget(place);
    }

    public void Completed(SimCall call, in OperationResult result)
    {
        var asked = call.Asked;
        if (asked.HasReturned)
            return;
        // A client that submits one request at several nodes accepts only a successful result, because another node may still
        // execute the request.
        if (asked.Repeated is not null && result.Kind != ResultKind.Done)
            return;
        (asked.Result, asked.ReturnedAt) = (result, Now());
        if (IsWritten(asked) && result.Version < asked.Floor)
            throw new InvariantViolationException($"{asked}: the write received version {result.Version}, which is not above its floor {asked.Floor}.");
        // Reissue the operation, because both results are legitimate even after the cluster has healed. If attempts time out
        // faster than a sync completes, their deduplication entries can be evicted, which makes the result unknown. Earlier
        // requests can also still fill a small admission limit.
        if (
            asked is { MustBeDone: true, TriesLeft: > 0 }
            && (result.Kind == ResultKind.Unknown || result.Reason == RefusalReason.Busy)
        )
        {
            var triesLeft = result.Kind == ResultKind.Unknown ? asked.TriesLeft - 1 : asked.TriesLeft;
            asked.AskedAgain = true;
            var again = asked.Operation.IsGet ? asked.Operation : Operation.Put(NewValue());
            AskLater(1 + _random.Next(400), asked.Place, asked.Key, again, mustBeDone: true, triesLeft);
        }
        if (!result.Version.IsNone)
            _versions.Add(result.Version);
        if (result.Value is not null)
            _values.Add(result.Value);
    }

    // Returns true if the operation's result contains the version that the operation wrote.
    private static bool IsWritten(Asked asked) =>
        asked is { Operation.Kind: OperationKind.Put, Result: { Kind: ResultKind.Done, Version.IsNone: false }, Repeated: null };

    private void Call(int place)
    {
        var options = world.Options;
        var key = world.Keys[_random.Chance(options.HotKeyShare) ? 0 : _random.Next(world.Keys.Length)];
        var operation = Choose(place);
        var repeats = place < world.Members && _random.Chance(options.Repeats);
        var asked = new Asked(_asked.Count, place, key, operation);
        if (repeats)
        {
            var floor = _random.OneIn(2) ? EntryVersion.None : world.Places[place].Gateway!.Floor(key.Shard(options.Shards));
            asked.Repeated = (new RequestId(0xC11E47, ++_repeated), floor);
            for (var tries = _random.Next(3); tries > 0; tries--)
            {
                _laterTries++;
                world.After(10 + _random.Next(400), new SimEvent(EventKind.Repeat, 0, place, asked, -1));
            }
        }
        Submit(asked, place, Timeout(), asked.Repeated);
    }

    private void Submit(Asked asked, int place, int timeout, (RequestId Id, EntryVersion Floor)? repeated)
    {
        if (_asked.Count == asked.Number)
        {
            _asked.Add(asked);
            asked.Floor = _floors[place];
            asked.CalledAt = Now();
        }
        if (!world.Places[place].IsUp)
            return;
        var call = new SimCall(world, asked, place, timeout) { Repeated = repeated };
        _calls.Add(call);
        asked.Goes(call);
        world.Log?.Add($"{world.NowMs, 7} {asked} submitted at {place}");
        world.Places[place].Submit(call);
    }

    private void Next()
    {
        if (_asked.Count >= world.Options.Operations)
        {
            world.After(_random.Next(world.Options.FaultEvery == 0 ? 100 : 1000), new SimEvent(EventKind.Heal, 0, 0, null, -1));
            return;
        }
        var delay = _random.Next(2 * world.Options.CallEvery);
        // Occasionally insert a long pause, so that delayed packets arrive between operations.
        if (_random.OneIn(30))
            delay += _random.Next(world.Options.LateBy);
        world.After(delay, new SimEvent(EventKind.Call, 0, 0, null, -1));
    }

    private int Timeout() => world.Options.Timeout == 0 ? int.MaxValue / 2 : 1 + _random.Next(2 * world.Options.Timeout);

    private int? ChoosePlace()
    {
        if (_lastPlace >= 0 && world.Places[_lastPlace].IsUp && _random.Chance(world.Options.Loyalty))
            return _lastPlace;
        var place = _random.Next(world.Places.Length);
        if (!world.Places[place].IsUp)
            return null;
        return _lastPlace = place;
    }

    private int? ChooseNode()
    {
        var node = _random.Next(world.Members);
        return world.Nodes[node].IsUp ? node : null;
    }

    // Returns a strictly increasing history timestamp whose high bits are the virtual time.
    private long Now() => _time = Math.Max(_time + 1, world.NowMs << SimHistory.MomentsBits);

    private Operation Choose(int place)
    {
        // Always write a lease at an isolated node. This produces the most important case, in which the next owner finds a lease
        // that is not known to be chosen.
        if (world.Options.Leasing > 0 && (world.Network.IsIsolated(place) || _random.Chance(world.Options.Leasing)))
            return ChooseLease();
        if (_random.Chance(world.Options.Expiring))
            return ChooseExpiring();
        if (_random.Chance(world.Options.Updating))
            return ChooseUpdate();
        var weights = world.Options.Weights;
        var draw = _random.Next(_weightOfAll);
        var kind = 0;
        while (draw >= weights[kind])
            draw -= weights[kind++];
        return kind switch
        {
            0 => Operation.Get,
            1 => Operation.Put(NewValue()),
            2 => Operation.Put(NewValue(), returnsOld: true),
            3 => Operation.Delete(),
            4 => Operation.Delete(returnsOld: true),
            5 => Operation.CompareAndSet(_random.OneIn(4) ? null : OldValue(), _random.OneIn(8) ? null : NewValue()),
            6 => Operation.CompareAndSet(OldVersion(), _random.OneIn(8) ? null : NewValue()),
            _ => Operation.Increment(1 + _random.Next(9)),
        };
    }

    private Operation ChooseLease() =>
        (_random.OneIn(4) ? LockOperations.Take(NewValue()) : Operation.Put(NewValue())) with
        {
            ExpiresAt = _random.Next(world.Options.LifeTime / 2, world.Options.LifeTime),
            ExpiresFromNow = true,
            IsLease = true,
        };

    private Operation ChooseExpiring()
    {
        var life = _random.Next(world.Options.LifeTime);
        var at = world.WallMs + life;
        return _random.Next(6) switch
        {
            5 => Operation.Put(NewValue()) with { ExpiresAt = 1 + life, ExpiresFromNow = true, IsLease = _random.OneIn(2) },
            0 or 1 => Operation.Put(NewValue()) with { ExpiresAt = at },
            2 => Operation.Put(NewValue(), returnsOld: true) with { ExpiresAt = at },
            3 => Operation.Of(
                new Update
                {
                    If = UpdateCondition.Absent,
                    Change = UpdateChange.Set,
                    Expiry = ExpiryRule.At,
                },
                NewValue(),
                at
            ),
            _ => Operation.Of(
                new Update
                {
                    If = UpdateCondition.Present,
                    Change = UpdateChange.Keep,
                    Expiry = ExpiryRule.At,
                    ReturnsNew = true,
                },
                expiresAt: at
            ),
        };
    }

    // The operand is a single digit, so that the value remains a small number that increments can parse.
    private Operation ChooseUpdate()
    {
        var digit = Encoding.ASCII.GetBytes($"{1 + _random.Next(9)}");
        if (!world.Options.Appending)
        {
            return Operation.Of(
                new Update
                {
                    If = UpdateCondition.None,
                    Change = UpdateChange.AddDecimal,
                    ReturnsNew = true,
                },
                digit
            );
        }
        return Operation.Of(
            _random.OneIn(2)
                ? new Update
                {
                    If = UpdateCondition.None,
                    Change = UpdateChange.Append,
                    ReturnsNew = true,
                }
                : new Update
                {
                    If = UpdateCondition.None,
                    Change = UpdateChange.SetRange,
                    Offset = _random.Next(4),
                    ReturnsNew = true,
                },
            digit
        );
    }

    private byte[] NewValue()
    {
        var value = Encoding.ASCII.GetBytes($"{(_values.Count + _asked.Count + 1) * ValueStep + _asked.Count}");
        _values.Add(value);
        return value;
    }

    // Picks one of the three most recent values, because those are the most likely to be the key's current value.
    private byte[]? OldValue() => _values.Count == 0 ? null : _values[Math.Max(0, _values.Count - 1 - _random.Next(3))];

    private EntryVersion OldVersion() =>
        _versions.Count == 0 ? EntryVersion.None : _versions[Math.Max(0, _versions.Count - 1 - _random.Next(3))];
}
