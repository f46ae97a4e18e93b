using Firecloud.Transport.Budgets;

namespace Firecloud.Transport.Sessions;

/// <summary>
/// A session's size limits, in bytes, and timeouts, in microseconds. The values are explained in udp-transport.conf.
/// </summary>
internal sealed record SessionSettings
{
    /// <summary>The maximum time for which an acknowledgement is delayed so that it can be piggybacked on a response.</summary>
    public const long AckDelayUs = 2_000;

    /// <summary>The loss probe timeout that applies until the first round trip has been measured.</summary>
    public const long InitialProbeUs = 50_000;

    /// <summary>The minimum loss probe timeout, chosen to exceed the thread scheduling delays on a busy machine.</summary>
    public const long MinProbeUs = 10_000;

    /// <summary>The maximum time that a closed association keeps sending its remaining data.</summary>
    public const long LingerUs = 5_000_000;

    /// <summary>
    /// Gets the largest datagram size that path MTU discovery probes. A value of <see cref="Congestion.PathMtu.BaseSize"/> or
    /// less disables the discovery.
    /// </summary>
    public required int MaxDatagramBytes { get; init; }
    public required long SendWindowBytes { get; init; }
    public required int ReceiveWindowBytes { get; init; }
    public required long QueueCapBytes { get; init; }
    public required int MaxMessageBytes { get; init; }
    public required int MaxAssociations { get; init; }
    public required long MaxProbeUs { get; init; }
    public required long KeepaliveUs { get; init; }
    public required long SuspectAfterUs { get; init; }
    public required long UnreachableAfterUs { get; init; }

    /// <summary>Gets whether the session sends keep-alives even if it has no associations.</summary>
    public required bool IsPersistent { get; init; }

    /// <summary>
    /// Gets the memory budget account that the session's buffers are charged to, or null if they are not tracked.
    /// </summary>
    public IByteAccount? Account { get; init; }
}

/// <summary>Receives the events of a session. All methods are called under the link lock.</summary>
internal interface ISessionOwner
{
    /// <summary>Called when the peer opens an association.</summary>
    /// <returns>The sink for the association's messages, or null to reject the association.</returns>
    IAssociationSink? OnAccepted(Association association);

    void OnReachability(bool reachable, TimeSpan silentFor);

    /// <summary>Called when a reachable peer becomes suspected of having failed, and when it responds again.</summary>
    void OnSuspicion(bool suspected);

    /// <summary>Called before the delivery of messages that may have waited because no round trip has completed.</summary>
    void OnStall();

    /// <summary>Called on a probe timeout, which indicates that the peer is slow or its port is closed.</summary>
    void OnProbeTimeout();

    /// <summary>
    /// Called when a path MTU black hole is detected. The session uses small datagrams until path MTU discovery confirms a larger
    /// size.
    /// </summary>
    void OnBlackHole();

    /// <summary>
    /// Returns true if an overdue acknowledgement may be treated as a peer failure. Returns false if the peer has recently sent
    /// other datagrams, which indicates a slow peer or a congested link instead.
    /// </summary>
    /// <param name="sinceUs">The start of the period to check, in microseconds.</param>
    bool CanSuspect(long sinceUs);

    /// <summary>
    /// Returns true if the peer may be declared unreachable. The result is false if the socket has unread datagrams, which may
    /// contain the missing acknowledgement.
    /// </summary>
    /// <param name="silentUs">The time since the last round trip, in microseconds.</param>
    bool CanDeclareUnreachable(long silentUs);
}

/// <summary>The counters of one session, which are updated under the link lock.</summary>
internal sealed class SessionCounters
{
    public long PacketsIn { get; set; }
    public long PacketsOut { get; set; }
    public long BytesIn { get; set; }
    public long BytesOut { get; set; }
    public long Malformed { get; set; }
    public long Duplicates { get; set; }
    public long Retransmitted { get; set; }
    public long Lost { get; set; }
    public long SpuriousLosses { get; set; }
    public long DuplicatedTailPackets { get; set; }
    public long Dropped { get; set; }
    public long MessagesIn { get; set; }

    /// <summary>Adds the counters of another session to these counters.</summary>
    public void Add(SessionCounters other)
    {
        PacketsIn += other.PacketsIn;
        PacketsOut += other.PacketsOut;
        BytesIn += other.BytesIn;
        BytesOut += other.BytesOut;
        Malformed += other.Malformed;
        Duplicates += other.Duplicates;
        Retransmitted += other.Retransmitted;
        Lost += other.Lost;
        SpuriousLosses += other.SpuriousLosses;
        DuplicatedTailPackets += other.DuplicatedTailPackets;
        Dropped += other.Dropped;
        MessagesIn += other.MessagesIn;
    }
}
