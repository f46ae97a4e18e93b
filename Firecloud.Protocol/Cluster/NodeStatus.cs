using System.Text.Json;
using System.Text.Json.Serialization;
using Firecloud.Protocol.Space;

namespace Firecloud.Protocol.Cluster;

/// <summary>The status of one member as seen by the reporting node.</summary>
/// <param name="Node">The member's index in the cluster configuration.</param>
/// <param name="Address">The member's address as <c>host:port</c>.</param>
/// <param name="Votes">The number of votes that the member has.</param>
/// <param name="Master">True if the member is the master, which has the tie-breaking vote.</param>
/// <param name="Reachable">True if the transport can reach the member.</param>
/// <param name="Voting">True if the member can vote, according to its latest report.</param>
/// <param name="Route">
/// The route of datagrams to the member: "direct", "via host:port", "via host:port and host:port" or "none". Null for the
/// reporting node itself.
/// </param>
/// <param name="Full">True if the member last reported that its disk is too full to accept new values.</param>
/// <param name="DirectLinkUp">True if the member's datagrams arrive directly, without a relay.</param>
/// <param name="DifferingShards">
/// The number of shards in which the member's data differed from the local data in the last anti-entropy comparison. A few shards
/// always differ under load.
/// </param>
/// <param name="Link">
/// The transport counters for the member. Null for the reporting node itself and before the first session.
/// </param>
internal sealed record MemberStatus(
    int Node,
    string Address,
    int Votes,
    bool Master,
    bool Reachable,
    bool Voting,
    bool Full,
    string? Route,
    bool DirectLinkUp,
    int DifferingShards,
    LinkStatus? Link
)
{
    /// <summary>Gets the name of the health problem that the member last reported, or null if there is none.</summary>
    public string? HealthProblem { get; init; }

    /// <summary>Gets a value indicating whether the member's health problem delays its responses.</summary>
    public bool Slow { get; init; }

    /// <summary>Gets a value indicating whether the member is slow and no quorum needs it, so it owns no shards.</summary>
    public bool Demoted { get; init; }
}

/// <summary>The health of the reporting node.</summary>
/// <param name="Problem">The name of the node's problem, such as "slow disk", or null if the node is healthy.</param>
/// <param name="Description">A sentence that describes the problem with its measurements, or null.</param>
/// <param name="DiskBlockedMs">The time for which the current sync or read has been running, in milliseconds.</param>
/// <param name="ClockSkewMs">
/// How far the node's wall clock may be ahead of the cluster time, or behind it if negative, in milliseconds.
/// </param>
internal readonly record struct HealthStatus(string? Problem, string? Description, long DiskBlockedMs, long ClockSkewMs);

/// <summary>The transport counters for the link to one member, summed over all sessions.</summary>
/// <param name="RoundTripMicros">The smoothed round-trip time in microseconds, or 0 before the first measurement.</param>
/// <param name="DatagramsOut">The number of session datagrams sent.</param>
/// <param name="DatagramsLost">The number of sent datagrams that were detected as lost.</param>
/// <param name="FramesRetransmitted">The number of frames retransmitted.</param>
/// <param name="BytesIn">The total size of the received session datagrams, in bytes.</param>
/// <param name="BytesOut">The total size of the sent session datagrams, in bytes.</param>
internal sealed record LinkStatus(
    long RoundTripMicros,
    long DatagramsOut,
    long DatagramsLost,
    long FramesRetransmitted,
    long BytesIn,
    long BytesOut
)
{
    /// <summary>Gets the current packet loss on the direct link from the member, from 0 to 100.</summary>
    public int InboundLossPercent { get; init; }
}

/// <summary>The status of a client that has a session with the node.</summary>
/// <param name="Name">The name of the secret that the client authenticated with, or "clients" for the unnamed secret.</param>
/// <param name="Address">The client's address as <c>host:port</c>.</param>
/// <param name="HeldBytes">
/// The number of bytes that the node buffers for this client. They count towards the <c>client-buffers</c> limit.
/// </param>
internal sealed record ClientStatus(string Name, string Address, long HeldBytes);

