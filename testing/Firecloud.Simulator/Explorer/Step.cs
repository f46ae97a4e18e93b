using System.Runtime.CompilerServices;

namespace Firecloud.Simulator.Explorer;

/// <summary>
/// One transition of the model. Between <see cref="Begin"/> and <see cref="End"/>, the model reads <see cref="Before"/> and
/// modifies <see cref="After"/>.
/// </summary>
internal sealed class Step
{
    private readonly Action _ended;

    /// <summary>
    /// Creates a reusable step. The <c>onCompleted</c> callback runs after each transition that stays within the scope.
    /// </summary>
    public Step(Scope scope, ModelRules rules, Action ended)
    {
        (Scope, Rules, Layout, _ended) = (scope, rules, new Layout(scope), ended);
        (Before, After) = (new State(Layout), new State(Layout));
        Names = [.. Enumerable.Range(0, scope.Members)];
    }

    public Scope Scope { get; }

    public ModelRules Rules { get; }

    public Layout Layout { get; }

    public State Before { get; }

    public State After { get; }

    /// <summary>Gets the description of the violation that this step caused, or null if there is none.</summary>
    public string? Wrong { get; private set; }

    /// <summary>Gets or sets the one-based index of this step among all steps from <see cref="Before"/>.</summary>
    public int Index { get; set; }

    /// <summary>Gets a value indicating whether the responses that this step sends to gateways are lost.</summary>
    public bool LosesReplies { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether this step exceeds the bounds of the scope and is therefore discarded.
    /// </summary>
    public bool IsBeyond { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether any step exceeded the limit of in-flight Accept requests, which makes the search
    /// incomplete.
    /// </summary>
    public bool HadNoRoom { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether steps are described in <see cref="Note"/>. Descriptions are needed only to print a
    /// counterexample.
    /// </summary>
    public bool Says { get; set; }

    public string Note { get; set; } = "";

    /// <summary>
    /// Gets the original number of each replica for use in <see cref="Note"/>, because symmetry reduction reorders the replicas.
    /// </summary>
    public int[] Names { get; }

    public void Begin([InterpolatedStringHandlerArgument("")] NoteHandler note, bool losesReplies = false)
    {
        After.CopyFrom(Before);
        (Wrong, IsBeyond, LosesReplies) = (null, false, losesReplies);
        if (Says)
            Note = note.ToString() + (losesReplies ? " (the reply is lost)" : "");
    }

    public void End()
    {
        if (IsBeyond)
            return;
        Index++;
        _ended();
    }

    public void Fails(string violation) => Wrong ??= violation;

    /// <summary>Formats part of a step description. Returns an empty string if tracing is disabled.</summary>
    public string Text([InterpolatedStringHandlerArgument("")] NoteHandler text) => Says ? text.ToString() : "";

    /// <summary>
    /// Removes a replica's stored response by clearing the given bits of a field and the crash vector that was sent with the
    /// response.
    /// </summary>
    public void Forget(int replica, int field, long bits, int livesField, int shift)
    {
        After.Replica(replica, field) &= ~bits;
        if (Scope.LosesMemory)
            After.Replica(replica, livesField) &= ~(255L << shift);
    }

    /// <summary>Stores the replica's current crash vector as part of the response that the replica is sending.</summary>
    public void KeepLives(int replica, int livesField, int shift)
    {
        if (!Scope.LosesMemory)
            return;
        ref var kept = ref After.Replica(replica, livesField);
        kept = kept & ~(255L << shift) | After.Replica(replica, ReplicaAt.Lives) << shift;
    }
}

/// <summary>
/// An interpolated string handler that evaluates and formats its arguments only if <see cref="Step.Says"/> is true.
/// </summary>
[InterpolatedStringHandler]
internal ref struct NoteHandler
{
    private DefaultInterpolatedStringHandler _text;

    public NoteHandler(int literalLength, int formattedCount, Step step, out bool says)
    {
        says = step.Says;
        if (says)
            _text = new DefaultInterpolatedStringHandler(literalLength, formattedCount);
    }

    public void AppendLiteral(string text) => _text.AppendLiteral(text);

    public void AppendFormatted<T>(T value) => _text.AppendFormatted(value);

    public override string ToString() => _text.ToStringAndClear();
}
