namespace Firecloud.Protocol.Wire;

/// <summary>What an operator may order. Append only: the numbers are on the wire.</summary>
internal enum AdminOrder : byte
{
    /// <summary>Recover with the members that answer, though a quorum of memory is missing: data may be lost.</summary>
    ForceRecovery = 1,

    /// <summary>Found the cluster with the members that are there, though not all are.</summary>
    Bootstrap = 2,
}

/// <summary>An operator's order to one node.</summary>
/// <param name="Order">What to do.</param>
internal sealed record AdminRequest(AdminOrder Order);

/// <summary>What became of an order.</summary>
/// <param name="Done">True when it was carried out.</param>
/// <param name="Message">For people.</param>
internal sealed record AdminReply(bool Done, string Message)
{
    /// <summary>True if the command may have taken effect although <see cref="Done"/> is false.</summary>
    public bool IsUnknown { get; init; }

    /// <summary>True if the command was refused only because the node had no quorum, so that a retry may succeed.</summary>
    public bool IsRetryable { get; init; }

    /// <summary>
    /// The membership record that the command committed, which includes the target membership. Null if the command committed no
    /// record.
    /// </summary>
    public ConfigurationRecord? Committed { get; init; }
}

/// <summary>Asks a node for its status.</summary>
internal sealed record StatusRequest;

/// <summary>A node's status.</summary>
/// <param name="Json">UTF-8 JSON, see docs/reference.md.</param>
internal sealed record StatusReply(byte[] Json);

/// <summary>A client asks for the configuration.</summary>
internal sealed record ConfigurationRequest;

/// <summary>The configuration, for clients.</summary>
/// <param name="From">The answerer's member index.</param>
/// <param name="Epoch">The configuration's epoch.</param>
/// <param name="Shards">Number of shards.</param>
/// <param name="Members">host:port, by member; <see cref="FreePlace"/> where one was removed.</param>
/// <param name="Votes">Votes, by member.</param>
/// <param name="MaxKey">Longest key, bytes.</param>
/// <param name="MaxValue">Longest value, bytes.</param>
/// <param name="Ready">The answerer votes: requests go to it rather than to one that is starting or recovering.</param>
internal sealed record ConfigurationReply(
    int From,
    uint Epoch,
    int Shards,
    IReadOnlyList<string> Members,
    IReadOnlyList<int> Votes,
    int MaxKey,
    int MaxValue,
    bool Ready
)
{
    private const string NoHost = "0.0.0.0";

    /// <summary>An address where nobody is: clients that don't know of free places find a silent member without votes
    /// there.</summary>
    public static string FreePlace(int place) => $"{NoHost}:{place + 1}";

    /// <summary>True for what stands in a place where no member is.</summary>
    public static bool IsFree(string host) => host == NoHost;
}