/// <summary>The status of a node's record store.</summary>
/// <param name="Kind">The storage kind, either "disk" or "memory".</param>
/// <param name="DataDirectory">The data directory, or null for an in-memory store.</param>
/// <param name="FreeBytes">The space that is left until new values are refused, in bytes, or -1 if it is unknown.</param>
/// <param name="Full">True if the store is too full to accept new values.</param>
/// <param name="MovedAsideDirectories">
/// The directories of corrupt stores that were moved aside. An operator can delete them when they are no longer needed.
/// </param>
internal sealed record StoreStatus(
    string Kind,
    string? DataDirectory,
    long FreeBytes,
    bool Full,
    IReadOnlyList<string> MovedAsideDirectories
)
{
    /// <summary>Gets a value indicating whether the reserve of a full disk is used up too.</summary>
    public bool Exhausted { get; init; }

    /// <summary>Gets a value indicating whether the store is full or nearly full.</summary>
    public bool Low => Full || (FreeBytes >= 0 && SpacePolicy.IsLow(FreeBytes, CapacityBytes, MemoryLimitBytes is null));

    /// <summary>Gets the size of the data at which new values are refused, in bytes.</summary>
    public long CapacityBytes { get; init; }

    /// <summary>Gets the size of the store's table and blob files, or of its records in memory, in bytes.</summary>
    public long SizeBytes { get; init; }

    /// <summary>
    /// Gets the number of bytes that are waiting for compaction. An unusually high value means that the disk cannot keep up.
    /// </summary>
    public long PendingCompactionBytes { get; init; }

    /// <summary>Gets the number of flushes and compactions that have failed since the store was opened.</summary>
    public long BackgroundErrors { get; init; }

    /// <summary>Gets the size at which an in-memory store is full, or null for a store on disk.</summary>
    public long? MemoryLimitBytes { get; init; }

    /// <summary>
    /// Describes where the data is stored, as a phrase that can start a message, such as "The in-memory store".
    /// </summary>
    public string DescribeLocation() =>
        MemoryLimitBytes is null ? $"The disk that contains {DataDirectory}" : "The in-memory store";

    /// <summary>Returns the remaining disk space, or the used memory and its limit.</summary>
    public string DescribeUsage() =>
        MemoryLimitBytes is not { } limit ? $"{FreeBytes >> 20} MiB left for new values"
        : FreeBytes < 0 ? $"limit: {limit >> 20} MiB"
        : $"{SizeBytes >> 20} of {limit >> 20} MiB used";

    /// <summary>Returns a warning message if the store is nearly full, or null if it is full or has enough space.</summary>
    public string? DescribeLowSpace() => Low && !Full ? $"{DescribeLocation()} is nearly full ({DescribeUsage()})." : null;

    /// <summary>Returns the action that an operator should take if the store is short of space.</summary>
    public string DescribeRemedy() =>
        MemoryLimitBytes is null
            ? "Delete keys, free up disk space, or move the data directory to a larger disk."
            : "Delete keys, or give the process more memory and raise firecloud.storage.memory-limit if it is set.";
}

/// <summary>
/// The statistics for one kind of request. Each client request is counted on exactly one node, whichever protocol it used.
/// </summary>
/// <param name="Kind">The name of the operation, such as "Get" or "Put".</param>
/// <param name="Done">The number of requests completed since the node started.</param>
/// <param name="Refused">
/// The number of requests refused since the node started. A refused request was definitely not applied.
/// </param>
/// <param name="Unknown">The number of requests with an unknown outcome since the node started.</param>
/// <param name="P50Micros">
/// The median latency over at most the last ten seconds, in microseconds, or null if there were no requests.
/// </param>
/// <param name="P99Micros">
/// The 99th percentile latency over at most the last ten seconds, in microseconds, or null if there were no requests.
/// </param>
internal sealed record OperationStatus(string Kind, long Done, long Refused, long Unknown, long? P50Micros, long? P99Micros);

/// <summary>The earliest expiry time in each of the TLS files that a node has loaded, in Unix milliseconds.</summary>
/// <param name="CertificateExpiryMs">The earliest expiry of the server certificate and its intermediates.</param>
/// <param name="ClientCaExpiryMs">The earliest expiry of the client CA certificates, or null if there are none.</param>
/// <param name="ClientCrlExpiryMs">The earliest expiry of the revocation lists, or null if there are none.</param>
internal sealed record TlsStatus(long CertificateExpiryMs, long? ClientCaExpiryMs, long? ClientCrlExpiryMs);

