// Model.cs - the quorum protocol (docs/protocol.md, sections 3 to 9) for one key of one shard, as all steps from a state.
//
// INPUTS   Step.Before. OUTPUTS  a call for each step that stays in the scope, with Step.After in its normal form.
// WATCH    a rule of the protocol is changed here first, then in Firecloud.Protocol. Not modelled: expiry, disks, large
//          values, several keys, scans, clocks and steering; late promises of abandoned Lookups and Confirms: they only forbid.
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

    /// <summary><c>found</c> is called for every step; it may look at <see cref="Step"/> meanwhile, and no longer.</summary>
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

    /// <summary>The names of the replicas by their place in <see cref="Step.After"/>, where <see cref="Step.Says"/>.</summary>
    public int[] Names => _form.Names;

    /// <summary>Nothing has happened: one linearization, in which no value is there.</summary>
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
    /// Makes every step from <see cref="Step.Before"/>. A state in which nobody is told anything any more has none.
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

    // No record lies above its shard's promise (section 3).
    private void CheckPromises()
    {
        for (var i = 0; i < Step.Scope.Members; i++)
        {
            if (PackedRecord.Ballot(Step.After.Replica(i, ReplicaAt.Record)) > Step.After.Replica(i, ReplicaAt.Promised))
                Step.Fails($"replica {Step.Names[i]} holds a record above its promise");
        }
    }
}
