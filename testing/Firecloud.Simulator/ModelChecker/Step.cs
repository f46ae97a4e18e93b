using System.Runtime.CompilerServices;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// One transition of the model. Between <see cref="Begin"/> and <see cref="End"/>, the model reads <see cref="Before"/> and
/// modifies <see cref="After"/>.
/// </summary>
internal sealed class Step
{
    private readonly Action _onCompleted;

    /// <summary>
    /// Creates a reusable step. The <c>onCompleted</c> callback runs after each transition that stays within the model's bounds.
    /// </summary>
    public Step(Scope scope, ModelRules rules, Action onCompleted)
    {
        (Scope, Rules, Layout, _onCompleted) = (scope, rules, new Layout(scope), onCompleted);
        (Before, After) = (new State(Layout), new State(Layout));
        Names = [.. Enumerable.Range(0, scope.Members)];
    }

    public Scope Scope { get; }

    public ModelRules Rules { get; }

    public Layout Layout { get; }

    public State Before { get; }

    public State After { get; }

    /// <summary>Gets the description of the violation that this step caused, or null if there is none.</summary>
    public string? Violation { get; private set; }

    /// <summary>
    /// Gets or sets the one-based index of this transition among all transitions that start from the state <see cref="Before"/>.
    /// </summary>
    public int Index { get; set; }

    /// <summary>Gets a value indicating whether the responses that this step sends to gateways are lost.</summary>
    public bool LosesReplies { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether this transition exceeds the bounds of the model and is therefore discarded.
    /// </summary>
    public bool IsOutOfScope { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether any step exceeded the limit of in-flight Accept requests, which makes the search
    /// incomplete.
    /// </summary>
    public bool ExceededMessageLimit { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether steps are described in <see cref="Description"/>. Descriptions are needed only to
    /// print a counterexample.
    /// </summary>
    public bool IsTracing { get; set; }

    public string Description { get; set; } = "";

    /// <summary>
    /// Gets the index that each replica had before symmetry reduction reordered the replicas. <see cref="Description"/>
    /// identifies replicas by these indexes.
    /// </summary>
    public int[] Names { get; }

    public void Begin([InterpolatedStringHandlerArgument("")] DescriptionHandler description, bool losesReplies = false)
    {
        After.CopyFrom(Before);
        (Violation, IsOutOfScope, LosesReplies) = (null, false, losesReplies);
        if (IsTracing)
            Description = description.ToString() + (losesReplies ? " (the reply is lost)" : "");
    }

    public void End()
    {
        if (IsOutOfScope)
            return;
        Index++;
        _onCompleted();
    }

    public void ReportViolation(string violation) => Violation ??= violation;

    /// <summary>Formats part of a step description. Returns an empty string if tracing is disabled.</summary>
    public string Text([InterpolatedStringHandlerArgument("")] DescriptionHandler text) => IsTracing ? text.ToString() : "";

    /// <summary>
    /// Deletes a replica's response from the model state. The method clears <c>bits</c> in <c>field</c>, and also clears the
    /// crash vector that was sent with the response.
    /// </summary>
    public void ClearResponse(int replica, int field, long bits, int crashVectorField, int shift)
    {
        After.Replica(replica, field) &= ~bits;
        if (Scope.CanLoseState)
            After.Replica(replica, crashVectorField) &= ~(255L << shift);
    }

    /// <summary>Stores the replica's current crash vector as part of the response that the replica is sending.</summary>
    public void SaveCrashVector(int replica, int crashVectorField, int shift)
    {
        if (!Scope.CanLoseState)
            return;
        ref var saved = ref After.Replica(replica, crashVectorField);
        saved = saved & ~(255L << shift) | After.Replica(replica, ReplicaField.CrashVector) << shift;
    }
}

/// <summary>
/// An interpolated string handler that evaluates and formats its arguments only if <see cref="Step.IsTracing"/> is true.
/// </summary>
[InterpolatedStringHandler]
internal ref struct DescriptionHandler
{
    private DefaultInterpolatedStringHandler _text;

    public DescriptionHandler(int literalLength, int formattedCount, Step step, out bool isTracing)
    {
        isTracing = step.IsTracing;
        if (isTracing)
            _text = new DefaultInterpolatedStringHandler(literalLength, formattedCount);
    }

    public void AppendLiteral(string text) => _text.AppendLiteral(text);

    public void AppendFormatted<T>(T value) => _text.AppendFormatted(value);

    public override string ToString() => _text.ToStringAndClear();
}
