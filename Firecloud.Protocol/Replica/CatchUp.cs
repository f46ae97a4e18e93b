// Copies missed writes from other replicas (see anti-entropy in docs/protocol.md). Merkle trees identify the differing keys by
// narrowing down from shards to leaves, versions and records. A replica only pulls records, because every other replica runs its
// own comparisons.
//
// The replica compares with one member at a time in round-robin order. It repeats the comparison soon if records were copied, and
// otherwise pauses. Every response is bounded in size, so that anti-entropy neither floods a link nor delays voting for long.
// Messages may be delayed, duplicated or lost.
//
// Copied records are stored as unaccepted. A record for a missing key is rejected and reported to the shard owner if its version
// is at or below the purge watermark.
namespace Firecloud.Protocol;

/// <summary>The timing and size limits of anti-entropy.</summary>
/// <param name="PauseMs">The pause after a comparison that found no records to copy, in milliseconds.</param>
/// <param name="BusyPauseMs">The pause after a comparison that copied records, in milliseconds.</param>
/// <param name="MessageSize">The approximate maximum size of one response, in bytes.</param>
internal sealed record CatchUpLimits(int PauseMs, int BusyPauseMs, int MessageSize);

/// <summary>Compares the local replica with other replicas and copies the records that it lacks.</summary>
internal sealed class CatchUp(
    Configuration configuration,
    int self,
    IRecordStore store,
    CatchUpLimits limits,
    Rules? rules = null
)
{
    // The maximum number of shards whose leaf hashes are sent in one response (8 KiB in total).
    private const int MaxShards = 16;
    private const int MaxLeaves = 1024; // The maximum number of tree leaves in one request.
    // The limit for one tree leaf in one response. It holds about 10,000 keys or more and is well below the maximum frame size.
    private const int MaxLeafBytes = 1 << 20;
    private const int BytesPerVersion = 48; // The estimated size of one version entry, excluding the key.
    private const long PatienceMs = 1000;

    private readonly Rules _rules = rules ?? Rules.Protocol;

    // The last key sent for each tree leaf that did not fit into one response.
    private readonly Dictionary<(int Member, int Shard, int Leaf), Key> _parts = [];
    private readonly int[] _differing = new int[configuration.Members.Count];
    private readonly long[] _behind = new long[configuration.Members.Count];
    private uint _reachable;
    private ulong _nonce;
    private int _with = -1;
    private int _last;
    private long _nowMs;
    private long _nextMs;
    private long _begunMs;

    /// <summary>
    /// Gets the callback that is invoked for each record that anti-entropy or read repair stores. See
    /// <see cref="ChangeLog.Add"/>.
    /// </summary>
    public Action<Key, EntryVersion>? Copied { get; init; }

    /// <summary>Gets the messages to send to the other members' replicas.</summary>
    public List<(int Member, object Message)> Outbox { get; } = [];

    /// <summary>
    /// Gets the keys whose remote record was rejected because its version is not above the purge watermark. The caller reports
    /// these keys to their owners and clears the list.
    /// </summary>
    public List<Key> TooOld { get; } = [];

    /// <summary>
    /// Gets the number of shards that differed in the last comparison with each member. An entry is 0 before the first
    /// comparison.
    /// </summary>
    public IReadOnlyList<int> Differing => _differing;

    /// <summary>Gets the largest number of records that this replica lacked in its last comparison with any member.</summary>
    public long Behind => _behind.Max();

    /// <summary>Gets the total number of records copied from other replicas.</summary>
    public long Taken { get; private set; }

    /// <summary>
    /// Gets the number of times that two replicas had different values for the same version of a key. A non-zero count indicates
    /// corruption or a bug.
    /// </summary>
    public long Divergent { get; private set; }

    /// <summary>
    /// Gets the most recent key for which two replicas had different values under the same version, for logging.
    /// </summary>
    public Key LastDivergent { get; private set; }

    /// <summary>
    /// Sets the bit mask of the reachable members that have a complete store. A newly reachable member triggers a comparison
    /// immediately.
    /// </summary>
    public void SetReachable(uint members)
    {
        members &= ~(1u << self);
        if ((members & ~_reachable) != 0)
            _nextMs = 0;
        _reachable = members;
        if (_with >= 0 && (members >> _with & 1) == 0)
            End(limits.PauseMs);
    }

    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (_with >= 0 && nowMs - _begunMs > PatienceMs)
            End(limits.PauseMs);
        if (_with < 0 && nowMs >= _nextMs)
            Begin(NextMember());
    }

    // ---- Handling requests from other replicas ----

    public TreeAnswer OnQuestion(TreeQuestion question)
    {
        var differing = new List<int>();
        for (var shard = 0; shard < configuration.Shards && shard < question.Hashes.Count; shard++)
        {
            if (HashTree.ShardHash(store, shard) != question.Hashes[shard])
                differing.Add(shard);
        }
        // Each response starts at a different shard, so that a shard that cannot be repaired does not block the others.
        var start = differing.Count <= MaxShards ? 0 : (int)(question.Nonce % (ulong)differing.Count);
        var some = Enumerable
            .Range(0, Math.Min(MaxShards, differing.Count))
            .Select(i => differing[(start + i) % differing.Count]);
        return new TreeAnswer(self, question.Nonce, differing.Count, [.. some.Select(LeavesOf)]);
    }

    public VersionsAnswer OnQuestion(VersionsQuestion question)
    {
        var versions = new List<KeyVersion>();
        var bytes = 0;
        foreach (var (shard, leaf) in question.Leaves)
        {
            bytes += Tell(question.From, shard, leaf, versions);
            if (bytes >= limits.MessageSize)
                break;
        }
        return new VersionsAnswer(self, question.Nonce, versions);
    }

    // A client can craft keys that all hash to one tree leaf. Such a leaf is sent in parts, and each request for the leaf returns
    // the next part.
    private int Tell(int to, int shard, int leaf, List<KeyVersion> versions)
    {
        _parts.Remove((to, shard, leaf), out var last);
        var keys = store.Keys(shard, leaf, last.Length > 0 ? last : null, MaxLeafBytes / BytesPerVersion);
        var bytes = 0;
        foreach (var key in keys)
        {
            var own = store.GetFacts(shard, key);
            versions.Add(new KeyVersion(key, own.Version, own.Digest));
            bytes += key.Length + BytesPerVersion;
            if (bytes < MaxLeafBytes)
                continue;
            _parts[(to, shard, leaf)] = key;
            break;
        }
        return bytes;
    }

    public RecordsAnswer OnQuestion(RecordsQuestion question)
    {
        var records = new List<KeyedRecord>();
        var bytes = 0;
        foreach (var key in question.Keys)
        {
            var stored = store.Get(key.Shard(configuration.Shards), key);
            if (!stored.Record.Held)
                continue;
            records.Add(new KeyedRecord(key, stored));
            bytes += Batching.SizeOf(key, stored.Record);
            if (bytes >= limits.MessageSize)
                break;
        }
        return new RecordsAnswer(self, question.Nonce, records);
    }

    // ---- Pulling records from other replicas ----

    public void OnAnswer(TreeAnswer answer)
    {
        if (!IsCurrent(answer.From, answer.Nonce))
            return;
        _differing[answer.From] = answer.Differing;
        var leaves = answer.Shards.SelectMany(Differences).Take(MaxLeaves).ToArray();
        // Each request starts at a different leaf, because one large leaf can fill the whole response.
        if (leaves.Length > 1)
            leaves = [.. leaves[(int)(_nonce % (ulong)leaves.Length)..], .. leaves[..(int)(_nonce % (ulong)leaves.Length)]];
        if (leaves.Length == 0)
        {
            _behind[answer.From] = 0;
            End(limits.PauseMs);
            return;
        }
        Outbox.Add((_with, new VersionsQuestion(self, _nonce, leaves)));
    }

    public void OnAnswer(VersionsAnswer answer)
    {
        if (!IsCurrent(answer.From, answer.Nonce))
            return;
        var wanted = new List<Key>();
        foreach (var theirs in answer.Versions)
        {
            var own = store.GetFacts(theirs.Key.Shard(configuration.Shards), theirs.Key);
            if (own.Version < theirs.Version)
            {
                if (MayHear(own, theirs.Version, theirs.Key))
                    wanted.Add(theirs.Key);
                else
                    TooOld.Add(theirs.Key);
            }
            else if (own.Version == theirs.Version && own.Digest != theirs.Digest)
            {
                Divergent++;
                LastDivergent = theirs.Key;
            }
        }
        _behind[answer.From] = wanted.Count + TooOld.Count;
        if (wanted.Count == 0)
            End(limits.PauseMs);
        else
            Outbox.Add((_with, new RecordsQuestion(self, _nonce, wanted)));
    }

    public void OnAnswer(RecordsAnswer answer)
    {
        if (!IsCurrent(answer.From, answer.Nonce))
            return;
        foreach (var each in answer.Records)
            Hear(each.Key, each.Stored.Record);
        End(answer.Records.Count > 0 ? limits.BusyPauseMs : limits.PauseMs);
    }

    /// <summary>
    /// Stores a record from anti-entropy or read repair as unaccepted. The record must be newer than the local record and, for a
    /// missing key, above the purge watermark.
    /// </summary>
    /// <returns>True if the record was stored.</returns>
    public bool Hear(Key key, Record record)
    {
        var shard = key.Shard(configuration.Shards);
        var own = store.GetFacts(shard, key);
        if (record.Version <= own.Version || !MayHear(own, record.Version, key))
            return false;
        if (_rules.HearingPromises)
            store.RaisePromised(shard, record.Version.Ballot);
        store.Replace(shard, key, own, new StoredRecord(record, Heard: true));
        Taken++;
        Copied?.Invoke(key, record.Version);
        return true;
    }

    private bool MayHear(in RecordFacts own, EntryVersion version, Key key) =>
        !_rules.IsTooOldToHear(own, version, store.GetDropped(key.Shard(configuration.Shards)));

    private void Begin(int member)
    {
        if (member < 0)
            return;
        _with = _last = member;
        _begunMs = _nowMs;
        _nonce++;
        var hashes = new ulong[configuration.Shards];
        for (var shard = 0; shard < hashes.Length; shard++)
            hashes[shard] = HashTree.ShardHash(store, shard);
        Outbox.Add((member, new TreeQuestion(self, _nonce, hashes)));
    }

    private void End(int pauseMs)
    {
        // A member that supplied records is selected again for the next comparison.
        if (pauseMs == limits.BusyPauseMs)
            _last = (_with + configuration.Members.Count - 1) % configuration.Members.Count;
        _with = -1;
        _nextMs = _nowMs + pauseMs;
    }

    private int NextMember()
    {
        for (var step = 1; step <= configuration.Members.Count; step++)
        {
            var member = (_last + step) % configuration.Members.Count;
            if ((_reachable >> member & 1) != 0)
                return member;
        }
        return -1;
    }

    private bool IsCurrent(int from, ulong nonce) => from == _with && nonce == _nonce;

    private ShardLeaves LeavesOf(int shard)
    {
        var hashes = new ulong[HashTree.Leaves];
        for (var leaf = 0; leaf < hashes.Length; leaf++)
            hashes[leaf] = store.LeafHash(shard, leaf);
        return new ShardLeaves(shard, hashes);
    }

    private IEnumerable<(int Shard, int Leaf)> Differences(ShardLeaves theirs)
    {
        for (var leaf = 0; leaf < theirs.Hashes.Count && leaf < HashTree.Leaves; leaf++)
        {
            if (store.LeafHash(theirs.Shard, leaf) != theirs.Hashes[leaf])
                yield return (theirs.Shard, leaf);
        }
    }
}
