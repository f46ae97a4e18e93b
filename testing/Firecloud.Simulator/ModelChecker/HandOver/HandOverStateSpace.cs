using Firecloud.Protocol.Safety;

namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>The state space of the <see cref="HandOverModel"/> for the given bounds and protocol rules.</summary>
internal sealed class HandOverStateSpace(HandOverScope scope, MoveRules rules) : IStateSpace
{
    public IExplorer CreateExplorer(Action<IExplorer> onSuccessor) => new HandOverModel(scope, rules, onSuccessor);

    public IEnumerable<string> Trace(IReadOnlyList<int> steps)
    {
        var (wantedStep, note, state) = (0, "", HandOverModel.CreateInitialState(scope));
        var model = new HandOverModel(scope, rules, successor =>
        {
            if (successor.StepIndex == wantedStep)
                (state, note) = (
                    successor.After,
                    successor.Description + (successor.Violation is { } text ? $"  <-- {text}" : "")
                );
        });
        for (var i = 0; i < steps.Count; i++)
        {
            wantedStep = steps[i];
            model.Expand(state);
            yield return $"{i + 1, 3}. {note}";
            yield return $"       cell 0 [{FormatCell(state, 0)}]  cell 1 [{FormatCell(state, 1)}]";
        }
    }

    // Each replica is shown as its epoch, followed by the value and the version of its record.
    private static string FormatCell(HandOverState state, int cell) =>
        string.Join(
            ", ",
            state
                .GetReplicas(cell)
                .ToArray()
                .Select(replica => $"epoch {state.Epoch(cell, replica.Stage)} {Format(replica.Record)}")
        );

    private static string Format(KeyRecord record) =>
        record.Version == 0
            ? "empty"
            : $"{(record.IsTombstone ? "tombstone" : record.Value)}@{record.Version >> 4}.{record.Version & 15}";
}
