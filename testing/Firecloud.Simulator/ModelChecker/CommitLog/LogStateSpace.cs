namespace Firecloud.Simulator.ModelChecker.CommitLog;

/// <summary>The state space of the <see cref="LogModel"/>.</summary>
/// <param name="maxBallot">The highest ballot, up to 7.</param>
/// <param name="mutant">The rule to disable.</param>
/// <param name="hasMove">True if the first key can move to another cell.</param>
internal sealed class LogStateSpace(int maxBallot, LogMutant mutant, bool hasMove) : IStateSpace
{
    private static readonly string[] RegisterNames = ["the first key", "the second key", "the log"];

    public IExplorer CreateExplorer(Action<IExplorer> onSuccessor) => new LogModel(maxBallot, mutant, hasMove, onSuccessor);

    public IEnumerable<string> Trace(IReadOnlyList<int> steps)
    {
        var state = LogModel.CreateInitialState();
        foreach (var (number, step) in steps.Index())
        {
            var line = "";
            new LogModel(maxBallot, mutant, hasMove, OnSuccessor).Expand(state);
            yield return line;

            void OnSuccessor(LogModel model)
            {
                if (model.StepIndex != step)
                    return;
                state = model.After;
                var (name, actor, register) = model.Step;
                line = $"{number + 1, 3}. {actor}: {name}, {RegisterNames[register]}  {model.Violation}";
            }
        }
    }
}
