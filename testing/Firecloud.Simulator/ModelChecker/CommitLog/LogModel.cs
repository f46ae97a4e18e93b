// A model of docs/internals/commit-log.md. Two keys and one log slot are Paxos registers, which the quorum model justifies: a
// proposal can be chosen while its ballot is promised, and a Prepare returns the chosen version or any later proposal.
//
// One transaction reads and writes both keys, one blind write changes the first key, and there are any number of gets. Each can
// run at any owner. Owners take over or take a new ballot for one shard at any time, and deposed ones keep running.
//
// The first key can also move to another cell. An epoch is a range of ballots, and the target is a single register, which the
// hand-over model justifies.
using System.Numerics;

namespace Firecloud.Simulator.ModelChecker.CommitLog;

/// <summary>The rules that a check of <see cref="LogModel"/> can disable.</summary>
internal enum LogMutant
{
    None,
    CommitWithoutValidation,
    CommitBeforeChosen,
    EarlyLogSlotReuse,
    KeepChosenLogSlot,
    OpenWithoutShardConfirm,
    OpenWithoutLogConfirm,
    OpenDuringCommit,
    BlindWriteBeforeOpen,
    NoReplay,
    ReplayOverLaterWrite,
    SealWithoutPause,
    PauseWithoutEpoch,
    SealBeforeLogIsEmpty,
}

/// <summary>Generates the successors of a <see cref="LogState"/>, and checks that all results are strictly serializable.</summary>
/// <param name="maxBallot">The highest ballot, up to 7. The first owner has ballot 1.</param>
/// <param name="mutant">The rule to disable.</param>
/// <param name="hasMove">True if the first key can move to another cell.</param>
/// <param name="onSuccessor">A callback that runs while a successor is the current state.</param>
internal sealed class LogModel(int maxBallot, LogMutant mutant, bool hasMove, Action<LogModel> onSuccessor) : IExplorer
{
    private const int Log = 2;

    // The abstract states. The transaction has read the first key, so it cannot follow the blind write.
    private const byte Neither = 1;
    private const byte OnlyTransaction = 2;
    private const byte OnlyPut = 4;
    private const byte Both = 8;

    private LogState _before;
    private LogState _after = CreateInitialState();

    public int StepIndex { get; private set; }

    public string? Violation => _after.Worlds == 0 ? "No serial order explains the results." : null;

    public bool ExceededMessageLimit => false;

    public LogState After => _after;

    /// <summary>Gets the last step, with the owner or ballot and the register that it concerns.</summary>
    public (string Name, int Actor, int Register) Step { get; private set; }

    public static LogState CreateInitialState()
    {
        var state = new LogState
        {
            LastBallot = 1,
            Owners = 1,
            Worlds = Neither,
        };
        for (var register = 0; register <= Log; register++)
        {
            var version = Register.GetVersion(1, Content.Initial);
            state.Registers[register] = new Register
            {
                Proposed = version,
                Chosen = version,
                Promised = 1,
            };
            state.GetView(0, register) = new View
            {
                Ballot = 1,
                Stage = Stage.Open,
                Cached = Content.Initial,
            };
        }
        return state;
    }

    public ulong Hash() => State.Hash(_after.Words, []);

    public void Write(StateWriter writer) => writer.Write(_after.Words);

    public void Expand(StateReader reader)
    {
        reader.Read(_before.Words);
        Expand(_before);
    }

    public void Expand(LogState state)
    {
        _before = state;
        _after = state;
        StepIndex = 0;
        TakeOver(pausesLog: false);
        if (hasMove && state.PausedBallot == 0)
            TakeOver(pausesLog: true);
        Pull();
        GetAtTarget();
        Apply();
        for (var register = 0; register <= Log; register++)
            Choose(register);
        for (var owner = 0; owner < state.Owners; owner++)
        {
            Commit(owner);
            Put(owner);
            Clear(owner);
            Seal(owner);
            for (var register = 0; register <= Log; register++)
                Prepare(owner, register);
            for (var key = 0; key < Log; key++)
            {
                Reacquire(owner, key);
                Open(owner, key);
                Get(owner, key);
            }
        }
    }

    private void TakeOver(bool pausesLog)
    {
        if (_after.LastBallot == maxBallot || _after.Owners == LogState.MaxOwners)
            return;
        var owner = _after.Owners++;
        _after.LastBallot++;
        for (var register = 0; register <= Log; register++)
            _after.GetView(owner, register).Ballot = _after.LastBallot;
        if (pausesLog)
            _after.PausedBallot = _after.LastBallot;
        Emit(pausesLog ? "take over in the paused epoch" : "take over", owner, Log);
    }

