// Merges the copies of one shard that several members send during a recovery (see recovery in docs/protocol.md).
//
// All members send a shard in the order of its Merkle tree leaves. A leaf is written and released as soon as enough members have
// sent it, so only the leaves between the slowest and the fastest sender are buffered.
//
// A record is stored as unaccepted unless a quorum of the senders has accepted that version.
namespace Firecloud.Protocol;

/// <summary>The progress of one member's transfer of a shard.</summary>
internal struct ShardPart
{
    /// <summary>
    /// The nonce of the requests since the transfer last started. A response with a different nonce refers to a different key
    /// list.
    /// </summary>
    public ulong Nonce;

    /// <summary>The position in the sender's key list at which the next chunk starts.</summary>
    public int Position;

    /// <summary>The index of the first tree leaf that the member has not sent completely.</summary>
    public int Leaf;

    /// <summary>True if a request for the next chunk is in flight.</summary>
    public bool IsAsked;
}

/// <summary>Merges the records of one shard from several members and writes the result to the store.</summary>
/// <param name="shard">The shard index.</param>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="store">The store that receives the merged records.</param>
/// <param name="rules">The protocol rules, which tests can override.</param>
internal sealed class ShardMerge(int shard, Configuration configuration, IRecordStore store, Rules rules)
{
    private readonly Dictionary<Key, Candidate>?[] _leaves = new Dictionary<Key, Candidate>?[HashTree.Leaves];
    private readonly bool[] _cleared = new bool[HashTree.Leaves];
    // For each tree leaf, true if records were written to the store before the leaf was complete.
    private readonly bool[] _begun = new bool[HashTree.Leaves];
    private int _decided;

    public int Shard { get; } = shard;

    /// <summary>Gets the transfer progress of each member.</summary>
    public ShardPart[] Parts { get; } = new ShardPart[configuration.Members.Count];

    /// <summary>Gets the approximate size in bytes of the buffered records.</summary>
    public long BytesHeld { get; private set; }

    /// <summary>Gets the number of records written to the store.</summary>
    public long Written { get; private set; }

    public bool IsWhole => _decided == HashTree.Leaves;

    /// <summary>Returns true if the member has not finished sending the next tree leaf to be written.</summary>
    public bool Needs(int member) => Parts[member].Leaf <= _decided;

    /// <summary>
    /// Returns true if all records of the chunk belong to this shard and are in tree leaf order, on which the merge depends.
    /// </summary>
    public bool Fits(StateChunk chunk)
    {
        var leaf = Parts[chunk.From].Leaf;
        foreach (var each in chunk.Records)
        {
            if (each.Key.Leaf < leaf || each.Key.Shard(configuration.Shards) != Shard)
                return false;
            leaf = each.Key.Leaf;
        }
        return true;
    }

    /// <summary>Merges the next chunk from a member.</summary>
    /// <param name="chunk">A chunk for which <see cref="Fits"/> has returned true.</param>
    /// <param name="mayHold">
    /// True if the records may be buffered. If false, they are written to the store immediately as unaccepted.
    /// </param>
    public void Take(StateChunk chunk, bool mayHold)
    {
        foreach (var each in chunk.Records)
        {
            if (each.Key.Leaf < _decided)
                continue;
            if (mayHold)
            {
                Hold(chunk.From, each);
                continue;
            }
            _begun[each.Key.Leaf] = true;
            Write(each.Key, each.Stored with { Heard = true });
        }
        ref var part = ref Parts[chunk.From];
        part.Position = chunk.Next;
        if (chunk.Next < 0)
            part.Leaf = HashTree.Leaves;
        else if (chunk.Records.Count > 0)
            part.Leaf = chunk.Records[^1].Key.Leaf;
        // The sender must read its purge watermark after these records, so that the watermark covers any record purged in
        // between.
        store.RaiseDropped(Shard, rules.DroppedIn(chunk));
    }

    /// <summary>Writes the tree leaves that enough members have sent to the store.</summary>
    /// <param name="isEnough">
    /// A function that returns true if the members in a bit mask are sufficient as sources for the recovery.
    /// </param>
    public void Decide(Func<uint, bool> isEnough)
    {
        while (!IsWhole && isEnough(SentBy(_decided)))
        {
            Clear(_decided);
            if (_leaves[_decided] is { } leaf)
            {
                foreach (var (key, candidate) in leaf)
                {
                    BytesHeld -= SizeOf(key, candidate.Stored);
                    Write(key, candidate.Stored with { Heard = !rules.IsQuorum(configuration.Votes, candidate.Holders) });
                }
                _leaves[_decided] = null;
            }
            _decided++;
        }
    }

    private void Hold(int from, in KeyedRecord each)
    {
        var leaf = _leaves[each.Key.Leaf] ??= [];
        var isKnown = leaf.TryGetValue(each.Key, out var known);
        var order = isKnown ? each.Stored.Record.Version.CompareTo(known.Stored.Record.Version) : 1;
        if (order < 0)
            return;
        if (order > 0)
        {
            BytesHeld += SizeOf(each.Key, each.Stored) - (isKnown ? SizeOf(each.Key, known.Stored) : 0);
            known = new Candidate(each.Stored, 0);
        }
        if (rules.CountsAsHeld(each.Stored))
            known = known with { Holders = known.Holders | 1u << from };
        leaf[each.Key] = known;
    }

    private void Write(Key key, in StoredRecord stored)
    {
        Clear(key.Leaf);
        // The store lookup is skipped unless the leaf already has early writes. Each key is otherwise written only once, and
        // lookups of absent keys would dominate the cost.
        var (own, version) = (_begun[key.Leaf] ? store.GetFacts(Shard, key) : default, stored.Record.Version);
        if (own.Version > version || (own.Version == version && (stored.Heard || !own.Heard)))
            return;
        if (rules.HearingPromises)
            store.RaisePromised(Shard, version.Ballot);
        store.Replace(Shard, key, own, stored);
        Written++;
    }

    // Records from an earlier recovery attempt are removed, because they may have come from a member that has lost its state
    // since.
    private void Clear(int leaf)
    {
        if (_cleared[leaf])
            return;
        _cleared[leaf] = true;
        foreach (var key in store.Keys(Shard, leaf))
            store.Forget(Shard, key);
    }

    private uint SentBy(int leaf)
    {
        var members = 0u;
        for (var i = 0; i < Parts.Length; i++)
        {
            if (Parts[i].Leaf > leaf)
                members |= 1u << i;
        }
        return members;
    }

    private static long SizeOf(Key key, in StoredRecord stored) => key.Length + stored.Record.BytesHeld;

    // The newest version seen for a key, and the bit mask of the members that have accepted that version.
    private readonly record struct Candidate(StoredRecord Stored, uint Holders);
}
