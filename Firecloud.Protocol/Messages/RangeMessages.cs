// Messages for reading a range of keys (see range reads in docs/internals/protocol.md). A client sends a
// RangeRequest to any node. That node sends RangeSliceRequests to a quorum of replicas and merges their slices.
using System.IO.Hashing;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>A client's request for the first keys of an interval.</summary>
/// <param name="Interval">The keys to read.</param>
/// <param name="Limit">The maximum number of keys to return, at least 1. The response may contain fewer keys.</param>
/// <param name="TimeoutMs">The time after which the node stops working on the request, in milliseconds.</param>
internal sealed record RangeRequest(KeyInterval Interval, int Limit, int TimeoutMs)
{
    /// <summary>The first protocol version in which nodes take snapshots of ranges.</summary>
    public const byte SnapshotVersion = 12;

    /// <summary>The maximum number of intervals in one snapshot.</summary>
    public const int MaxIntervals = 128;

    // The factor by which a large read may exceed the timeout of an ordinary request.
    private const long LargeTimeoutFactor = 6;

    /// <summary>Gets a value indicating whether the keys are read in descending order, starting at the interval's end.</summary>
    public bool IsReverse { get; init; }

    /// <summary>
    /// Gets a value indicating whether keys and interval bounds are ordered by hash bucket (<see cref="LeafOrder"/>). Clients
    /// cannot request this order, because the remaining interval can reveal a key that they may not read.
    /// </summary>
    public bool InLeafOrder { get; init; }

    /// <summary>Gets a value indicating whether the response includes the values.</summary>
    public bool WithValues { get; init; }

    /// <summary>Gets a value indicating whether the response includes statistics. A client needs admin rights for this.</summary>
    public bool WithStatistics { get; init; }

    /// <summary>
    /// Gets a value indicating whether reserved keys (locks and transaction commit slots) are read instead of user keys. A client
    /// needs admin rights for this.
    /// </summary>
    public bool ReadsReservedKeys { get; init; }

    /// <summary>
    /// Gets the shards that the read skips, so that their cells need not respond. A client needs admin rights for this.
    /// </summary>
    public ShardSet MissingShards { get; init; }

    /// <summary>Gets a value indicating whether the replicas pace the read as bulk work, which suits an export.</summary>
    public bool IsBulk { get; init; }

    /// <summary>Gets a value indicating whether a client reads the stored keys of all databases, not only database 0.</summary>
    public bool InAllDatabases { get; init; }

    /// <summary>Gets how much of the interval one response contains, and how consistent it is.</summary>
    public RangeExtent Extent { get; init; }

    /// <summary>Gets the number of pages after which a large snapshot ends. It applies only within the node.</summary>
    public long MaxPages { get; init; } = long.MaxValue;

    /// <summary>
    /// Gets a value indicating whether the response is a snapshot if the replicas alone prove one, and is empty otherwise. It
    /// applies only within the node.
    /// </summary>
    public bool IsQuiet { get; init; }

    /// <summary>Gets a value indicating whether the response needs only the number of all keys in the interval.</summary>
    public bool IsOnlyCount => IsCount && Limit == int.MaxValue; // With a limit, it must also say where the count has ended.

    /// <summary>
    /// Gets a value indicating whether a large snapshot may end early instead of timing out, because the caller reports or
    /// corrects that. A request with a limit always may, because its cursor continues it.
    /// </summary>
    public bool AcceptsParts { get; init; }

    /// <summary>Gets a value indicating whether the node may return the number of keys instead of the keys.</summary>
    public bool IsCount { get; init; }

    /// <summary>
    /// Gets further intervals to read at the same instant. They share the timeout, the extent and the rights of this request.
    /// </summary>
    public IReadOnlyList<RangeRequest> Others { get; init; } = [];

    /// <summary>Gets the transaction that reads the interval while it holds its locks, or null.</summary>
    public RangeTransaction? Transaction { get; init; }

    /// <summary>Gets a value indicating whether the response must show the interval at one instant.</summary>
    public bool NeedsSnapshot =>
        !InLeafOrder
        && !WithStatistics
        && !ReadsReservedKeys
        && (Extent is RangeExtent.Large or RangeExtent.Whole || (Extent == RangeExtent.Page && !IsBulk));

