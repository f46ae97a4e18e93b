using System.Globalization;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// The kind of operation that a client call performs. Each value is the letter that selects the kind on the command line.
/// </summary>
internal enum CallKind
{
    /// <summary>Writes the call's one-based number as the value.</summary>
    Put = 'p',

    /// <summary>Deletes the key by writing a tombstone.</summary>
    Delete = 'd',

    /// <summary>Writes a value that is unique to this call (its index plus one) and returns the previous value.</summary>
    GetAndPut = 'x',

    /// <summary>Deletes the key and returns the previous value.</summary>
    GetAndDelete = 'e',

    /// <summary>
    /// Writes only if the current value equals the expected value (0 means absent), and returns whether the write was applied.
    /// </summary>
    CompareAndSet = 'c',

    /// <summary>Reads the key through the shard owner.</summary>
    Get = 'g',

    /// <summary>Reads the key directly from a quorum of replicas, without the shard owner.</summary>
    QuorumRead = 'r',
}

/// <summary>A client operation that the model checker executes once in every schedule.</summary>
/// <param name="Kind">The kind of operation.</param>
/// <param name="Expected">The value that a compare-and-set expects, or 0 if the key must be absent.</param>
/// <param name="Coordinator">The index of the coordinator that receives the first attempt, or -1 for any coordinator.</param>
/// <param name="PrecedingCall">
/// The zero-based index of the call that must complete before this call starts, or -1 for none.
/// </param>
/// <param name="IsTriedOnce">
/// True if the call is never retried, even if the model allows retries. This reduces the number of states.
/// </param>
internal sealed record Call(CallKind Kind, int Expected, int Coordinator, int PrecedingCall, bool IsTriedOnce)
{
    public bool IsGet => Kind is CallKind.Get or CallKind.QuorumRead;

    public bool IsBlind => Kind is CallKind.Put or CallKind.Delete;

    /// <summary>
    /// Parses a client call in the format <c>KIND[EXPECTED][@COORDINATOR][:AFTER][!]</c>. For example, <c>p</c> is a put, and
    /// <c>g@1:2</c> is a get at coordinator 1 that starts after the second call. EXPECTED applies only to a compare-and-set. A
    /// trailing <c>!</c> disables retries.
    /// </summary>
    /// <exception cref="ArgumentException">The text is not a valid call.</exception>
    public static Call Parse(string text)
    {
        if (text.Length == 0 || !Enum.IsDefined((CallKind)text[0]))
            throw CreateParseError();
        var (at, after, expected, k) = (-1, -1, 0, 1);
        if (text[0] == (char)CallKind.CompareAndSet)
            expected = ReadDigit();
        if (k < text.Length && text[k] == '@')
            at = ReadDigit(1);
        if (k < text.Length && text[k] == ':')
            after = ReadDigit(1) - 1 is >= 0 and var earlier ? earlier : throw CreateParseError();
        var isTriedOnce = text[k..] == "!";
        if (!isTriedOnce && k < text.Length)
            throw CreateParseError();
        return new Call(
            (CallKind)text[0],
            expected,
            at,
            after,
            isTriedOnce || (CallKind)text[0] is CallKind.Get or CallKind.QuorumRead
        );

        int ReadDigit(int skipped = 0)
        {
            k += skipped + 1;
            return k <= text.Length && char.IsAsciiDigit(text[k - 1]) ? text[k - 1] - '0' : throw CreateParseError();
        }

        ArgumentException CreateParseError() =>
            new(
                $"'{text}' is not a valid call. Use p, d, x, e, g, r or c<expected value>, optionally followed by @<coordinator>, :<preceding call> and !."
            );
    }

    /// <summary>
    /// Applies the call to the key's current value. Returns whether the call writes, the new value, and the client's result. The
    /// result of a compare-and-set is 1 on success and 0 on failure. Calls that read return the previous value.
    /// </summary>
    public (bool Writes, int Value, int Result) Apply(int call, int value) =>
        Kind switch
        {
            CallKind.Put => (true, call + 1, 0),
            CallKind.Delete => (true, 0, 0),
            CallKind.GetAndPut => (true, call + 1, value),
            CallKind.GetAndDelete => (true, 0, value),
            CallKind.CompareAndSet => value == Expected ? (true, call + 1, 1) : (false, value, 0),
            _ => (false, value, value),
        };

    public string Describe(int number) =>
        Kind switch
        {
            CallKind.Put => $"put {number}",
            CallKind.Delete => "delete",
            CallKind.GetAndPut => $"get-and-put {number}",
            CallKind.GetAndDelete => "get-and-delete",
            CallKind.CompareAndSet => string.Create(CultureInfo.InvariantCulture, $"compare-and-set from {Expected} to {number}"),
            CallKind.Get => "get",
            _ => "quorum read",
        };
}
