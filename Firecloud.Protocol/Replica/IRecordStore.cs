namespace Firecloud.Protocol;

/// <summary>What one replica keeps (protocol.md section 3). Used by one thread at a time.</summary>
/// <remarks>
/// Reads see everything that was written, synced or not. <see cref="Replica"/> lets no answer go that rests on what is not
/// synced. Opening, syncing and closing a store is its owner's: <c>Storage/IOpenStore</c>.
/// </remarks>
internal interface IRecordStore
{
    /// <summary>Whose memory this is. Kept like everything else: durable with the next sync.</summary>
    StoreIdentity Identity { get; set; }

    /// <summary>
    /// The newest configuration that was decided after the cluster's first one; null while there is none. Durable with the
    /// next sync.
    /// </summary>
    ConfigurationRecord? Configuration { get; set; }

    /// <summary>How often each member is known to have lost its memory. Read from any thread.</summary>
    Lives Lives { get; set; }

    /// <summary>True when something was written since the last sync began.</summary>
    bool IsDirty { get; }

    /// <summary>A key's record, or <see cref="StoredRecord.None"/>.</summary>
    /// <param name="shard">The key's shard.</param>
    /// <param name="key">The key.</param>
    StoredRecord Get(int shard, Key key);

    /// <summary>A key's record for who needs no value: no object is made of the record.</summary>
    /// <param name="shard">The key's shard.</param>
    /// <param name="key">The key.</param>
    RecordFacts GetFacts(int shard, Key key);

    /// <summary>
    /// Keeps a record in the place of what is held of its key, or removes a tombstone that every member has accepted (section 8).
    /// </summary>
    /// <param name="shard">The key's shard.</param>
    /// <param name="key">The key.</param>
    /// <param name="before">
    /// What <see cref="GetFacts"/> says of the key: whoever writes has looked, so nothing is read again.
    /// </param>
    /// <param name="after">
    /// The record. Its ballot is promised already: no record lies above its shard's promise (section 3).
    /// <see cref="StoredRecord.None"/> removes.
    /// </param>
    /// <exception cref="InvariantViolationException">
    /// The record's ballot is above <see cref="GetPromised"/>, or a value would be removed.
    /// </exception>
    void Replace(int shard, Key key, in RecordFacts before, in StoredRecord after);

    /// <summary>The highest ballot seen in a Lookup, Accept or Confirm, or of a record that was heard of.</summary>
    /// <param name="shard">The shard.</param>
    Ballot GetPromised(int shard);

    /// <summary>Keeps a promise.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="ballot">Never lower than the one kept.</param>
    void SetPromised(int shard, Ballot ballot);

    /// <summary>Keeps a promise where it is higher than the one kept.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="ballot">Any ballot; a lower one changes nothing.</param>
    void RaisePromised(int shard, Ballot ballot)
    {
        if (ballot > GetPromised(shard))
            SetPromised(shard, ballot);
    }

    /// <summary>The highest version of a tombstone ever dropped.</summary>
    /// <param name="shard">The shard.</param>
    EntryVersion GetDropped(int shard);

    /// <summary>Raises the dropped version; a lower one changes nothing.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="version">The version of a dropped tombstone.</param>
    void RaiseDropped(int shard, EntryVersion version);

    /// <summary>Removes a key with whatever it holds: only while the store is being filled (section 7).</summary>
    /// <param name="shard">The key's shard.</param>
    /// <param name="key">The key.</param>
    void Forget(int shard, Key key);

    /// <summary>The keys of a shard as they are now, leaf by leaf.</summary>
    /// <param name="shard">The shard.</param>
    IReadOnlyList<Key> Keys(int shard);

    /// <summary>The keys of one leaf of a shard's hash tree as they are now.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="leaf">0 to <see cref="HashTree.Leaves"/> - 1.</param>
    IReadOnlyList<Key> Keys(int shard, int leaf);

    /// <summary>
    /// The next keys of a leaf, in the order of their bytes. It costs no more where the leaf has many: whoever likes can fill
    /// one.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="leaf">0 to <see cref="HashTree.Leaves"/> - 1.</param>
    /// <param name="after">Keys behind this one; null: from the first on.</param>
    /// <param name="most">At most so many.</param>
    IReadOnlyList<Key> Keys(int shard, int leaf, Key? after, int most);

    /// <summary>The hash over all records of a leaf: equal where two replicas hold the same keys, versions and values.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="leaf">0 to <see cref="HashTree.Leaves"/> - 1.</param>
    ulong LeafHash(int shard, int leaf);

    /// <summary>Some keys held as deleted, to be tidied away: see <c>Proposer.Refresh</c>.</summary>
    /// <param name="most">At most so many.</param>
    IReadOnlyList<(int Shard, Key Key, EntryVersion Version)> Tombstones(int most);

    /// <summary>Some keys whose value expired by then: see <c>Proposer.Expire</c>.</summary>
    /// <param name="untilMs">The time, in milliseconds since 1970.</param>
    /// <param name="most">At most so many.</param>
    IReadOnlyList<Key> Expired(long untilMs, int most);

    /// <summary>True when an answer that names only this key's record rests on nothing that is still to be synced.</summary>
    /// <param name="shard">The key's shard.</param>
    /// <param name="key">The key.</param>
    bool IsSynced(int shard, Key key);

    /// <summary>True when an answer that names only what a shard has promised rests on nothing unsynced.</summary>
    /// <param name="shard">The shard.</param>
    bool IsPromiseSynced(int shard);
}
