namespace Firecloud.Simulator.ModelChecker;

/// <summary>A bounded model whose states <see cref="StateSpaceSearch"/> can enumerate.</summary>
internal interface IStateSpace
{
    /// <summary>Creates the explorer of one thread.</summary>
    /// <param name="onSuccessor">A callback that runs once for each successor state, which the explorer then describes.</param>
    IExplorer CreateExplorer(Action<IExplorer> onSuccessor);

    /// <summary>Describes a path from the initial state as lines of text.</summary>
    /// <param name="steps">The <see cref="IExplorer.StepIndex"/> of each step.</param>
    IEnumerable<string> Trace(IReadOnlyList<int> steps);
}

/// <summary>
/// Generates the successors of states, and describes the latest one. A new explorer describes the initial state.
/// </summary>
internal interface IExplorer
{
    /// <summary>Gets the number that distinguishes the step to this state from the other steps of its predecessor.</summary>
    int StepIndex { get; }

    /// <summary>Gets the description of the guarantee that the step has violated, or null if there is none.</summary>
    string? Violation { get; }

    /// <summary>Gets a value indicating whether any successor was skipped because it had too many messages in flight.</summary>
    bool ExceededMessageLimit { get; }

    /// <summary>Returns the 64-bit hash that identifies the state.</summary>
    ulong Hash();

    /// <summary>Writes the state to a page.</summary>
    void Write(StateWriter writer);

    /// <summary>Reads a state that <see cref="Write"/> has written, and generates all of its successors.</summary>
    void Expand(StateReader reader);
}