/// <summary>The refusals of one Redis command since the node started.</summary>
/// <param name="Command">The name of the command, followed by the subcommand if only that is refused.</param>
/// <param name="Count">The number of refusals.</param>
/// <param name="LastMs">The time of the last refusal, in Unix milliseconds on the node's clock.</param>
/// <param name="Advice">The remedy for the last refusal.</param>
internal sealed record RefusedCommandStatus(string Command, long Count, long LastMs, string Advice);

/// <summary>The status of a node, as printed by <c>firecloud status --json</c>.</summary>
internal sealed record NodeStatus
{
    /// <summary>Gets the node's member index.</summary>
    public required int Node { get; init; }

    /// <summary>Gets the node's address as <c>host:port</c>.</summary>
    public required string Address { get; init; }

    /// <summary>Gets the failure zone of the node, or null if none is configured.</summary>
    public string? Zone { get; init; }

    /// <summary>Gets a human-readable description of the membership change in progress, or null if there is none.</summary>
    public string? Change { get; init; }

    /// <summary>Gets the progress of this node's running recoveries, repairs, re-replications and shard moves.</summary>
    public IReadOnlyList<TransferStatus> Transfers
    {
        get;
        init => field = value ?? [];
    } = [];

    /// <summary>Gets the status of the cells and of the control plane.</summary>
    public ScaleOutStatus? ScaleOut { get; init; }

    /// <summary>Gets the node's state, such as "waiting", "voting" or "recovering".</summary>
    public required string State { get; init; }

    /// <summary>
    /// Gets the reason why the node does not vote, or a warning about misconfigured members. Null if the node is healthy.
    /// </summary>
    public string? NotVotingReason { get; init; }

    /// <summary>Gets the reason why the node's cell refuses requests even with a quorum, or null if it does not.</summary>
    public string? SuspensionReason { get; init; }

    /// <summary>Gets a checksum of the configured users, which is used to detect differences between nodes.</summary>
    public uint UsersChecksum { get; init; }

    /// <summary>Gets a checksum of the client secrets, which is used to detect differences between nodes.</summary>
    public uint ClientSecretsChecksum { get; init; }

    /// <summary>Gets the reason why the last reload of the credentials failed, or null if it succeeded.</summary>
    public string? ReloadError { get; init; }

    /// <summary>Gets the cluster ID in hexadecimal, or null before the cluster is bootstrapped.</summary>
    public string? Cluster { get; init; }

    /// <summary>Gets the epoch of the cluster configuration.</summary>
    public required uint Epoch { get; init; }

    /// <summary>
    /// Gets the revision of the configuration record within its epoch. The revision increases when a membership change starts or
    /// ends.
    /// </summary>
    public uint Revision { get; init; }

    /// <summary>
    /// Gets the target membership of the change in progress, as <c>host:port=votes</c> pairs, or null if no change is in
    /// progress.
    /// </summary>
    public string? Goal { get; init; }

    /// <summary>Gets the number of shards.</summary>
    public required int Shards { get; init; }

    /// <summary>Gets the total votes of the members that this node can reach.</summary>
    public required int VotesReachable { get; init; }

    /// <summary>Gets the number of votes required for a quorum.</summary>
    public required int VotesNeeded { get; init; }

    /// <summary>Gets a value indicating whether this node can currently serve requests.</summary>
    public required bool Serving { get; init; }

    /// <summary>Gets a value indicating whether the cell refuses cache writes to keep space for other keys.</summary>
    public bool RefusesCacheWrites { get; init; }

    /// <summary>Gets the health of this node.</summary>
    public HealthStatus Health { get; init; }

    /// <summary>Gets the status of the node's record store.</summary>
    public StoreStatus? Store { get; init; }

    /// <summary>Gets the expiry times of the node's TLS files, or null if no listener uses TLS.</summary>
    public TlsStatus? Tls { get; init; }

    /// <summary>Gets the status of every member as seen by this node.</summary>
    public required IReadOnlyList<MemberStatus> Members { get; init; }

    /// <summary>
    /// Gets up to 100 authenticated clients, in descending order of buffer usage. The list is empty if no secrets are configured.
    /// </summary>
    public IReadOnlyList<ClientStatus> Clients { get; init; } = [];

