using System.Collections.Concurrent;
using System.Runtime.CompilerServices;

namespace Firecloud.Bench.Load;

/// <summary>
/// Counts outcomes by kind. The kind of an error is its first word, as in the Redis protocol. This class is thread-safe.
/// </summary>
internal sealed class OutcomeCounts
{
    public const string Ok = "OK";
    public const string Unknown = "UNKNOWN";
    public const string NoQuorum = "NOQUORUM";

    // A node that has no quorum itself returns this error to Redis clients instead of NOQUORUM.
    private const string Loading = "LOADING";

    /// <summary>The outcome of a request whose connection failed or was closed before the response arrived.</summary>
    public const string Closed = "closed";

    private readonly ConcurrentDictionary<string, StrongBox<long>> _counts = new(StringComparer.Ordinal);

    public long Total => _counts.Values.Sum(count => count.Value);

    /// <summary>Gets the number of outcomes of one kind.</summary>
    public long this[string kind] => _counts.GetValueOrDefault(kind)?.Value ?? 0;

    /// <summary>Counts one outcome, given either as a kind, such as OK, or as a complete error message.</summary>
    public void Add(string outcome)
    {
        var text = outcome.AsSpan().TrimStart('-');
        var kind = text.IndexOf(' ') is >= 0 and var end ? text[..end] : text;
        if (kind is Loading)
            kind = NoQuorum;
        if (!_counts.GetAlternateLookup<ReadOnlySpan<char>>().TryGetValue(kind, out var count))
            count = _counts.GetOrAdd(kind.ToString(), _ => new StrongBox<long>());
        // Print the first unknown outcome, because only its message distinguishes between the possible causes.
        if (Interlocked.Increment(ref count.Value) == 1 && kind is Unknown)
            Console.Error.WriteLine($"  first unknown outcome: {text}");
    }

    /// <summary>Lists the counts with the most frequent kind first, for example "120 OK, 3 BUSY".</summary>
    public override string ToString() =>
        _counts.IsEmpty
            ? "none"
            : string.Join(
                ", ",
                _counts.ToArray().OrderByDescending(c => c.Value.Value).Select(c => $"{Spread.Format(c.Value.Value)} {c.Key}")
            );
}