    /// <summary>Returns this request with an extent, and with a longer timeout if that extent is large.</summary>
    public RangeRequest WithExtent(RangeExtent extent) =>
        this with
        {
            Extent = extent,
            TimeoutMs = extent < RangeExtent.Large ? TimeoutMs : int.CreateSaturating(LargeTimeoutFactor * TimeoutMs),
        };

    /// <summary>Returns this request and its <see cref="Others"/>.</summary>
    public IEnumerable<RangeRequest> GetAll() => Others.Prepend(this);

    /// <summary>Gets a value indicating whether the request was created by <see cref="ForDeletionNotice"/>.</summary>
    public bool IsDeletionNotice => Limit == 0;

    /// <summary>
    /// Creates a request that only records in the audit log that a client starts to delete a prefix. It is marked by an invalid
    /// limit, so that nodes of all versions can decode it. A node refuses it with <see cref="RefusalCode.BadRequest"/>, unless
    /// the client may send <see cref="OperationKind.DeleteRange"/>.
    /// </summary>
    public static RangeRequest ForDeletionNotice(KeyInterval keys, int timeoutMs) => new(keys, 0, timeoutMs);

    /// <summary>Creates a request that returns only statistics. Its interval contains only the empty key.</summary>
    public static RangeRequest ForStatistics(int timeoutMs) => new(new([], [0]), 1, timeoutMs) { WithStatistics = true };

    /// <summary>Returns true for the interval of <see cref="ForStatistics"/>.</summary>
    public static bool IsForStatistics(KeyInterval interval) => interval is { Start: [], End: [0] };
}

/// <summary>Specifies how much of an interval one response contains. The values are part of the wire format.</summary>
internal enum RangeExtent : byte
{
    /// <summary>A snapshot of as many keys as a bounded amount of work finds.</summary>
    Page = 0,

    /// <summary>Like a page, but each key is read at an instant of its own, which needs no owner.</summary>
    Keys = 1,

    /// <summary>
    /// Like <see cref="Keys"/>, for a node that holds marks on the interval and turns the pages into a snapshot.
    /// </summary>
    MarkedKeys = 2,

    /// <summary>A snapshot of as many keys as the node's memory allows. See <see cref="RangeRequest.AcceptsParts"/>.</summary>
    Large = 3,

    /// <summary>A snapshot of all keys up to the limit of the request, or a refusal.</summary>
    Whole = 4,
}

/// <summary>Identifies the transaction for which a range is read.</summary>
/// <param name="Locks">The IDs of its locks, for which the snapshot must not wait.</param>
/// <param name="WaitPriority">See <see cref="TransactionStep.WaitPriority"/>.</param>
/// <param name="HoldsRange">True to delay other writes into the range briefly, so that the transaction can catch up.</param>
internal sealed record RangeTransaction(IReadOnlyList<TransactionId> Locks, long WaitPriority, bool HoldsRange);

/// <summary>The response to a <see cref="RangeRequest"/>.</summary>
/// <param name="Entries">
/// The keys in the requested order. The list can be empty although keys remain, because the work for one response is bounded and
/// the interval may begin with many tombstones.
/// </param>
/// <param name="Remaining">The part of the interval that has not been read, or null if the read is complete.</param>
internal sealed record RangeResponse(IReadOnlyList<RangeEntry> Entries, KeyInterval? Remaining)
{
    /// <summary>Gets the refusal if nothing could be read, or null if the request succeeded.</summary>
    public OperationResult? Refusal { get; init; }

    /// <summary>Gets the statistics if the request has asked for them and any keys were examined, otherwise null.</summary>
    public RangeStatistics? Statistics { get; init; }

    /// <summary>Gets a value indicating whether all entries are from one instant.</summary>
    public bool IsSnapshot { get; init; }

    /// <summary>Gets the number of keys that were only counted, and are not among the entries.</summary>
    public long Omitted { get; init; }

    /// <summary>Gets the number of keys in the part of the interval that has been read.</summary>
    public long Count => Omitted + Entries.Count;

    /// <summary>Gets the responses to <see cref="RangeRequest.Others"/>.</summary>
    public IReadOnlyList<RangeResponse> Others { get; init; } = [];

