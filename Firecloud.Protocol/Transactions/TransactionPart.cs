using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// A subset of a transaction's keys that share a commit slot, and whose writes are therefore atomic. Only a command group that
/// spans several cells has more than one part. See "Groups across cells" in docs/internals/command-groups.md.
/// </summary>
/// <param name="id">The ID of the part.</param>
internal sealed class TransactionPart(int id)
{
    /// <summary>The ID of the only part of an undivided transaction.</summary>
    public const int Whole = -1;

    /// <summary>
    /// Gets the part's ID, which is the number of the preferred cell for its commit slot. A negative ID means no preference.
    /// </summary>
    public int Id => id;

    public List<TransactionKey> Keys { get; } = [];

    public CommitSlot? Slot { get; set; }

    /// <summary>Gets or sets a value indicating whether the commit slot returns to the pool after the attempt.</summary>
    public bool ReusesSlot { get; set; }

    public TransactionLock? Lock { get; set; }

    /// <summary>Gets or sets the commit that the attempt proposes, or null if the part writes nothing.</summary>
    public CommitRecord? Proposal { get; set; }

    /// <summary>Gets or sets the encoded size of <see cref="Proposal"/>, in bytes.</summary>
    public int ProposalBytes { get; set; }

    /// <summary>Gets or sets the outcome of writing the proposed commit record.</summary>
    public ResultKind Outcome { get; set; } = ResultKind.Refused;

    /// <summary>Gets or sets the commit request if it went to the commit log and its outcome is unknown, or null.</summary>
    public UnknownWrite? UnknownCommit { get; set; }

    /// <summary>Returns the keys whose shards are the best locations for this part's commit slot.</summary>
    /// <param name="map">The cluster map, or null if all keys are known to be in one cell.</param>
    public Key[] GetSlotKeys(ClusterMap? map)
    {
        if (map is null)
            return [(Keys.Find(key => key.MayWrite) ?? Keys[0]).Key];
        var best = Keys.Min(GetRank);
        return [.. Keys.Where(key => GetRank(key) == best).Select(key => key.Key)];

        // Prefer this part's cell, then writable keys, then shards that are not moving, because those depend on only one cell.
        (bool, bool, bool) GetRank(TransactionKey key) =>
            (map.Locate(key.Key).Cell != id, !key.MayWrite, map.Locate(key.Key).Source is not null);
    }
}
