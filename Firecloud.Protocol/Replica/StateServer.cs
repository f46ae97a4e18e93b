// The sending side of a recovery. A replica with a complete store registers the new incarnation of a recovering member. It then
// sends its promises, followed by its records in chunks, shard by shard. The purge watermark of a shard is read after the
// records.
//
// Keys are sent in the order of the Merkle tree leaves. All members use the same order, so that the recovering member can merge
// their streams.
namespace Firecloud.Protocol;

/// <summary>Sends this replica's state to recovering members while the replica continues to serve requests.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="chunkSize">The approximate size of one chunk, in bytes.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class StateServer(IRecordStore store, Configuration configuration, int self, int chunkSize, Rules? rules = null)
{
    // The key lists of the running transfers, indexed by member and then by shard.
    private readonly Dictionary<int, KeyList>[] _lists = [.. configuration.Members.Select(_ => new Dictionary<int, KeyList>())];

    /// <summary>Gets the number of keys that are buffered for recovering members.</summary>
    public int KeysListed => _lists.Sum(l => l.Values.Sum(list => list.Keys.Count));

    public LifeAnswer OnQuestion(LifeQuestion question) => new(self, question.Nonce, store.Lives);

    /// <summary>
    /// Registers a member's new incarnation. The hosting actor must sync the store before it sends the acknowledgement.
    /// </summary>
    public LifeNoted OnAnnouncement(LifeAnnouncement announcement)
    {
        Invariant.That(announcement.From < _lists.Length); // The sender must be a member of the current epoch.
        _lists[announcement.From].Clear(); // Any existing key lists belong to an abandoned recovery.
        var lives = store.Lives.Raised(announcement.From, announcement.Life);
        if ((rules ?? Rules.Protocol).NotesLives)
            store.Lives = lives;
        var promised = new Ballot[configuration.Shards];
        for (var shard = 0; shard < promised.Length; shard++)
            promised[shard] = store.GetPromised(shard);
        return new LifeNoted(self, announcement.Nonce, lives, promised);
    }

    public StateChunk OnQuestion(StateQuestion question)
    {
        Invariant.That(question.From < _lists.Length);
        var (lists, position) = (_lists[question.From], question.Position);
        if (position == 0 || !lists.TryGetValue(question.Shard, out var list) || !list.TryGoTo(question.Nonce, position))
        {
            // The shard restarts at position 0 if the requested position is not in a known key list, for example after this
            // server has restarted.
            position = 0;
            list = lists[question.Shard] = new KeyList(question.Nonce);
        }
        var (taken, bytes, records) = (0, 0, new List<KeyedRecord>());
        while (bytes < chunkSize && list.Has(taken, leaf => store.Keys(question.Shard, leaf)))
        {
            var key = list.Keys[taken++];
            var stored = store.Get(question.Shard, key);
            if (!stored.Record.Held)
                continue; // The record was purged after it was listed, and the chunk's purge watermark covers it.
            records.Add(new KeyedRecord(key, stored));
            bytes += Batching.SizeOf(key, stored.Record);
        }
        var next = list.Has(taken, leaf => store.Keys(question.Shard, leaf)) ? position + taken : -1;
        if (next < 0)
            lists.Remove(question.Shard);
        return new StateChunk(
            self,
            question.Nonce,
            store.Lives,
            question.Shard,
            position,
            next,
            records,
            store.GetDropped(question.Shard)
        );
    }

    /// <summary>Releases the key lists of the given members. These members vote, so their recoveries have finished.</summary>
    /// <param name="members">A bit mask of the voting members. Bit i represents member i.</param>
    public void Forget(uint members)
    {
        for (var i = 0; i < _lists.Length; i++)
        {
            if ((members >> i & 1) != 0)
                _lists[i].Clear();
        }
    }

    // A sliding window over the keys of a shard. Tree leaves are listed on demand, so that the window holds little more than one
    // chunk.
    private sealed class KeyList(ulong nonce)
    {
        private int _first; // The position of Keys[0] within the shard's key sequence.
        private int _leaves; // The number of tree leaves listed so far.

        public List<Key> Keys { get; } = [];

        /// <summary>
        /// Discards the keys before a position, which the requester has already received. Returns false if the nonce does not
        /// match or the position is outside the window.
        /// </summary>
        public bool TryGoTo(ulong question, int position)
        {
            if (question != nonce || position < _first || position > _first + Keys.Count)
                return false;
            Keys.RemoveRange(0, position - _first);
            _first = position;
            return true;
        }

        public bool Has(int index, Func<int, IReadOnlyList<Key>> keysOf)
        {
            while (index >= Keys.Count && _leaves < HashTree.Leaves)
                Keys.AddRange(keysOf(_leaves++));
            return index < Keys.Count;
        }
    }
}