    /// <summary>Gets a value indicating whether nothing was read, because an older transaction has locked a key.</summary>
    public bool HasConflict { get; init; }

    /// <summary>Gets a value indicating whether the replicas differed in their <see cref="RangeSlice.Promises"/>.</summary>
    public bool HasUnequalPromises { get; init; }

    /// <summary>Gets the refusal of a call that requires a snapshot, which a node of an earlier release cannot take.</summary>
    public static OperationResult NeedsUpgrade { get; } =
        OperationResult.Refused(
            RefusalCode.BadRequest,
            "Snapshots of ranges, and ranges in transactions, require Firecloud 1.3.0 on every node. Complete the upgrade."
        );

    public static RangeResponse Refused(in OperationResult refusal) => new([], null) { Refusal = refusal };

    /// <summary>Converts the stored keys of a read in key order within one database to their names.</summary>
    public RangeResponse ToNames(int database) =>
        database == 0
            ? this
            : this with
            {
                Entries = [.. Entries.Select(entry => entry with { Key = DatabaseKeys.ToName(entry.Key) })],
                Remaining = Remaining is null ? null : DatabaseKeys.ToNames(Remaining),
            };
}

/// <summary>Describes the cells that have served a range read. Together, these cells store every shard.</summary>
/// <param name="LowestEpoch">The lowest epoch in which a quorum of a cell returned its slices.</param>
/// <param name="HighestEpoch">The highest such epoch. No write that completed before the read has a higher epoch.</param>
/// <param name="Keys">The sum of <see cref="KeyTotals.Keys"/> over one replica per cell.</param>
/// <param name="Expiring">The sum of <see cref="KeyTotals.Expiring"/> over the same replicas.</param>
/// <param name="IsCurrent">
/// True if, in each cell, a quorum of replicas had the same values and no locks. The counts then include every write that
/// completed before the read.
/// </param>
internal sealed record RangeStatistics(uint LowestEpoch, uint HighestEpoch, long Keys, long Expiring, bool IsCurrent)
{
    /// <summary>
    /// Gets a value indicating whether the counts may include a moving key twice, or the keys of a deleted range.
    /// </summary>
    public bool HasDuplicates { get; init; }

    /// <summary>
    /// Gets the size of each database, or null if a replica is far behind or only nodes of protocol version 11 have responded.
    /// </summary>
    public DatabaseSize[]? Databases { get; init; }
}

/// <summary>The fields of <see cref="RangeStatistics"/> for one database.</summary>
internal readonly record struct DatabaseSize(long Keys, long Expiring, bool IsCurrent)
{
    /// <inheritdoc cref="RangeStatistics.HasDuplicates"/>
    public bool HasDuplicates { get; init; }

    public static DatabaseSize Add(DatabaseSize left, DatabaseSize right) =>
        new(left.Keys + right.Keys, left.Expiring + right.Expiring, left.IsCurrent && right.IsCurrent)
        {
            HasDuplicates = left.HasDuplicates || right.HasDuplicates,
        };
}

/// <summary>A key and the state that it had at some moment while a <see cref="RangeRequest"/> was in progress.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The version of the value as reported to clients.</param>
/// <param name="ValueKind">The data type of the value, which is known even if the value was not requested.</param>
/// <param name="Value">The value, or null if values were not requested.</param>
/// <param name="ExpiresAt">The expiration time in Unix milliseconds, or 0 if the value never expires.</param>
/// <param name="LeaseMs">The duration of the value's lease or sliding expiration in milliseconds, or 0 if it has neither.</param>
internal readonly record struct RangeEntry(
    Key Key,
    RecordVersion Version,
    ValueKind ValueKind,
    byte[]? Value,
    long ExpiresAt,
    long LeaseMs
)
{
    /// <summary>Returns the result that a get of the key would have returned. The entry must include its value.</summary>
    public OperationResult ToResult() =>
        new(ResultKind.Done)
        {
            Outcome = Outcome.Applied,
            Value = Value,
            ValueKnown = true,
            ValueKind = ValueKind,
            Version = Version,
            ExpiresAt = ExpiresAt,
            LeaseMs = LeaseMs,
        };
}

