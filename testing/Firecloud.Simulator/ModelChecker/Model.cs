// A model of the quorum protocol (docs/internals/protocol.md) for one key of one shard. The model enumerates all successors of
// Step.Before that stay within the model's bounds, and invokes a callback with each one in canonical form in Step.After.
//
// Change a protocol rule in this model first, and then in Firecloud.Protocol.
//
// The model omits expiration, disks, large values, multiple keys, scans, clocks and routing heuristics. It also omits late
// promises for abandoned Prepare and Confirm requests, because such promises can only cause rejections.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class Model
{
    private readonly Action<Model> _onSuccessor;
    private readonly GatewaySteps _gateways;
    private readonly OwnerSteps _owners;
    private readonly TombstoneSteps _tombstones;
    private readonly ReplicaSteps _replicas;
    private readonly StreamedRepairSteps? _repairs;
    private readonly RecoverySteps _recoveries;
    private readonly ReconfigurationSteps _reconfiguration;
    private readonly Canonicalizer _form;

    /// <summary>
    /// Creates the model. The <c>onSuccessor</c> callback runs once for each successor state. <see cref="Step"/> describes that
    /// state only while the callback runs.
    /// </summary>
    public Model(Scope scope, ModelRules rules, Action<Model> onSuccessor)
    {
        _onSuccessor = onSuccessor;
        Step = new Step(scope, rules, OnStep);
        Quorums[] quorums = [.. Enumerable.Range(0, scope.Configurations.Count).Select(e => new Quorums(scope, e, rules))];
        var (messages, history) = (new Messages(Step, quorums), new History(Step));
        var requests = new RequestExecutor(Step, messages);
        _reconfiguration = new ReconfigurationSteps(Step, quorums);
        _gateways = new GatewaySteps(Step, quorums, requests, history, _reconfiguration);
        _owners = new OwnerSteps(Step, quorums, messages, requests, history, _reconfiguration);
        _tombstones = new TombstoneSteps(Step, messages, requests);
        _replicas = new ReplicaSteps(Step, messages, requests);
        _repairs = scope.StreamsRepairs ? new StreamedRepairSteps(Step, quorums) : null;
        _recoveries = new RecoverySteps(Step, quorums);
        _form = new Canonicalizer(Step, messages, _gateways, history);
    }

    public Step Step { get; }

    /// <summary>
    /// Gets the original index of each replica, because symmetry reduction reorders the replicas in
    /// <see cref="Step.After"/>. Valid only if <see cref="Step.IsTracing"/> is true.
    /// </summary>
    public int[] Names => _form.Names;

    /// <summary>Returns the initial state, which has a single linearization in which the key is absent.</summary>
    public static State Initial(Scope scope)
    {
        var state = new State(new Layout(scope));
        state.Global(GlobalField.Linearizations) = 1;
        for (var i = 0; i < scope.Members; i++)
        {
            if (!scope.IsMember(i, 0))
                RecoverySteps.StartRecovery(state, i, scope.Members);
        }
        return state;
    }

    /// <summary>
    /// Generates all successors of the state in <see cref="Step.Before"/>. A state has no successors once none of the client
    /// calls can return a result.
    /// </summary>
    public void Expand()
    {
        var scope = Step.Scope;
        Step.Index = 0;
        var canStillRespond = false;
        for (var call = 0; call < scope.Calls.Count && !canStillRespond; call++)
            canStillRespond = _gateways.CanStillRespond(Step.Before, call);
        if (!canStillRespond)
            return;
        for (var call = 0; call < scope.Calls.Count; call++)
            _gateways.Expand(call);
        for (var c = 0; c < scope.Coordinators; c++)
        {
            _owners.Expand(c);
            if (scope.PurgesTombstones || scope.PurgesOtherKey)
                _tombstones.ExpandOwner(c);
        }
        _reconfiguration.ChooseNextConfiguration();
        for (var i = 0; i < scope.Members; i++)
        {
            _reconfiguration.InstallConfiguration(i);
            if (scope.CanLoseState)
                _recoveries.Expand(i);
            if (scope.CanLoseState && Step.Before.Replica(i, ReplicaField.Phase) != 0)
                continue;
            _replicas.Expand(i);
            _repairs?.Expand(i);
            if (scope.PurgesTombstones || scope.PurgesOtherKey)
                _tombstones.ExpandReplica(i);
        }
    }

    private void OnStep()
    {
        if (Step.Rules.RepairRaisesPromise)
            CheckPromises();
        _repairs?.OnStep();
        _form.Canonicalize();
        _onSuccessor(this);
    }

    // Checks the invariant that no replica stores a record whose ballot is higher than the replica's promised ballot.
    private void CheckPromises()
    {
        for (var i = 0; i < Step.Scope.Members; i++)
        {
            if (PackedRecord.Ballot(Step.After.Replica(i, ReplicaField.Record)) > Step.After.Replica(i, ReplicaField.Promised))
                Step.ReportViolation($"replica {Step.Names[i]} stores a record whose ballot is higher than its promised ballot");
        }
    }
}