    // The seal may take effect at any later time, even if its owner has been deposed.
    private void Seal(int owner)
    {
        var log = _after.GetView(owner, Log);
        if (!hasMove || _after.Move != MoveStage.NotStarted || log.Cached == Content.Unknown)
            return;
        var isEmpty = log.Cached != Content.Committed && IsChosen(owner, Log);
        var maySeal = mutant switch
        {
            LogMutant.SealWithoutPause => true,
            LogMutant.PauseWithoutEpoch => isEmpty,
            LogMutant.SealBeforeLogIsEmpty => IsPaused(owner),
            _ => IsPaused(owner) && isEmpty,
        };
        if (!maySeal)
            return;
        _after.Move = MoveStage.SealAccepted;
        Emit("seal", owner, 0);
    }

    // The quorum that responds has installed the seal, which ends all ballots. Later owners serve only the second key.
    private void Pull()
    {
        if (_before.Move != MoveStage.SealAccepted)
            return;
        var register = _before.Registers[0];
        var newestChosen = BitOperations.Log2(register.Chosen);
        for (var found = register.Proposed >> newestChosen << newestChosen; found != 0; found &= found - 1)
        {
            var bit = BitOperations.TrailingZeroCount(found);
            for (var index = 0; index <= Log; index++)
                _after.Registers[index].Promised = 1 + (uint)(index == 0 ? maxBallot : _after.LastBallot);
            _after.Move = MoveStage.Pulled;
            _after.Pulled = (Content)(bit % 4);
            Emit("pull the proposal of a ballot", bit / 4, 0);
        }
    }

    private void GetAtTarget()
    {
        if (_after.Move != MoveStage.Pulled)
            return;
        ObserveGet(0, _after.Pulled);
        Emit("get in the target cell", 0, 0);
    }

    private bool IsPaused(int owner) => _after.PausedBallot != 0 && _after.GetView(owner, Log).Ballot >= _after.PausedBallot;

    private void Reacquire(int owner, int key)
    {
        if (_after.LastBallot == maxBallot)
            return;
        _after.GetView(owner, key) = new View { Ballot = ++_after.LastBallot };
        Emit("take a new ballot", owner, key);
    }

    private void Choose(int index)
    {
        var register = _before.Registers[index];
        for (var open = register.Proposed & ~register.Chosen; open != 0; open &= open - 1)
        {
            var bit = BitOperations.TrailingZeroCount(open);
            if (!TryPromise(index, bit / 4))
                continue;
            _after.Registers[index].Chosen |= 1u << bit;
            if (index == 0 && bit / 4 == _after.PutBallot && (Content)(bit % 4) == Content.Later)
            {
                Observe(OnlyPut | Both);
                _after.Put = Progress.Acknowledged;
            }
            Emit("choose the proposal of a ballot", bit / 4, index);
        }
    }

    private void Prepare(int owner, int index)
    {
        var view = _before.GetView(owner, index);
        if (view.Cached != Content.Unknown || (index != Log && view.Stage != Stage.Open))
            return;
        var register = _before.Registers[index];
        var newestChosen = BitOperations.Log2(register.Chosen);
        for (var found = register.Proposed >> newestChosen << newestChosen; found != 0; found &= found - 1)
        {
            var bit = BitOperations.TrailingZeroCount(found);
            if (bit / 4 > view.Ballot || !TryPromise(index, view.Ballot))
                continue;
            var content = (Content)(bit % 4);
            var mustRewrite = bit != newestChosen || (index == Log && mutant != LogMutant.KeepChosenLogSlot);
            ref var loaded = ref _after.GetView(owner, index);
            loaded.MustReplay = false;
            if (view.MustReplay && (content < Content.Committed || mutant == LogMutant.ReplayOverLaterWrite))
                Propose(owner, index, Content.Committed);
            else if (mustRewrite)
                Propose(owner, index, content);
            else
                loaded = loaded with { Cached = content, WasChosen = true };
            Emit("prepare", owner, index);
        }
    }

    private void Open(int owner, int key)
    {
        ref var view = ref _after.GetView(owner, key);
        var log = _after.GetView(owner, Log);
        var canAdvance = view.Stage switch
        {
            Stage.Acquired => mutant == LogMutant.OpenWithoutShardConfirm || TryPromise(key, view.Ballot),
            Stage.ShardConfirmed => log.Cached != Content.Unknown
                && (mutant == LogMutant.OpenWithoutLogConfirm || TryPromise(Log, log.Ballot)),
            Stage.LogConfirmed => IsChosen(owner, Log) || mutant == LogMutant.OpenDuringCommit,
            _ => false,
        };
        if (!canAdvance)
            return;
        view.Stage++;
        view.MustReplay = view.Stage == Stage.Open && log.Cached == Content.Committed && mutant != LogMutant.NoReplay;
        Emit("advance the opening", owner, key);
    }

