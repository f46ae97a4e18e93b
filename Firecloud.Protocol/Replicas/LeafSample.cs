using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Tracks which versions of a member's differing Merkle tree leaves have been received and compared.</summary>
/// <remarks>
/// The sample consists of the leaves in the member's first response. The last leaf may need further responses. The member
/// resumes a leaf where it last stopped, wraps around at the end, and does not signal when it has listed every key.
/// </remarks>
/// <param name="leaves">The requested leaves, in random order.</param>
/// <param name="differingLeaves">The estimated number of leaves that differ in all shards.</param>
/// <param name="store">The replica's record store.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class LeafSample((int Shard, int Leaf)[] leaves, double differingLeaves, IRecordStore store, int shards)
{
    // A sample ends early when it has found this many missing records, which bounds its memory.
    private const int MaxMissing = 4096;

    private readonly Queue<KeyVersion> _uncompared = new();
    private double _sampledLeaves = 1;

    // The first key received for the last leaf. The leaf is complete when the listing wraps around to this key.
    private Key _firstKey;
    private Key? _lastKey;
    private bool _hasWrapped;
    private bool _isCycleComplete;
    private long _seenKeys;
    private long _unseenLocalKeys;

    /// <summary>Gets the last leaf of the sample.</summary>
    public (int Shard, int Leaf) LastLeaf { get; private set; }

    /// <summary>Gets the remote versions that the replica lacks and may copy.</summary>
    public List<KeyVersion> ToFetch { get; } = [];

    /// <summary>Gets the remote versions that the replica lacks, but that are too old to copy.</summary>
    public List<KeyVersion> TooOld { get; } = [];

    /// <summary>Gets the keys whose fetched records may be interrupted writes, with the sizes of those records.</summary>
    public List<(Key Key, long ValueBytes)> Undecided { get; } = [];

    public int ReceivedVersions { get; private set; }

    public bool IsRecheck { get; private set; }

    public bool HasUncompared => _uncompared.Count > 0;

    /// <summary>Gets a value indicating whether the member must be asked for more versions of <see cref="LastLeaf"/>.</summary>
    public bool NeedsMore => IsLastLeafPartial && Missing < MaxMissing && !IsRecheck;

    /// <summary>Gets the number of missing records, extrapolated to all differing leaves.</summary>
    public long EstimatedMissing
    {
        get
        {
            // While more versions are expected, the few records found so far are not extrapolated to the rest of the last leaf.
            var unseenShare = IsLastLeafPartial && !NeedsMore ? (double)_unseenLocalKeys / (_seenKeys + _unseenLocalKeys) : 0;
            return (long)(Missing * differingLeaves / (_sampledLeaves - unseenShare));
        }
    }

    private int Missing => ToFetch.Count + TooOld.Count;

    private bool IsLastLeafPartial => !_isCycleComplete && _unseenLocalKeys > 0;

    /// <summary>Queues the versions of a response.</summary>
    public void Add(IReadOnlyList<KeyVersion> versions)
    {
        ReceivedVersions += versions.Count;
        if (versions.Count == 0)
        {
            _isCycleComplete = true;
            return;
        }
        if (_lastKey is not { } previous)
        {
            StartLastLeaf(versions);
        }
        else if (Key.ByBytes.Compare(versions[0].Key, previous) <= 0)
        {
            _isCycleComplete = _hasWrapped;
            _hasWrapped = true;
        }
        _lastKey = versions[^1].Key;
        foreach (var version in versions)
        {
            _isCycleComplete |= _hasWrapped && Key.ByBytes.Compare(version.Key, _firstKey) >= 0;
            if (!_isCycleComplete)
                _uncompared.Enqueue(version);
        }
    }

    /// <summary>Takes the next queued version, and reads the local record of its key.</summary>
    public (KeyVersion Remote, RecordMetadata Local) ReadNext()
    {
        var remote = _uncompared.Dequeue();
        var local = store.GetMetadata(remote.Key.Shard(shards), remote.Key);
        if (!IsRecheck && GetLeaf(remote.Key) == LastLeaf)
        {
            _seenKeys++;
            _unseenLocalKeys -= local.Exists ? 1 : 0;
        }
        return (remote, local);
    }

    /// <summary>Queues the versions that were missing, so that they are compared again.</summary>
    public void StartRecheck()
    {
        IsRecheck = true;
        foreach (var version in ToFetch.Concat(TooOld))
            _uncompared.Enqueue(version);
        ToFetch.Clear();
        TooOld.Clear();
    }

    private void StartLastLeaf(IReadOnlyList<KeyVersion> versions)
    {
        LastLeaf = GetLeaf(versions[^1].Key);
        _sampledLeaves = Math.Max(1, 1 + Array.IndexOf(leaves, LastLeaf));
        _firstKey = versions.First(version => GetLeaf(version.Key) == LastLeaf).Key;
        _unseenLocalKeys = store.GetCount(LastLeaf.Shard, LastLeaf.Leaf);
    }

    private (int Shard, int Leaf) GetLeaf(Key key) => (key.Shard(shards), key.Leaf);
}
