// Changes.cs - members and votes change, an epoch at a time (section 9). That the record of an epoch is decided once is taken as
// given: it is a key like any other. A get stands for the sweep: there is one key.
namespace Firecloud.Simulator.Explorer;

internal sealed class Changes(Step step, IReadOnlyList<Quorums> quorums)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>The next configuration is decided, by the votes of the newest.</summary>
    public void Decide()
    {
        var epoch = (int)_before.Global(GlobalAt.Epoch);
        if (epoch + 1 == _scope.Configurations.Count)
            return;
        var adopted = 0;
        for (var i = 0; i < _scope.Members; i++)
            adopted |= (_before.Replica(i, ReplicaAt.Epoch) == epoch && Votes(i) ? 1 : 0) << i;
        if (!quorums[epoch][adopted])
            return;
        for (var unsettled = (int)_before.Global(GlobalAt.Settled); unsettled <= epoch && _rules.MayBecome; unsettled++)
        {
            if (!_scope.Follows(epoch + 1, unsettled))
                return;
        }
        step.Begin($"epoch {epoch + 2} is decided: {_scope.Configurations[epoch + 1]}");
        _after.Global(GlobalAt.Epoch)++;
        step.End();
    }

    /// <summary>A replica hears of a later epoch, perhaps not of the newest.</summary>
    public void Adopt(int replica)
    {
        var own = (int)_before.Replica(replica, ReplicaAt.Epoch);
        for (var epoch = own + 1; epoch <= _before.Global(GlobalAt.Epoch); epoch++)
        {
            if (!_scope.IsMember(replica, epoch))
                continue;
            step.Begin($"replica {step.Names[replica]} adopts epoch {epoch + 1}");
            _after.Replica(replica, ReplicaAt.Epoch) = epoch;
            if (_scope.LosesMemory)
            {
                var isAnother = _scope.WasAway(replica, own, epoch) && (_rules.IsMemoryOf || !_scope.IsMember(replica, own));
                if (isAnother || !Votes(replica))
                    Recoveries.Begin(_after, replica, _scope.Members);
            }
            step.End();
        }
    }

    /// <summary>A get was answered by the votes of an epoch: what was chosen by earlier ones is chosen by these.</summary>
    public void Settle(int epoch)
    {
        if (!step.LosesReplies && _after.Global(GlobalAt.Epoch) == epoch)
            _after.Global(GlobalAt.Settled) = epoch;
    }

    private bool Votes(int replica) => !_scope.LosesMemory || _before.Replica(replica, ReplicaAt.Phase) == 0;
}
