// The conversation between a node that takes a snapshot of a range and the owner of a cell. The messages travel as the values of
// Snapshot operations and of their replies. See docs/internals/snapshots.md.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>What a reader asks of an owner. The values are part of the wire format.</summary>
internal enum MarkAction : byte
{
    /// <summary>Start to note the writes into the intervals.</summary>
    Open = 1,

    /// <summary>Like <see cref="Open"/>, and also ask all members to promise the owner's ballots.</summary>
    OpenAndPromise = 2,

    /// <summary>Return the changes that are decided so far, so that they do not accumulate.</summary>
    Drain = 3,

    /// <summary>Wait for an instant at which every noted write is decided, and return the changes up to it.</summary>
    Check = 4,

    /// <summary>Like <see cref="Check"/>, and then delay the writes into the intervals until the next request.</summary>
    CheckAndHold = 5,

    /// <summary>Like <see cref="Check"/>, and then remove the mark.</summary>
    CheckAndClose = 6,

    /// <summary>Remove the mark.</summary>
    Close = 7,
}

/// <summary>A request about a mark, which is an owner's record of the writes into some intervals.</summary>
/// <param name="Action">What the owner must do.</param>
/// <param name="Intervals">The intervals of a new mark, or the parts of them that the reader has listed.</param>
internal sealed record MarkRequest(MarkAction Action, IReadOnlyList<KeyInterval> Intervals)
{
    /// <summary>Gets the ID that the owner has given the mark.</summary>
    public RecordVersion Id { get; init; }

    /// <summary>Gets the number of the request, by which the owner recognizes a retry.</summary>
    public int Serial { get; init; }

    /// <summary>Gets a value indicating whether the changes of a new mark include their values.</summary>
    public bool WithValues { get; init; }

    /// <summary>Gets the transaction that opens the mark, or null.</summary>
    public RangeTransaction? Transaction { get; init; }
}

/// <summary>The outcome of a <see cref="MarkRequest"/>. The values are part of the wire format.</summary>
internal enum MarkStatus : byte
{
    /// <summary>The request is complete.</summary>
    Done = 1,

    /// <summary>More changes remain, so the reader must check again.</summary>
    Unsettled = 2,

    /// <summary>The owner does not have the mark, or cannot open one yet. The snapshot must start again.</summary>
    Lost = 3,

    /// <summary>A transaction that is older than the reader's has locked a key.</summary>
    Conflict = 4,
}

/// <summary>An owner's response to a <see cref="MarkRequest"/>.</summary>
internal sealed record MarkResponse(MarkStatus Status)
{
    /// <summary>Gets the ID of a new mark.</summary>
    public RecordVersion Id { get; init; }

    /// <summary>Gets the shards whose writes a new mark does not see, because another cell serves them.</summary>
    public ShardSet ForeignShards { get; init; }

    /// <summary>Gets the keys that have changed since the last response. The entry is null if the key is absent.</summary>
    public IReadOnlyList<(Key Key, RangeEntry? Entry)> Changes { get; init; } = [];
}
