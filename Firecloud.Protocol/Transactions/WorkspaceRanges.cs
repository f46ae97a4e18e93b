using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// The ranges that one evaluation of a command group has listed. A range that the transaction has not read is guessed to be
/// empty, and is verified like a guessed key.
/// </summary>
internal sealed class WorkspaceRanges
{
    private readonly Dictionary<KeyInterval, IReadOnlyList<RangeEntry>> _known = [];
    private readonly Dictionary<KeyInterval, IReadOnlyList<RangeEntry>> _used = [];

    public int Count => _used.Count;

    public bool HasGuesses => _used.Count > 0 && !_used.Keys.All(_known.ContainsKey);

    /// <summary>Gets a value indicating whether the latest read has found the keys that the evaluation has seen.</summary>
    public bool AreConfirmed =>
        _used.All(used =>
            _known.TryGetValue(used.Key, out var read)
            && read.Select(entry => entry.Key).SequenceEqual(used.Value.Select(entry => entry.Key))
        );

    /// <summary>Returns the stored keys of a range in ascending order.</summary>
    public IReadOnlyList<RangeEntry> List(KeyInterval range) => _used[range] = _known.GetValueOrDefault(range, []);

    /// <summary>Starts another evaluation.</summary>
    public void Reset() => _used.Clear();

    /// <summary>Takes the contents of the ranges from a transaction that is about to be evaluated.</summary>
    public void OnRead(Transaction transaction)
    {
        _known.Clear();
        foreach (var (request, response) in transaction.Ranges.Zip(transaction.RangeResults))
            _known[request.Interval] = response.Entries;
    }

    /// <summary>Makes a transaction read the ranges that were guessed.</summary>
    public void Acquire(Transaction transaction)
    {
        if (HasGuesses)
            transaction.Acquire([.. _used.Keys.Select(range => new RangeRequest(range, int.MaxValue, TimeoutMs: 0))]);
    }
}
