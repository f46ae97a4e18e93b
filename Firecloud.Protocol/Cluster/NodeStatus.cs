using System.Text.Json;
using System.Text.Json.Serialization;

namespace Firecloud.Protocol;

/// <summary>One member, as a node sees it.</summary>
/// <param name="Node">Its number.</param>
/// <param name="Address">host:port.</param>
/// <param name="Votes">Its votes.</param>
/// <param name="Master">True for the member that breaks ties.</param>
/// <param name="Reachable">The transport reaches it.</param>
/// <param name="Voting">It said last that it votes.</param>
/// <param name="Route">How datagrams get there: "direct", "via host:port", "via host:port and host:port", "none"; null for
/// itself.</param>
/// <param name="Full">Its disk had no room for new values when it was heard last.</param>
/// <param name="Heard">Its datagrams arrive here directly.</param>
/// <param name="DifferingShards">Shards in which the node's replica differed from it when last compared; under load a few always
/// do.</param>
/// <param name="Link">What the transport counts of it; null for itself, and before the first session.</param>
public sealed record MemberStatus(
    int Node,
    string Address,
    int Votes,
    bool Master,
    bool Reachable,
    bool Voting,
    bool Full,
    string? Route,
    bool Heard,
    int DifferingShards,
    LinkStatus? Link
);

/// <summary>The transport's link to one member, over all its sessions.</summary>
/// <param name="RoundTripMicros">Smoothed round trip, microseconds; 0 before the first.</param>
/// <param name="DatagramsOut">Session datagrams sent.</param>
/// <param name="DatagramsLost">Of them, found lost.</param>
/// <param name="FramesRetransmitted">Frames sent again.</param>
/// <param name="BytesIn">Bytes of session datagrams received.</param>
/// <param name="BytesOut">Bytes of session datagrams sent.</param>
public sealed record LinkStatus(
    long RoundTripMicros,
    long DatagramsOut,
    long DatagramsLost,
    long FramesRetransmitted,
    long BytesIn,
    long BytesOut
);

/// <summary>One client with a session.</summary>
/// <param name="Name">The name of its secret; "clients" for one without a name.</param>
/// <param name="Address">host:port.</param>
/// <param name="HeldBytes">What it holds of the node's client-buffers.</param>
public sealed record ClientStatus(string Name, string Address, long HeldBytes);

/// <summary>Where a node keeps its records.</summary>
/// <param name="Kind">disk or memory.</param>
/// <param name="Folder">The folder; null in memory.</param>
/// <param name="FreeBytes">Bytes free on its disk; -1 in memory, and before it was looked at.</param>
/// <param name="Full">True while there is no room for new values.</param>
/// <param name="SetAside">Folders of damaged stores that were set aside; delete them when they are not needed any more.</param>
public sealed record StoreStatus(string Kind, string? Folder, long FreeBytes, bool Full, IReadOnlyList<string> SetAside)
{
    /// <summary>Bytes of its tables on disk; 0 in memory.</summary>
    public long SizeBytes { get; init; }

    /// <summary>Bytes that wait to be merged: more than usual means that the disk is behind.</summary>
    public long ToMergeBytes { get; init; }
}

/// <summary>The requests of one kind that a node took: those of its Redis clients and of its own process.</summary>
/// <param name="Kind">Get, Put and so on.</param>
/// <param name="Done">Since the start.</param>
/// <param name="Refused">Since the start: certainly not done.</param>
/// <param name="Unknown">Since the start: nobody can tell whether they were done.</param>
/// <param name="P50Micros">Half of those of the last seconds, ten at most, took less, microseconds; null without any.</param>
/// <param name="P99Micros">All but a hundredth of them took less.</param>
public sealed record OperationStatus(string Kind, long Done, long Refused, long Unknown, long? P50Micros, long? P99Micros);

