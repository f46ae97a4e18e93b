// ShardMerge.cs - one shard of a recovery (protocol.md section 7): what several members send of it becomes one, leaf by leaf.
//
// All members send a shard in the order of its leaves. So a leaf is decided as soon as enough members have sent it, written, and
// given up: what is held is what lies between the first and the last of them, not the shard.
//
// WATCH    what is taken is heard, unless a quorum of the answers holds that version unheard.
namespace Firecloud.Protocol;

/// <summary>How far one member has sent a shard.</summary>
internal struct ShardPart
{
    /// <summary>
    /// Of the questions since the shard was last begun; what answers another one speaks of another list of keys.
    /// </summary>
    public ulong Nonce;

    /// <summary>Where the next chunk begins, by the member's own count.</summary>
    public int Position;

    /// <summary>All leaves before this one are sent.</summary>
    public int Leaf;

    /// <summary>A question is on its way.</summary>
    public bool IsAsked;
}

/// <summary>Merges and writes one shard.</summary>
/// <param name="shard">The shard.</param>
/// <param name="configuration">The cluster.</param>
/// <param name="store">Where it is written.</param>
/// <param name="rules">The protocol's, but in tests.</param>
internal sealed class ShardMerge(int shard, Configuration configuration, IRecordStore store, Rules rules)
{
    private readonly Dictionary<Key, Candidate>?[] _leaves = new Dictionary<Key, Candidate>?[HashTree.Leaves];
    private readonly bool[] _cleared = new bool[HashTree.Leaves];
    private readonly bool[] _begun = new bool[HashTree.Leaves]; // something was written before its leaf was decided
    private int _decided;

    public int Shard { get; } = shard;

    /// <summary>By member.</summary>
    public ShardPart[] Parts { get; } = new ShardPart[configuration.Members.Count];

    /// <summary>About how many bytes of records wait for a decision.</summary>
    public long BytesHeld { get; private set; }

    /// <summary>Records written.</summary>
    public long Written { get; private set; }

    public bool IsWhole => _decided == HashTree.Leaves;

    /// <summary>True when the next decision needs more of what this member has.</summary>
    public bool Needs(int member) => Parts[member].Leaf <= _decided;

    /// <summary>False for a chunk that can't be one of this shard, or would break the order that all rests on.</summary>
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

    /// <summary>Takes a member's next chunk.</summary>
    /// <param name="chunk">One that <see cref="Fits"/>.</param>
    /// <param name="mayHold">False where no more may be held: what comes is written at once, as heard.</param>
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
        store.RaiseDropped(Shard, rules.DroppedIn(chunk)); // read after these records, never before
    }

    /// <summary>Writes the leaves that enough members have sent.</summary>
    /// <param name="isEnough">True for a set of members whose memory is enough to go on with.</param>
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
        // Each key of a leaf is written once when that is decided: to look for what can't be there would be most of the work.
        var (own, version) = (_begun[key.Leaf] ? store.GetFacts(Shard, key) : default, stored.Record.Version);
        if (own.Version > version || (own.Version == version && (stored.Heard || !own.Heard)))
            return;
        if (rules.HearingPromises)
            store.RaisePromised(Shard, version.Ballot);
        store.Replace(Shard, key, own, stored);
        Written++;
    }

    // What an attempt before this one has left may come from a member that has lost its memory since.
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

    // The newest version seen of a key, and who holds it by an Accept.
    private readonly record struct Candidate(StoredRecord Stored, uint Holders);
}
