namespace Firecloud.Simulator.ModelChecker;

/// <summary>The state space of the quorum protocol's <see cref="Model"/> for the given bounds and protocol rules.</summary>
internal sealed class QuorumStateSpace(Scope scope, ModelRules rules) : IStateSpace
{
    private readonly Layout _layout = new(scope);

    public IExplorer CreateExplorer(Action<IExplorer> onSuccessor) => new Explorer(scope, rules, _layout, onSuccessor);

    public IEnumerable<string> Trace(IReadOnlyList<int> steps)
    {
        var (wantedStep, note) = (0, "");
        int[] names = [.. Enumerable.Range(0, scope.Members)];
        int[] nextNames = [];
        var state = Model.Initial(scope);
        var after = new State(_layout);
        var model = new Model(scope, rules, m =>
        {
            if (m.Step.Index != wantedStep)
                return;
            after.CopyFrom(m.Step.After);
            note = m.Step.Description + (m.Step.Violation is null ? "" : $"  <-- {m.Step.Violation}");
            nextNames = [.. m.Names];
        });
        model.Step.IsTracing = true;
        var count = 0;
        foreach (var step in steps)
        {
            wantedStep = step;
            names.CopyTo(model.Step.Names, 0);
            model.Step.Before.CopyFrom(state);
            model.Expand();
            state.CopyFrom(after);
            names = nextNames;
            yield return $"{++count, 3}. {note}";
            var replicas = Enumerable
                .Range(0, scope.Members)
                .OrderBy(i => names[i])
                .Select(i => FormatReplica(state, i, names[i]));
            yield return $"       [{string.Join("  ", replicas)}]";
        }
        yield return $"Calls: {string.Join(", ", scope.Calls.Select((c, k) => $"{k + 1} is {c.Describe(k + 1)}"))}.";
    }

    private string FormatReplica(State state, int replica, int name)
    {
        var (record, promised) = (
            state.Replica(replica, ReplicaField.Record),
            (int)state.Replica(replica, ReplicaField.Promised)
        );
        var text = $"{name}: {scope.FormatRecord(record)}, promised {scope.FormatBallot(promised)}";
        if (state.Replica(replica, ReplicaField.PurgeWatermark) is > 0 and var purgeWatermark)
            text += $", purge watermark {scope.FormatVersion(purgeWatermark)}";
        if (scope.Configurations.Count > 1)
            text += $", epoch {state.Replica(replica, ReplicaField.Epoch) + 1}";
        if (!scope.CanLoseState)
            return text;
        var crashVector = state.Replica(replica, ReplicaField.CrashVector);
        var crashVectorText = string.Concat(
            Enumerable.Range(0, scope.Members).Select(k => Quorums.GetIncarnation(crashVector, k))
        );
        return $"{text}, crash vector {crashVectorText}{(state.Replica(replica, ReplicaField.Phase) != 0 ? " recovering" : "")}";
    }

    private sealed class Explorer : IExplorer
    {
        private readonly Model _model;
        private readonly Step _step;
        private readonly int _fixedWords;

        public Explorer(Scope scope, ModelRules rules, Layout layout, Action<IExplorer> onSuccessor)
        {
            _model = new Model(scope, rules, _ => onSuccessor(this));
            (_step, _fixedWords) = (_model.Step, layout.Messages);
            _step.After.CopyFrom(Model.Initial(scope));
        }

        public int StepIndex => _step.Index;

        public string? Violation => _step.Violation;

        public bool ExceededMessageLimit => _step.ExceededMessageLimit;

        public ulong Hash() => _step.After.Hash();

        // Write the fixed-size part of the state first, because it contains the lengths of the two variable-size parts.
        public void Write(StateWriter writer)
        {
            writer.Write(_step.After.Words.AsSpan(0, _fixedWords));
            writer.Write(_step.After.Body[_fixedWords..]);
            writer.Write(_step.After.History);
        }

        public void Expand(StateReader reader)
        {
            reader.Read(_step.Before.Words.AsSpan(0, _fixedWords));
            reader.Read(_step.Before.Body[_fixedWords..]);
            reader.Read(_step.Before.History);
            _model.Expand();
        }
    }
}