/// <summary>Requests the first records of an interval from one replica.</summary>
/// <param name="From">The index of the requesting member.</param>
/// <param name="Nonce">The ID of the request, which the response echoes.</param>
/// <param name="Interval">The keys to read.</param>
/// <param name="IsReverse">True to read in descending order.</param>
/// <param name="MaxRecords">The maximum number of records to return, including tombstones.</param>
/// <param name="Content">Whether the slice includes the values.</param>
internal sealed record RangeSliceRequest(
    int From,
    ulong Nonce,
    KeyInterval Interval,
    bool IsReverse,
    int MaxRecords,
    RangeSliceContent Content
)
{
    /// <summary>Gets a value indicating whether keys and bounds are ordered by hash bucket (<see cref="LeafOrder"/>).</summary>
    public bool InLeafOrder { get; init; }

    /// <summary>Gets a value indicating whether the slice includes <see cref="RangeSlice.Promises"/>.</summary>
    public bool WithPromises { get; init; }

    /// <summary>
    /// Gets a value indicating whether the local replica observes the keys of the slice, until a request for
    /// <see cref="RangeSliceContent.Unchanged"/> with the same nonce. It applies only within the node.
    /// </summary>
    public bool IsObserved { get; init; }

    /// <summary>Gets the parts of the interval to summarize or to check for changes.</summary>
    public IReadOnlyList<KeyInterval> Parts { get; init; } = [];

    /// <summary>Gets the component that receives the requested slice of records.</summary>
    public SliceReader Reader { get; init; } = SliceReader.Client;

    /// <summary>Gets the shards whose records count towards the limits of the slice, but are omitted from it.</summary>
    public ShardSet SkippedShards { get; init; }

    /// <summary>
    /// Gets the <see cref="RangeSlice.Hash"/> of the records that the reader already has from another replica, or null. A replica
    /// with identical records omits them.
    /// </summary>
    public UInt128? LeadHash { get; init; }

    /// <summary>Gets the number of further slices that the replica sends without a request, up to three.</summary>
    public int FollowingSlices { get; init; }

    /// <summary>Returns the implied request for the slice after the given one, or null if no slice follows.</summary>
    /// <remarks>
    /// The nonce depends on the key at which the slice ends. The reader therefore never combines the slices of two responses that
    /// divide the keys differently, which could leave a gap.
    /// </remarks>
    public RangeSliceRequest? GetFollowing(RangeSlice slice) =>
        FollowingSlices > 0 && slice.End is { } end && Interval.After(end.Span, IsReverse) is { } rest
            ? this with
            {
                Nonce = XxHash3.HashToUInt64(end.Span, (long)Nonce),
                Interval = rest,
                FollowingSlices = FollowingSlices - 1,
            }
            : null;
}

/// <summary>The component that requests a slice of records. Replicas throttle all readers except <see cref="Client"/>.</summary>
internal enum SliceReader : byte
{
    /// <summary>The range read of a client.</summary>
    Client = 1,

    /// <summary>A range read with <see cref="RangeRequest.IsBulk"/>.</summary>
    BulkClient = 2,

    /// <summary>A recovery or a repair pass.</summary>
    Replica = 3,

    /// <summary>The copying of records for a reconfiguration.</summary>
    Reconfigurator = 4,
}

/// <summary>Specifies what a replica includes in a <see cref="RangeSlice"/>.</summary>
internal enum RangeSliceContent : byte
{
    /// <summary>The slice contains no values.</summary>
    Keys = 1,

    /// <summary>The slice contains the values.</summary>
    Values = 2,

    /// <summary>The slice contains no values, but ends at the same key as a slice with values.</summary>
    KeysOfValueSlice = 3,

    /// <summary>The slice contains whole records and their hash, for streaming.</summary>
    Records = 4,

    /// <summary>The slice contains only <see cref="RangeSlice.Summary"/>.</summary>
    Summary = 5,

    /// <summary>The slice ends an observation, and contains only <see cref="RangeSlice.IsSame"/>.</summary>
    Unchanged = 6,
}

