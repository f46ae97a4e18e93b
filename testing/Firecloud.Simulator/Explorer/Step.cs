// Step.cs - one step of the model: the state before, and the one that is being made of it.
using System.Runtime.CompilerServices;

namespace Firecloud.Simulator.Explorer;

/// <summary>
/// Between <see cref="Begin"/> and <see cref="End"/> the rules change <see cref="After"/>; they decide by <see cref="Before"/>.
/// </summary>
internal sealed class Step
{
    private readonly Action _ended;

    /// <summary><c>ended</c> is called after each step that stays in the scope.</summary>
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

    /// <summary>The violation that the step shows; null: none.</summary>
    public string? Wrong { get; private set; }

    /// <summary>Its number among the steps from <see cref="Before"/>, from 1.</summary>
    public int Index { get; set; }

    /// <summary>The replies of this step do not arrive.</summary>
    public bool LosesReplies { get; private set; }

    /// <summary>It goes beyond the scope, and is not looked at.</summary>
    public bool IsBeyond { get; set; }

    /// <summary>Some step needed more Accepts under way than there is room for: the scope is not exhausted.</summary>
    public bool HadNoRoom { get; set; }

    /// <summary>Write <see cref="Note"/>: for the way to a violation only.</summary>
    public bool Says { get; set; }

    public string Note { get; set; } = "";

    /// <summary>What <see cref="Note"/> calls each replica: sorting moves them.</summary>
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

    /// <summary>A part of a note, "" where nobody reads it.</summary>
    public string Text([InterpolatedStringHandlerArgument("")] NoteHandler text) => Says ? text.ToString() : "";

    /// <summary>
    /// Takes back that a replica answered: these bits of a field, and the life vector at a shift that it answered with.
    /// </summary>
    public void Forget(int replica, int field, long bits, int livesField, int shift)
    {
        After.Replica(replica, field) &= ~bits;
        if (Scope.LosesMemory)
            After.Replica(replica, livesField) &= ~(255L << shift);
    }

    /// <summary>Keeps the life vector that a replica answers with.</summary>
    public void KeepLives(int replica, int livesField, int shift)
    {
        if (!Scope.LosesMemory)
            return;
        ref var kept = ref After.Replica(replica, livesField);
        kept = kept & ~(255L << shift) | After.Replica(replica, ReplicaAt.Lives) << shift;
    }
}

/// <summary>Builds a note only where <see cref="Step.Says"/>; else not even its parts are evaluated.</summary>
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
