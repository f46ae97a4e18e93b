// The sending side of a recovery. A replica with a complete store registers the new incarnation of a recovering member. It then
// sends its promises, followed by its records in chunks, shard by shard. After a shard's records, it reads the version of the
// newest tombstone that was purged from the shard.
//
// Keys are sent in the order of the Merkle tree leaves. All members use the same order, so that the recovering member can merge
// their streams.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Sends this replica's state to recovering members while the replica continues to serve requests.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="chunkSize">The approximate size of one chunk, in bytes.</param>
internal sealed class StateTransferServer(IRecordStore store, Configuration configuration, int self, int chunkSize)
{
    // The keys to send in each running state transfer, indexed by the recovering member and then by shard.
    private readonly Dictionary<int, KeyList>[] _keyLists =
    [
        .. configuration.Members.Select(_ => new Dictionary<int, KeyList>()),
    ];

    /// <summary>Gets the number of keys that are buffered for recovering members.</summary>
    public int BufferedKeyCount => _keyLists.Sum(l => l.Values.Sum(list => list.Keys.Count));

    public IncarnationResponse OnRequest(IncarnationRequest request) => new(self, request.Nonce, store.CrashVector);

    /// <summary>
    /// Registers a member's new incarnation. The hosting actor must sync the store before it sends the acknowledgement.
    /// </summary>
    public RegisterIncarnationAck OnRegisterIncarnation(RegisterIncarnation registration)
    {
        Invariant.That(registration.From < _keyLists.Length); // The sender must be a member of the current epoch.
        _keyLists[registration.From].Clear(); // Any existing key lists belong to an abandoned recovery.
        var crashVector = store.CrashVector.WithIncarnation(registration.From, registration.Incarnation);
        // From now on, the responses that the member sent before it lost its state no longer count towards quorums.
        store.CrashVector = crashVector;
        var promised = new Ballot[configuration.Shards];
        for (var shard = 0; shard < promised.Length; shard++)
            promised[shard] = store.GetPromised(shard);
        return new RegisterIncarnationAck(self, registration.Nonce, crashVector, promised);
    }

    public StateChunk OnRequest(StateTransferRequest request)
    {
        Invariant.That(request.From < _keyLists.Length);
        var (lists, position) = (_keyLists[request.From], request.Position);
        if (position == 0 || !lists.TryGetValue(request.Shard, out var list) || !list.TrySeek(request.Nonce, position))
        {
            // Restart the shard's transfer from the beginning if the requested position is unknown, for example because this
            // node has restarted.
            position = 0;
            list = lists[request.Shard] = new KeyList(request.Nonce);
        }
        var (consumed, bytes, records) = (0, 0, new List<KeyedRecord>());
        while (bytes < chunkSize && list.TryLoadThrough(consumed, leaf => store.GetKeys(request.Shard, leaf)))
        {
            var key = list.Keys[consumed++];
            var stored = store.Get(request.Shard, key);
            if (!stored.Record.Exists)
                // Skip a key whose tombstone was purged after the key was listed. The receiver does not need the tombstone,
                // because each chunk includes the highest version that has been purged.
                continue;
            records.Add(new KeyedRecord(key, stored));
            bytes += Batching.SizeOf(key, stored.Record);
        }
        var next = list.TryLoadThrough(consumed, leaf => store.GetKeys(request.Shard, leaf)) ? position + consumed : -1;
        if (next < 0)
            lists.Remove(request.Shard);
        return new StateChunk(
            self,
            request.Nonce,
            store.CrashVector,
            request.Shard,
            position,
            next,
            records,
            store.GetPurgeWatermark(request.Shard)
        );
    }

    /// <summary>Frees the transfer state that is kept for the given members, which have finished recovering.</summary>
    /// <param name="members">The voting members.</param>
    public void ReleaseTransfers(MemberSet members)
    {
        for (var i = 0; i < _keyLists.Length; i++)
        {
            if (members.Contains(i))
                _keyLists[i].Clear();
        }
    }

    // A sliding window over the keys of a shard. Keys are loaded on demand, one Merkle tree leaf at a time, so that the window
    // holds only about as many keys as one response needs.
    private sealed class KeyList(ulong nonce)
    {
        private int _firstPosition; // The position of Keys[0] within the shard's key sequence.
        private int _listedLeaves; // The number of tree leaves listed so far.

        public List<Key> Keys { get; } = [];

        /// <summary>
        /// Discards the keys that precede the given position, because the requester has already received them. Returns false if
        /// the nonce belongs to a different transfer, or if the position is outside the range of buffered keys.
        /// </summary>
        public bool TrySeek(ulong requestNonce, int position)
        {
            if (requestNonce != nonce || position < _firstPosition || position > _firstPosition + Keys.Count)
                return false;
            Keys.RemoveRange(0, position - _firstPosition);
            _firstPosition = position;
            return true;
        }

        public bool TryLoadThrough(int index, Func<int, IReadOnlyList<Key>> getLeafKeys)
        {
            while (index >= Keys.Count && _listedLeaves < MerkleTree.LeafCount)
                Keys.AddRange(getLeafKeys(_listedLeaves++));
            return index < Keys.Count;
        }
    }
}
