// Calls.cs - what clients do in a scope, each once, and how it is written on the command line.
using System.Globalization;

namespace Firecloud.Simulator.Explorer;

/// <summary>What a call does; the letters of the command line.</summary>
internal enum CallKind
{
    /// <summary>Writes its own number.</summary>
    Put = 'p',

    /// <summary>Writes a tombstone.</summary>
    Delete = 'd',

    /// <summary>A put that returns the old value.</summary>
    Exchange = 'x',

    /// <summary>A delete that returns the old value.</summary>
    Take = 'e',

    /// <summary>Writes if it finds the value expected, 0 for none; says yes or no.</summary>
    CompareAndSet = 'c',

    /// <summary>A get at an owner.</summary>
    Get = 'g',

    /// <summary>A get by a Read from all.</summary>
    Read = 'r',
}

/// <summary>A client's call.</summary>
/// <param name="Kind">What it does.</param>
/// <param name="Expected">The value that a compare-and-set expects.</param>
/// <param name="At">Its coordinator; -1: any.</param>
/// <param name="After">The call that must be over before it begins, from 0; -1: none.</param>
/// <param name="IsTriedOnce">It has one attempt, whatever the scope allows: fewer states.</param>
internal sealed record Call(CallKind Kind, int Expected, int At, int After, bool IsTriedOnce)
{
    public bool IsGet => Kind is CallKind.Get or CallKind.Read;

    public bool IsBlind => Kind is CallKind.Put or CallKind.Delete;

    /// <summary>
    /// Reads <c>KIND[EXPECTED][@COORDINATOR][:AFTER][!]</c>, such as <c>p</c>, <c>c2@0</c> or <c>g@1:2</c> (after the second
    /// call).
    /// </summary>
    /// <exception cref="ArgumentException">It is none.</exception>
    public static Call Parse(string text)
    {
        if (text.Length == 0 || !Enum.IsDefined((CallKind)text[0]))
            throw Wrong();
        var (at, after, expected, k) = (-1, -1, 0, 1);
        if (text[0] == (char)CallKind.CompareAndSet)
            expected = Digit();
        if (k < text.Length && text[k] == '@')
            at = Digit(1);
        if (k < text.Length && text[k] == ':')
            after = Digit(1) - 1 is >= 0 and var earlier ? earlier : throw Wrong();
        var isTriedOnce = text[k..] == "!";
        if (!isTriedOnce && k < text.Length)
            throw Wrong();
        return new Call(
            (CallKind)text[0],
            expected,
            at,
            after,
            isTriedOnce || (CallKind)text[0] is CallKind.Get or CallKind.Read
        );

        int Digit(int skipped = 0)
        {
            k += skipped + 1;
            return k <= text.Length && char.IsAsciiDigit(text[k - 1]) ? text[k - 1] - '0' : throw Wrong();
        }

        ArgumentException Wrong() =>
            new($"'{text}' is no call: p, d, x, e, c and the value expected, g or r, then @coordinator, :call before it, !.");
    }

    /// <summary>
    /// What it does to a value: whether it writes, what, and its answer (the old value, or 1 and 0 for yes and no).
    /// </summary>
    public (bool Writes, int Value, int Result) Apply(int call, int value) =>
        Kind switch
        {
            CallKind.Put => (true, call + 1, 0),
            CallKind.Delete => (true, 0, 0),
            CallKind.Exchange => (true, call + 1, value),
            CallKind.Take => (true, 0, value),
            CallKind.CompareAndSet => value == Expected ? (true, call + 1, 1) : (false, value, 0),
            _ => (false, value, value),
        };

    public string Describe(int number) =>
        Kind switch
        {
            CallKind.Put => $"put {number}",
            CallKind.Delete => "delete",
            CallKind.Exchange => $"put {number} returning the old value",
            CallKind.Take => "delete returning the old value",
            CallKind.CompareAndSet => string.Create(CultureInfo.InvariantCulture, $"put {number} where {Expected} is"),
            CallKind.Get => "get",
            _ => "get by a Read from all",
        };
}
