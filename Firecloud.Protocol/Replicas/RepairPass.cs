using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>Streams all records from a quorum to find those that the local replica lacks.</summary>
/// <param name="join">The stream, paired with the local records.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class RepairPass(StreamJoin join, Rules rules)
{
    private const int MaxPurgedKeyBytes = 8 << 20;
    private const int BytesPerPurgedKey = 64;

    // The keys that the replica has purged during the pass, each with the number of the last round that had started by then.
    private readonly Queue<(Key Key, long Round)> _purged = new();
    private long _purgedKeyBytes;
    private long _lastRoundWithForgottenPurge = -1;

    public RecordStream Stream => join.Stream;

    public bool HasWork => join.HasWork;

    public bool IsDone => join.IsDone;

    /// <summary>
    /// Records that the replica has purged a key, so that an in-flight slice of records cannot restore the deleted value.
    /// </summary>
    public void OnPurged(Key key)
    {
        _purged.Enqueue((key, Stream.StartedRounds));
        _purgedKeyBytes += key.Length + BytesPerPurgedKey;
        while (_purgedKeyBytes > MaxPurgedKeyBytes)
            ForgetOldestPurge();
    }

    /// <summary>
    /// Returns the next records that the replica should store. MayAccept is set only if the replica may store the record as
    /// accepted without checking the purge watermark.
    /// </summary>
    public IEnumerable<(StreamedRecord Remote, StoredRecord Local, bool MayAccept)> Next()
    {
        var pairs = join.Next();
        Stream.MayLeadLocally = pairs.TrueForAll(pair => pair.Remote.Record.Version == pair.Local.Record.Version);
        while (_purged.TryPeek(out var oldest) && oldest.Round < join.Round)
            ForgetOldestPurge();
        HashSet<Key> purged = pairs.Count == 0 ? [] : [.. _purged.Select(purge => purge.Key)];
        foreach (var (remote, local) in pairs)
        {
            var order = remote.Record.Version.CompareTo(local.Record.Version);
            var isAlreadyAccepted = order == 0 && !local.IsUnaccepted;
            if (order < 0 || isAlreadyAccepted)
                continue;
            var wasPurged = join.Round <= _lastRoundWithForgottenPurge || purged.Contains(remote.Key);
            var mayAccept = remote.IsDecided && !remote.Record.IsTombstone && rules.Purging.MayStoreDecided(wasPurged);
            if (order > 0 || mayAccept)
                yield return (remote, local, mayAccept);
        }
    }

    private void ForgetOldestPurge()
    {
        (var key, _lastRoundWithForgottenPurge) = _purged.Dequeue();
        _purgedKeyBytes -= key.Length + BytesPerPurgedKey;
    }
}
