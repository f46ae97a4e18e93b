// The inputs and outputs of the Replica class. Only Replica.Flush fills an output. The hosting actor sends the messages, encodes
// those that leave the node, and syncs the store.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>The timing and size limits of a replica.</summary>
/// <param name="FrameSize">The approximate maximum size of one message, in bytes.</param>
/// <param name="AntiEntropy">The limits for anti-entropy with the other members.</param>
internal sealed record ReplicaLimits(int FrameSize, AntiEntropyLimits AntiEntropy)
{
    /// <summary>
    /// Gets the base number of keys per <see cref="RefreshScanner"/> batch. Larger batches delay client requests for longer.
    /// </summary>
    public int KeysPerRefresh { get; init; } = 256;

    /// <summary>
    /// Gets the delay before a replica reports an expired value or overdue lock to a remote shard owner, in milliseconds.
    /// </summary>
    public int RemoteReportDelayMs { get; init; } = 5000;

    /// <summary>Gets the delay before deleted ranges are erased, which the requests that the deletion has stalled use.</summary>
    public int RangeErasureDelayMs { get; init; } = 50;

    /// <summary>Gets the time for which owners keep a tombstone that every member has accepted, in milliseconds.</summary>
    public int TombstonePurgeDelayMs { get; init; }

    /// <summary>
    /// Gets the size in bytes above which a value is omitted from a read response to another member. See
    /// <see cref="Acceptor.MaxRemoteReadBytes"/>.
    /// </summary>
    public int MaxRemoteReadBytes { get; init; } = 4096;

    /// <summary>Gets the size and timing limits for streaming records during recovery and anti-entropy.</summary>
    public StreamLimits Stream { get; init; } = new();

    /// <summary>Gets the size limits of the change log and of its responses.</summary>
    public ChangeLogLimits ChangeLog { get; init; } = new();

    /// <summary>Gets the clock of the <see cref="BulkStepPacer"/>, in microseconds.</summary>
    public Func<long> NowMicros { get; init; } = () => 0;
}

/// <summary>A replica's view of its cluster.</summary>
/// <param name="State">The state of the local node.</param>
/// <param name="Reachable">The reachable members.</param>
/// <param name="Voting">The members whose latest status report says that they are voting.</param>
/// <param name="DiskFull">The members whose disk is too full to accept new values.</param>
internal sealed record ReplicaView(NodeState State, MemberSet Reachable, MemberSet Voting, MemberSet DiskFull)
{
    /// <summary>The initial view, in which nothing is known about the cluster.</summary>
    public static readonly ReplicaView None = new(NodeState.Waiting, [], [], []);

    /// <summary>Gets the reserve budget that each member last reported.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; init; } = ReserveBudget.AllUnlimited;

    /// <summary>Gets the cluster ID, or 0 if the node does not belong to a cluster yet.</summary>
    public ulong ClusterId { get; init; }

    /// <summary>
    /// Gets the store ID that each member had when the cluster was bootstrapped. The list is empty before the bootstrap.
    /// </summary>
    public IReadOnlyList<ulong> InitialStoreIds { get; init; } = [];

    /// <summary>Gets the value of the node's setting <c>firecloud.cluster-id</c>, or 0 if it is not set.</summary>
    public ulong DeclaredClusterId { get; init; }

    /// <summary>Gets the slow members that own no shards.</summary>
    public MemberSet Demoted { get; init; }

    /// <summary>Gets the members that are both reachable and voting.</summary>
    public MemberSet Usable => Reachable & Voting;
}

/// <summary>The kind of component that receives a message from a replica.</summary>
internal enum ReplicaReceiver : byte
{
    /// <summary>The actor that hosts the replica.</summary>
    Host,

    /// <summary>The message is sent to the coordinator (the Paxos proposer) of a member.</summary>
    Coordinator,

    /// <summary>The message is addressed to a member's replica.</summary>
    Replica,

    /// <summary>The component that serves the watches of a member's clients.</summary>
    Watcher,

    /// <summary>The component that serves the range reads of a member's clients.</summary>
    RangeReader,

    /// <summary>The component that runs a member's re-replication.</summary>
    Reconfigurator,

