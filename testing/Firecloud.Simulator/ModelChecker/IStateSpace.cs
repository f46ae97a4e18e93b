namespace Firecloud.Simulator.ModelChecker;

/// <summary>A bounded model whose states <see cref="StateSpaceSearch"/> can enumerate.</summary>
internal interface IStateSpace
{
    /// <summary>Creates a state explorer for use by a single search thread.</summary>
    /// <param name="onSuccessor">
    /// A callback that runs once for each successor state, while that state is the explorer's current state.
    /// </param>
    IExplorer CreateExplorer(Action<IExplorer> onSuccessor);

    /// <summary>Describes a path from the initial state as lines of text.</summary>
    /// <param name="steps">The <see cref="IExplorer.StepIndex"/> of each step.</param>
    IEnumerable<string> Trace(IReadOnlyList<int> steps);
}

/// <summary>
/// Generates successor states and exposes the most recently generated one as its current state. A new explorer starts at the
/// initial state.
/// </summary>
internal interface IExplorer
{
    /// <summary>
    /// Gets the index of the transition that produced the current state, among all transitions from the parent state.
    /// </summary>
    int StepIndex { get; }

    /// <summary>Gets a description of the guarantee that the last transition violated, or null if it violated none.</summary>
    string? Violation { get; }

    /// <summary>Gets a value indicating whether any successor was skipped because it had too many messages in flight.</summary>
    bool ExceededMessageLimit { get; }

    /// <summary>Returns the 64-bit hash that identifies the state.</summary>
    ulong Hash();

    /// <summary>Serializes the current state.</summary>
    void Write(StateWriter writer);

    /// <summary>Reads a state that <see cref="Write"/> has written, and generates all of its successors.</summary>
    void Expand(StateReader reader);
}