/// <summary>The first records that one replica stored in an interval at one moment.</summary>
/// <param name="From">The index of the responding member.</param>
/// <param name="Epoch">The epoch of the responder's configuration.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="CrashVector">The responder's crash vector.</param>
/// <param name="Entries">The records in the requested order, including tombstones.</param>
/// <param name="HasMore">True if the slice covers the interval only up to <see cref="End"/>.</param>
internal sealed record RangeSlice(
    int From,
    uint Epoch,
    ulong Nonce,
    CrashVector CrashVector,
    IReadOnlyList<SliceEntry> Entries,
    bool HasMore
)
{
    /// <summary>Gets the key counts of the responder's store at the time the slice was read.</summary>
    public KeyTotals Totals { get; init; }

    /// <summary>Gets <see cref="Totals"/> for each database, or null unless only statistics were requested.</summary>
    public KeyTotals[]? Databases { get; init; }

    /// <summary>Gets a hash of the ballots that the responder has promised, or null if it was not requested.</summary>
    public ulong? Promises { get; init; }

    /// <summary>Gets the summary, or null if it was not requested or needs another request to complete.</summary>
    public RangeSummary? Summary { get; init; }

    /// <inheritdoc cref="ReplicaResponse.GapNumber"/>
    public ulong GapNumber { get; init; }

    /// <summary>
    /// Gets a value indicating whether the responder is still erasing moved shards or deleted ranges. The totals then include
    /// their keys.
    /// </summary>
    public bool IsErasing { get; init; }

    /// <summary>
    /// Gets the number of the store's records, including tombstones and reserved keys. Set only in a slice of whole records.
    /// </summary>
    public long StoredRecords { get; init; }

    /// <summary>Gets the hash of the entries if they are whole records, otherwise null.</summary>
    public UInt128? Hash { get; init; }

    /// <summary>Gets a value indicating whether the entries are omitted because the reader already has them.</summary>
    public bool IsSame { get; init; }

    /// <summary>Gets the number of examined records that belong to <see cref="RangeSliceRequest.SkippedShards"/>.</summary>
    public int SkippedRecords { get; init; }

    /// <summary>Gets the last examined key if it was skipped, otherwise null.</summary>
    public Key? LastSkipped { get; init; }

    /// <summary>Gets the last key that the slice covers, or null if it covers the whole interval.</summary>
    public Key? End => !HasMore ? null : LastSkipped ?? (Entries is [.., var last] ? last.Key : null);
}

/// <summary>The record of one key in a <see cref="RangeSlice"/>.</summary>
/// <param name="Key">The key of the record.</param>
/// <param name="Version">The version of the record.</param>
/// <param name="Modified">
/// The version of the last write that a client requested. Internal rewrites do not change this version.
/// </param>
/// <param name="IsUnaccepted">
/// True if the record was copied from another replica instead of being stored by an Accept request. Such a record does not count
/// towards a quorum.
/// </param>
/// <param name="IsTombstone">True if the record marks the key as deleted.</param>
/// <param name="ExpiresAt">The expiration time of the value in Unix milliseconds, or 0 if the value never expires.</param>
/// <param name="Value">The value, or null if the record is a tombstone or values were not requested.</param>
// This type is a class, because as a struct, an array of 1,024 entries would be allocated on the large object heap.
internal sealed record SliceEntry(
    Key Key,
    RecordVersion Version,
    RecordVersion Modified,
    bool IsUnaccepted,
    bool IsTombstone,
    long ExpiresAt,
    byte[]? Value
)
{
    /// <summary>Gets the duration of the value's lease or sliding expiration in milliseconds, or 0 if it has neither.</summary>
    public long LeaseMs { get; init; }

    /// <summary>Gets the data type of the value, which is known even if the value was not requested.</summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>Gets the whole record if <see cref="RangeSliceContent.Records"/> was requested, otherwise null.</summary>
    public Record? Record { get; private init; }

    /// <summary>Creates an entry that contains a whole record.</summary>
    public static SliceEntry FromRecord(Key key, in StoredRecord stored)
    {
        var (record, isUnaccepted) = stored;
        return new(key, record.Version, record.Modified, isUnaccepted, record.IsTombstone, record.ExpiresAt, record.Value)
        {
            Record = record,
        };
    }
}