    /// <summary>
    /// The component in another cell that sends the records of a moving shard. The message is an <see cref="IngestReply"/>, which
    /// contains the destination address.
    /// </summary>
    OtherCell,
}

/// <summary>A message from a replica, together with its destination.</summary>
/// <param name="To">The kind of component that receives the message.</param>
/// <param name="Member">The index of the destination member.</param>
/// <param name="Message">The message to deliver.</param>
internal readonly record struct ReplicaMessage(ReplicaReceiver To, int Member, object Message);

/// <summary>
/// The messages and the sync request that result from a batch of replica inputs. The contents are valid until the next call to
/// <see cref="Replica.Flush"/>, which reuses the instance.
/// </summary>
internal sealed class ReplicaOutput
{
    /// <summary>Gets the messages that can be sent immediately, because they do not depend on unsynced state.</summary>
    public List<ReplicaMessage> Immediate { get; } = [];

    /// <summary>
    /// Gets the messages to send after the requested sync has completed. They must be discarded if the sync fails.
    /// </summary>
    public List<ReplicaMessage> AfterSync { get; } = [];

    /// <summary>
    /// Gets or sets a value indicating whether the hosting actor must sync the store now and then call
    /// <see cref="Replica.OnSynced"/>.
    /// </summary>
    public bool MustSync { get; set; }
}

/// <summary>
/// Queues the outgoing messages of a replica. Responses to coordinators are sent last and are merged into one message per
/// coordinator where possible.
/// </summary>
internal sealed class ReplicaOutbox(int memberCount, int self, int frameSize)
{
    private readonly List<ReplicaMessage> _messages = [];

    // The responses that are waiting to be sent to coordinators, indexed by the destination member.
    private readonly List<ReplicaResponse>[] _responses =
    [
        .. Enumerable.Range(0, memberCount).Select(_ => new List<ReplicaResponse>()),
    ];

    public bool IsEmpty { get; private set; } = true;

    public void Add(ReplicaReceiver to, int member, object message)
    {
        _messages.Add(new ReplicaMessage(to, member, message));
        IsEmpty = false;
    }

    /// <summary>Queues a response to a member's coordinator.</summary>
    public void Add(int member, ReplicaResponse response)
    {
        _responses[member].Add(response);
        IsEmpty = false;
    }

    /// <summary>
    /// Returns the queued notifications for the hosting actor, so that they survive when the outbox is discarded.
    /// </summary>
    public IEnumerable<object> GetHostNotifications() =>
        _messages.Where(m => m.To == ReplicaReceiver.Host).Select(m => m.Message);

    /// <summary>Discards all messages except the notifications for the hosting actor, as if the network had lost them.</summary>
    public void DiscardMessages()
    {
        _messages.RemoveAll(m => m.To != ReplicaReceiver.Host);
        foreach (var responses in _responses)
            responses.Clear();
    }

    public void MoveTo(List<ReplicaMessage> output)
    {
        if (IsEmpty)
            return;
        output.AddRange(_messages);
        _messages.Clear();
        for (var member = 0; member < _responses.Length; member++)
        {
            if (_responses[member].Count == 0)
                continue;
            foreach (var response in Batching.Merge(_responses[member]))
            {
                // A response to the local coordinator is not serialized, so it does not need to be split into frames.
                foreach (var part in member == self ? [response] : Batching.Split(response, frameSize))
                {
                    output.Add(new ReplicaMessage(ReplicaReceiver.Coordinator, member, part));
                }
            }
            _responses[member].Clear();
        }
        IsEmpty = true;
    }
}

/// <summary>Notifies the hosting actor that the store has synced the identity of the newly bootstrapped cluster.</summary>
internal sealed record ClusterIdentitySynced;

/// <summary>Notifies the hosting actor that the recovery has finished and the store is complete and synced.</summary>
/// <param name="Records">The number of records copied from other members.</param>
/// <param name="Incarnation">The replica's new incarnation number.</param>
internal sealed record RecoveryCompleted(long Records, long Incarnation);

/// <summary>Notifies the hosting actor that the replica has synced and installed a new configuration.</summary>
/// <param name="Record">The committed configuration record.</param>
internal sealed record ReplicaConfigurationInstalled(ConfigurationRecord Record);
