// Detects that the local store is a stale copy (see stale-store detection in docs/internals/protocol.md).
//
// Heartbeats carry the number of the latest write batch that each member's store has synced to disk. If another member knows a
// newer batch of this store or a later incarnation of this member, the store is a stale copy that has lost promises. If such
// evidence arrives while the member is voting, two processes are using the same store identity, and both stop voting.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Detects that the local store is an outdated copy, by comparing its last synced batch number with the number that other members
/// have seen.
/// </summary>
/// <param name="self">The member index of the local node.</param>
/// <param name="storeId">The ID of the local store.</param>
/// <param name="memberCount">The number of member slots.</param>
/// <param name="getSyncedBatch">A function that returns the number of the latest write batch synced to the local disk.</param>
/// <param name="getCrashVector">A function that returns the latest known incarnation number of each member.</param>
internal sealed class StoreFreshnessCheck(
    int self,
    ulong storeId,
    int memberCount,
    Func<ulong> getSyncedBatch,
    Func<CrashVector> getCrashVector
)
{
    private readonly ulong _storeId = storeId;
    private readonly StoreWatermark[] _watermarks = new StoreWatermark[memberCount];
    private ulong _batchAtStart = getSyncedBatch();
    private bool _isDuplicateProcessDetected;

    /// <summary>Gets the latest write batch that each member is known to have synced to disk, indexed by member.</summary>
    public IReadOnlyList<StoreWatermark> Watermarks => _watermarks;

    /// <summary>Copies each member's last known write batch number from the instance used before a membership change.</summary>
    /// <param name="previous">The local node's instance from the previous epoch.</param>
    /// <param name="unchangedSlots">The member slots that hold the same member in both epochs.</param>
    public void InheritFrom(StoreFreshnessCheck previous, MemberSet unchangedSlots)
    {
        for (var i = 0; i < Math.Min(_watermarks.Length, previous._watermarks.Length); i++)
        {
            if (unchangedSlots.Contains(i))
                _watermarks[i] = previous._watermarks[i];
        }
        if (previous._storeId == _storeId)
        {
            _batchAtStart = previous._batchAtStart;
            _isDuplicateProcessDetected = previous._isDuplicateProcessDetected;
        }
    }

    /// <summary>Returns the ID and the last known synced batch number of every member's store, for use in a heartbeat.</summary>
    public IReadOnlyList<StoreWatermark> ReportWatermarks(bool isVoting)
    {
        var batch = _isDuplicateProcessDetected ? StoreWatermark.UsedConcurrently : GetReportedBatch(isVoting);
        _watermarks[self] = new StoreWatermark(_storeId, batch);
        return [.. _watermarks];
    }

    /// <summary>Updates each member's last known write batch number from a received heartbeat.</summary>
    /// <remarks>
    /// A heartbeat also carries entries about members other than its sender. Such an entry can add an unknown store or raise a
    /// batch number, but cannot replace a known store ID.
    /// </remarks>
    public void MergeWatermarks(Heartbeat heartbeat)
    {
        for (var i = 0; i < Math.Min(heartbeat.StoreWatermarks.Count, _watermarks.Length); i++)
        {
            var known = _watermarks[i];
            var reported = heartbeat.StoreWatermarks[i];
            if (i == self || reported.StoreId == 0)
                continue;
            if (known.StoreId == reported.StoreId ? reported.Batch > known.Batch : known.StoreId == 0 || i == heartbeat.From)
                _watermarks[i] = reported;
        }
    }

    /// <summary>Returns the latest write batch number seen for a member's store, or 0 if the store is unknown.</summary>
    public ulong GetNewestBatch(int member, ulong memberStoreId) =>
        _watermarks[member].StoreId == memberStoreId ? _watermarks[member].Batch : 0;

    /// <summary>Returns the latest known incarnation number of a member.</summary>
    public long GetIncarnation(int member) => getCrashVector()[member];

    /// <summary>
    /// Checks whether a heartbeat response proves that the local store is stale. Returns the reason if so, and null otherwise.
    /// </summary>
    /// <remarks>
    /// A store reports a batch number only after syncing the batch, so the number never decreases. If another member has seen a
    /// higher number than the store has now, the store is stale.
    /// </remarks>
    public string? GetStaleStoreReason(HeartbeatResponse response, bool isVoting)
    {
        var incarnation = getCrashVector()[self];
        if (response.Incarnation > incarnation)
            return $"this member has recovered since the store was last used (the store has incarnation {incarnation}, but member {response.From} knows incarnation {response.Incarnation}).";
        return GetMissingWritesReason(response, isVoting);
    }

    /// <summary>Checks only the batch number, which also applies to an empty store. Returns the reason or null.</summary>
    public string? GetMissingWritesReason(HeartbeatResponse response, bool isVoting)
    {
        var synced = GetReportedBatch(isVoting);
        if (response.NewestBatch == StoreWatermark.UsedConcurrently)
            return $"member {response.From} reports that two processes used the store concurrently.";
        return response.NewestBatch > synced
            ? $"the store is missing writes (its last batch is {synced}, but member {response.From} has seen batch {response.NewestBatch})."
            : null;
    }

    /// <summary>Marks the local store as used by two processes, so that later heartbeats stop the other process too.</summary>
    public void OnDuplicateProcessDetected() => _isDuplicateProcessDetected = true;

    // Until the node votes, it reports the batch number that its store had at startup. Otherwise, writes after startup could
    // raise the number and hide that the store is stale.
    private ulong GetReportedBatch(bool isVoting) => isVoting ? getSyncedBatch() : _batchAtStart;
}