    private void Commit(int owner)
    {
        var isValid = (IsUnchanged(0) && IsUnchanged(1)) || mutant == LogMutant.CommitWithoutValidation;
        if (_after.Transaction != Progress.NotStarted || !IsUnchanged(Log) || !isValid || IsPaused(owner))
            return;
        _after.Transaction = Progress.InFlight;
        _after.TransactionOwner = (byte)owner;
        for (var key = 0; key < Log; key++)
            _after.GetView(owner, key).IsCommitting = true;
        Propose(owner, Log, Content.Committed);
        Emit("log the commit", owner, Log);

        bool IsUnchanged(int index) => _after.GetView(owner, index).Cached == Content.Initial && IsChosen(owner, index);
    }

    private void Apply()
    {
        var owner = _after.TransactionOwner;
        if (_after.Transaction != Progress.InFlight || !(IsChosen(owner, Log) || mutant == LogMutant.CommitBeforeChosen))
            return;
        Observe(OnlyTransaction | Both);
        _after.Transaction = Progress.Acknowledged;
        for (var key = 0; key < Log; key++)
        {
            ref var view = ref _after.GetView(owner, key);
            if (!view.IsCommitting)
                continue;
            Propose(owner, key, Content.Committed);
            view = view with { IsLogged = true, IsCommitting = false };
        }
        Emit("apply the commit", owner, Log);
    }

    private void Clear(int owner)
    {
        var isApplied = owner != _after.TransactionOwner || _after.Transaction == Progress.Acknowledged;
        if (_after.GetView(owner, Log).Cached != Content.Committed || !IsChosen(owner, Log) || !isApplied)
            return;
        if (!IsStored(0) || !IsStored(1))
            return;
        Propose(owner, Log, Content.Later);
        Emit("clear", owner, Log);

        bool IsStored(int key) =>
            _after.GetView(owner, key).Cached >= Content.Committed
            && (IsChosen(owner, key) || mutant == LogMutant.EarlyLogSlotReuse);
    }

    private void Put(int owner)
    {
        var view = _after.GetView(owner, 0);
        var mayWrite = view is { Stage: Stage.Open, MustReplay: false } || mutant == LogMutant.BlindWriteBeforeOpen;
        if (_after.Put != Progress.NotStarted || !mayWrite || view.IsCommitting)
            return;
        _after.Put = Progress.InFlight;
        _after.PutBallot = view.Ballot;
        Propose(owner, 0, Content.Later);
        Emit("put", owner, 0);
    }

    private void Get(int owner, int key)
    {
        var view = _after.GetView(owner, key);
        if (view.Cached == Content.Unknown || !(view.IsLogged || IsChosen(owner, key)) || view.IsCommitting)
            return;
        if (!TryPromise(key, view.Ballot))
            return;
        ObserveGet(key, view.Cached);
        Emit("get", owner, key);
    }

    private void ObserveGet(int key, Content content) =>
        Observe(
            (key, content) switch
            {
                (0, Content.Initial) => Neither,
                (0, Content.Committed) => OnlyTransaction,
                (0, _) => OnlyPut | Both,
                (_, Content.Initial) => Neither | OnlyPut,
                _ => OnlyTransaction | Both,
            }
        );

    private bool IsChosen(int owner, int index)
    {
        var view = _after.GetView(owner, index);
        return view.WasChosen || (_after.Registers[index].Chosen & Register.GetVersion(view.Ballot, view.Cached)) != 0;
    }

    private void Propose(int owner, int index, Content content)
    {
        ref var view = ref _after.GetView(owner, index);
        view = view with { Cached = content, WasChosen = false, IsLogged = false };
        _after.Registers[index].Proposed |= Register.GetVersion(view.Ballot, content);
    }

    private bool TryPromise(int index, int ballot)
    {
        if (ballot < _after.Registers[index].Promised)
            return false;
        _after.Registers[index].Promised = (uint)ballot;
        return true;
    }

    // Lets the operations in flight take effect, and keeps the abstract states that agree with a result.
    private void Observe(int agreeing)
    {
        var worlds = (int)_after.Worlds;
        if (_after.Transaction == Progress.InFlight && (worlds & Neither) != 0)
            worlds |= OnlyTransaction;
        if (_after.Put == Progress.InFlight)
            worlds |= (worlds & (Neither | OnlyTransaction)) * OnlyPut;
        _after.Worlds = (byte)(worlds & agreeing);
    }

    private void Emit(string name, int actor, int register)
    {
        Step = (name, actor, register);
        onSuccessor(this);
        StepIndex++;
        _after = _before;
    }
}
