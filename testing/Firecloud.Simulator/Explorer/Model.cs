// A model of the quorum protocol (docs/protocol.md) for one key of one shard. The model enumerates all successors of Step.Before
// that stay within the scope, and invokes a callback with each successor in canonical form in Step.After.
//
// Change a protocol rule in this model first, and then in Firecloud.Protocol.
//
// The model omits expiration, disks, large values, multiple keys, scans, clocks and routing heuristics. It also omits late
// promises for abandoned Prepare and Confirm requests, because such promises can only cause rejections.
namespace Firecloud.Simulator.Explorer;

internal sealed class Model
{
    private readonly Action<Model> _found;
    private readonly Gateways _gateways;
    private readonly Owners _owners;
    private readonly Tombstones _tombstones;
    private readonly Replicas _replicas;
    private readonly Recoveries _recoveries;
    private readonly Changes _changes;
    private readonly NormalForm _form;

    /// <summary>
    /// Creates the model. The <c>onSuccessor</c> callback runs for every generated step, and <see cref="Step"/> is valid only
    /// during that call.
    /// </summary>
    public Model(Scope scope, ModelRules rules, Action<Model> found)
    {
        _found = found;
        Step = new Step(scope, rules, OnStep);
        Quorums[] quorums = [.. Enumerable.Range(0, scope.Configurations.Count).Select(e => new Quorums(scope, e, rules))];
        var (messages, history) = (new Messages(Step, quorums), new History(Step));
        var requests = new Requests(Step, messages);
        _changes = new Changes(Step, quorums);
        _gateways = new Gateways(Step, quorums, requests, history, _changes);
        _owners = new Owners(Step, quorums, messages, requests, history, _changes);
        _tombstones = new Tombstones(Step, messages, requests);
        _replicas = new Replicas(Step, messages, requests);
        _recoveries = new Recoveries(Step, quorums);
        _form = new NormalForm(Step, messages, _gateways, history);
    }

    public Step Step { get; }

    /// <summary>
    /// Gets the original number of each replica, indexed by its position in <see cref="Step.After"/>. Valid only if
    /// <see cref="Step.Says"/> is true.
    /// </summary>
    public int[] Names => _form.Names;

    /// <summary>Returns the initial state, which has a single linearization in which the key is absent.</summary>
    public static State Initial(Scope scope)
    {
        var state = new State(new Layout(scope));
        state.Global(GlobalAt.Linearizations) = 1;
        for (var i = 0; i < scope.Members; i++)
        {
            if (!scope.IsMember(i, 0))
                Recoveries.Begin(state, i, scope.Members);
        }
        return state;
    }

    /// <summary>
    /// Generates every step from <see cref="Step.Before"/>. A state in which no call can return a result has no successors.
    /// </summary>
    public void Expand()
    {
        var scope = Step.Scope;
        Step.Index = 0;
        var mayAnswer = false;
        for (var call = 0; call < scope.Calls.Count && !mayAnswer; call++)
            mayAnswer = _gateways.MayAnswer(Step.Before, call);
        if (!mayAnswer)
            return;
        for (var call = 0; call < scope.Calls.Count; call++)
            _gateways.Expand(call);
        for (var c = 0; c < scope.Coordinators; c++)
        {
            _owners.Expand(c);
            if (scope.Drops || scope.DropsOthers)
                _tombstones.ExpandOwner(c);
        }
        _changes.Decide();
        for (var i = 0; i < scope.Members; i++)
        {
            _changes.Adopt(i);
            if (scope.LosesMemory)
                _recoveries.Expand(i);
            if (scope.LosesMemory && Step.Before.Replica(i, ReplicaAt.Phase) != 0)
                continue;
            _replicas.Expand(i);
            if (scope.Drops || scope.DropsOthers)
                _tombstones.ExpandReplica(i);
        }
    }

    private void OnStep()
    {
        if (Step.Rules.HearingPromises)
            CheckPromises();
        _form.Make();
        _found(this);
    }

    // Checks the invariant that no replica stores a record whose ballot is higher than the replica's promised ballot.
    private void CheckPromises()
    {
        for (var i = 0; i < Step.Scope.Members; i++)
        {
            if (PackedRecord.Ballot(Step.After.Replica(i, ReplicaAt.Record)) > Step.After.Replica(i, ReplicaAt.Promised))
                Step.Fails($"replica {Step.Names[i]} stores a record whose ballot is higher than its promised ballot");
        }
    }
}