/// <summary>A node's status: what <c>firecloud status --json</c> prints.</summary>
public sealed record NodeStatus
{
    /// <summary>The node's number.</summary>
    public required int Node { get; init; }

    /// <summary>The node's address.</summary>
    public required string Address { get; init; }

    /// <summary>What is being done to change the members, for people; null where nothing is.</summary>
    public string? Change { get; init; }

    /// <summary>waiting, voting or recovering.</summary>
    public required string State { get; init; }

    /// <summary>What keeps the node from voting; null where nothing does.</summary>
    public string? Why { get; init; }

    /// <summary>The cluster's id, hexadecimal; null before it is formed.</summary>
    public string? Cluster { get; init; }

    /// <summary>The configuration's epoch.</summary>
    public required uint Epoch { get; init; }

    /// <summary>The revision of the membership record within its epoch. It grows when a change begins or ends.</summary>
    public uint Revision { get; init; }

    /// <summary>
    /// The target membership of the change in progress, as <c>host:port=votes</c> pairs, or null if no change is in progress.
    /// </summary>
    public string? Goal { get; init; }

    /// <summary>Number of shards.</summary>
    public required int Shards { get; init; }

    /// <summary>Votes that this node reaches.</summary>
    public required int VotesReachable { get; init; }

    /// <summary>Votes that decide.</summary>
    public required int VotesNeeded { get; init; }

    /// <summary>True when requests at this node can be done.</summary>
    public required bool Serving { get; init; }

    /// <summary>Where it keeps its records.</summary>
    public StoreStatus? Store { get; init; }

    /// <summary>Every member.</summary>
    public required IReadOnlyList<MemberStatus> Members { get; init; }

    /// <summary>
    /// Clients with a session by their secret, those that hold most first; at most 100. Empty where there are no secrets.
    /// </summary>
    public IReadOnlyList<ClientStatus> Clients { get; init; } = [];

    /// <summary>Counters by name.</summary>
    public required IReadOnlyDictionary<string, long> Counters { get; init; }

    /// <summary>By kind; a kind without any is missing.</summary>
    public IReadOnlyList<OperationStatus> Operations { get; init; } = [];

    /// <summary>The version of the program that the node runs.</summary>
    public string Version { get; init; } = "";

    /// <summary>The max key length in bytes. It must be the same on every node.</summary>
    public int MaxKeyBytes { get; init; }

    /// <summary>The max value length in bytes. It must be the same on every node.</summary>
    public int MaxValueBytes { get; init; }

    /// <summary>Memory of the process, bytes.</summary>
    public long MemoryBytes { get; init; }

    /// <summary>Its clock, milliseconds since 1970.</summary>
    public long ClockMs { get; init; }

    /// <summary>Milliseconds since the node started.</summary>
    public long UptimeMs { get; init; }

    /// <summary>Members of Akka.Cluster, advisory: address and status.</summary>
    public IReadOnlyList<string> AkkaCluster { get; init; } = [];

    /// <summary>The status as JSON.</summary>
    public byte[] ToJson() => JsonSerializer.SerializeToUtf8Bytes(this, StatusJson.Default.NodeStatus);

    /// <summary>The same on one line.</summary>
    internal byte[] ToLine() => JsonSerializer.SerializeToUtf8Bytes(this, StatusLineJson.Default.NodeStatus);

    /// <summary>Reads a status.</summary>
    /// <param name="json">UTF-8 JSON.</param>
    public static NodeStatus? FromJson(ReadOnlySpan<byte> json) =>
        JsonSerializer.Deserialize(json, StatusJson.Default.NodeStatus);
}

/// <summary>Serializers of the status, made at compile time.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, WriteIndented = true)]
[JsonSerializable(typeof(NodeStatus))]
internal sealed partial class StatusJson : JsonSerializerContext;

/// <summary>As <see cref="StatusJson"/>, on one line.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(NodeStatus))]
internal sealed partial class StatusLineJson : JsonSerializerContext;