    /// <summary>Gets the node's counters, keyed by name.</summary>
    public required IReadOnlyDictionary<string, long> Counters { get; init; }

    /// <summary>Gets the statistics for each kind of request. Kinds without any requests are omitted.</summary>
    public IReadOnlyList<OperationStatus> Operations { get; init; } = [];

    /// <summary>Gets the sources of the node's load, or null if the user may not see them.</summary>
    public LoadStatus? Load { get; init; }

    /// <summary>Gets the Redis commands that the node has refused because they are unsupported or disabled.</summary>
    public IReadOnlyList<RefusedCommandStatus> RefusedCommands
    {
        get;
        init => field = value ?? [];
    } = [];

    /// <summary>Gets the Firecloud version that the node runs.</summary>
    public string Version { get; init; } = "";

    /// <summary>Gets the maximum key length in the node's settings, in bytes.</summary>
    public int MaxKeyBytes { get; init; }

    /// <summary>Gets the maximum value length in the node's settings, in bytes.</summary>
    public int MaxValueBytes { get; init; }

    /// <summary>Gets the node's configured maximum transaction size, in bytes.</summary>
    public long MaxTransactionBytes { get; init; }

    /// <summary>Gets a checksum of the <c>firecloud.storage.caches</c> setting.</summary>
    public uint CachesChecksum { get; init; }

    /// <summary>Gets the memory usage of the node's process, in bytes.</summary>
    public long MemoryBytes { get; init; }

    /// <summary>Gets the node's wall-clock time, in milliseconds since the Unix epoch.</summary>
    public long ClockMs { get; init; }

    /// <summary>Gets the time since the node started, in milliseconds.</summary>
    public long UptimeMs { get; init; }

    /// <summary>
    /// Returns the number of votes to spare if the healthy peer with the most votes fails. A negative number means that the
    /// remaining healthy members would not form a quorum.
    /// </summary>
    public int GetSpareVotes()
    {
        var healthy = Members.Where(member => member is { Reachable: true, Voting: true, Slow: false }).ToList();
        var largestPeer = healthy.Where(member => member.Node != Node).Max(member => (int?)member.Votes) ?? 0;
        return healthy.Sum(member => member.Votes) - VotesNeeded - largestPeer;
    }

    /// <summary>Returns the reason why the node's cell refuses writes for lack of space, or null if it does not.</summary>
    public string? DescribeRefusedWrites()
    {
        if (
            Serving
            && Members.Where(member => member is { Reachable: true, Voting: true, Full: false }).Sum(m => m.Votes) < VotesNeeded
        )
            return "Writes are refused, because too many stores are full.";
        return RefusesCacheWrites ? "Cache writes are refused, because eviction has not freed enough space." : null;
    }

    /// <summary>Returns a human-readable progress message for each entry in <see cref="Transfers"/>.</summary>
    public IEnumerable<string> DescribeTransfers() => Transfers.Select(transfer => transfer.Describe(Address));

    /// <summary>Serializes the status as indented UTF-8 JSON.</summary>
    public byte[] ToJson() => JsonSerializer.SerializeToUtf8Bytes(this, StatusJson.Default.NodeStatus);

    /// <summary>Serializes the status as UTF-8 JSON on a single line.</summary>
    internal byte[] ToJsonLine() => JsonSerializer.SerializeToUtf8Bytes(this, StatusLineJson.Default.NodeStatus);

    /// <summary>Deserializes a status from JSON.</summary>
    /// <param name="json">The status as UTF-8 JSON.</param>
    public static NodeStatus? FromJson(ReadOnlySpan<byte> json) =>
        JsonSerializer.Deserialize(json, StatusJson.Default.NodeStatus);
}

/// <summary>The source-generated JSON serializer context for <see cref="NodeStatus"/>, with indented output.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, WriteIndented = true)]
[JsonSerializable(typeof(NodeStatus))]
internal sealed partial class StatusJson : JsonSerializerContext;

/// <summary>The source-generated JSON serializer context for <see cref="NodeStatus"/>, with single-line output.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(NodeStatus))]
internal sealed partial class StatusLineJson : JsonSerializerContext;
