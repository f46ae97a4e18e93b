// Models reconfiguration, in which members and votes change one epoch at a time.
//
// The model assumes that each epoch's configuration is chosen exactly once, because the configuration is stored under an ordinary
// key. The model has only one key, so a completed get represents the re-replication of all keys.
namespace Firecloud.Simulator.Explorer;

internal sealed class Changes(Step step, IReadOnlyList<Quorums> quorums)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>Generates the step in which a quorum of the current configuration chooses the next configuration.</summary>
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
        step.Begin($"epoch {epoch + 2} is chosen: {_scope.Configurations[epoch + 1]}");
        _after.Global(GlobalAt.Epoch)++;
        step.End();
    }

    /// <summary>
    /// Generates the steps in which a replica installs the configuration of any later epoch, which need not be the latest.
    /// </summary>
    public void Adopt(int replica)
    {
        var own = (int)_before.Replica(replica, ReplicaAt.Epoch);
        for (var epoch = own + 1; epoch <= _before.Global(GlobalAt.Epoch); epoch++)
        {
            if (!_scope.IsMember(replica, epoch))
                continue;
            step.Begin($"replica {step.Names[replica]} installs epoch {epoch + 1}");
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

    /// <summary>
    /// Records that a get completed in the given epoch, which means that the value chosen in earlier epochs is now stored by a
    /// quorum of this epoch.
    /// </summary>
    public void Settle(int epoch)
    {
        if (!step.LosesReplies && _after.Global(GlobalAt.Epoch) == epoch)
            _after.Global(GlobalAt.Settled) = epoch;
    }

    private bool Votes(int replica) => !_scope.LosesMemory || _before.Replica(replica, ReplicaAt.Phase) == 0;
}
