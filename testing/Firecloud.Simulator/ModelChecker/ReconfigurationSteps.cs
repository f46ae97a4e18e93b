// Models reconfiguration, in which members and votes change one epoch at a time.
//
// The model assumes that each epoch's configuration is chosen exactly once, because the configuration is stored under an ordinary
// key. The model has only one key, so a completed get represents the re-replication of all keys.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class ReconfigurationSteps(Step step, IReadOnlyList<Quorums> quorums)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>
    /// Generates the state transition in which a quorum of the current configuration chooses the next configuration.
    /// </summary>
    public void ChooseNextConfiguration()
    {
        var epoch = (int)_before.Global(GlobalField.Epoch);
        if (epoch + 1 == _scope.Configurations.Count)
            return;
        var adopted = 0;
        for (var i = 0; i < _scope.Members; i++)
            adopted |= (_before.Replica(i, ReplicaField.Epoch) == epoch && CanVote(i) ? 1 : 0) << i;
        if (!quorums[epoch][adopted])
            return;
        for (
            var unsettled = (int)_before.Global(GlobalField.ReReplicatedEpoch);
            unsettled <= epoch && _rules.RequiresQuorumOverlap;
            unsettled++
        )
        {
            if (!_scope.QuorumsIntersect(epoch + 1, unsettled))
                return;
        }
        step.Begin($"epoch {epoch + 2} is chosen: {_scope.Configurations[epoch + 1]}");
        _after.Global(GlobalField.Epoch)++;
        step.End();
    }

    /// <summary>
    /// Generates the state transitions in which a replica installs a newer configuration than its own. The replica may install
    /// any chosen configuration, not only the latest.
    /// </summary>
    public void InstallConfiguration(int replica)
    {
        var replicaEpoch = (int)_before.Replica(replica, ReplicaField.Epoch);
        for (var epoch = replicaEpoch + 1; epoch <= _before.Global(GlobalField.Epoch); epoch++)
        {
            if (!_scope.IsMember(replica, epoch))
                continue;
            step.Begin($"replica {step.Names[replica]} installs epoch {epoch + 1}");
            _after.Replica(replica, ReplicaField.Epoch) = epoch;
            if (_scope.CanLoseState)
            {
                var isNewMember =
                    _scope.WasNonMember(replica, replicaEpoch, epoch)
                    && (_rules.DiscardsStoreOnRejoin || !_scope.IsMember(replica, replicaEpoch));
                if (isNewMember || !CanVote(replica))
                    RecoverySteps.StartRecovery(_after, replica, _scope.Members);
            }
            step.End();
        }
    }

    /// <summary>
    /// Records that a get completed in the given epoch. The get guarantees that a quorum of this epoch stores the key's value,
    /// even if the value was chosen in an older epoch.
    /// </summary>
    public void MarkReReplicated(int epoch)
    {
        if (!step.LosesReplies && _after.Global(GlobalField.Epoch) == epoch)
            _after.Global(GlobalField.ReReplicatedEpoch) = epoch;
    }

    private bool CanVote(int replica) => !_scope.CanLoseState || _before.Replica(replica, ReplicaField.Phase) == 0;
}
