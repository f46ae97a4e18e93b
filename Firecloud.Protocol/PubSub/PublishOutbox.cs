// Every message is sent to every other member, so members exchange no subscriptions and a new subscription is effective as soon
// as its own node knows it. See "Publish and subscribe" in docs/concepts/architecture.md.
//
// A publisher waits for acknowledgements from responsive members, which bounds their backlog. Messages for unresponsive members
// are kept up to a time and size limit, so that a route change, a restart or a reconfiguration loses nothing. The next batch
// reports any discarded messages, and the member then disconnects the subscribers that may have missed them.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.PubSub;

/// <summary>Sends the messages that are published at this node to the members of one cell.</summary>
/// <param name="self">The index of the local member.</param>
/// <param name="boot">The boot ID of the local node.</param>
/// <param name="maxBatchBytes">The approximate maximum size of a batch, in bytes.</param>
/// <param name="maxRetainedBytes">The maximum total size of the messages that are kept for unresponsive members.</param>
internal sealed class PublishOutbox(int self, ulong boot, int maxBatchBytes, long maxRetainedBytes)
{
    /// <summary>The time for which a message is kept for a member that does not respond, in milliseconds.</summary>
    public const int RetentionMs = 10_000;

    private readonly Dictionary<int, Dictionary<string, PublishStream>> _streams = []; // By member and user.
    private MemberSet _reachable;
    private MemberSet _responsive;
    private ulong _sequence;
    private long _droppedForFormerMembers;

    /// <summary>Gets the batches to send. The caller must clear the list.</summary>
    public List<(int Member, PublishBatch Batch)> Output { get; } = [];

    /// <summary>
    /// Gets a value indicating whether the members have acknowledged all messages and all reports of discarded messages.
    /// </summary>
    public bool IsIdle => AllStreams.All(stream => stream.IsEmpty);

    /// <summary>Gets the number of discarded messages, counted once for each member that may have missed them.</summary>
    public long Dropped => _droppedForFormerMembers + AllStreams.Sum(stream => stream.Dropped);

    /// <summary>Gets the other members that are reachable.</summary>
    public MemberSet Reachable => _reachable & MemberSet.Of([.. _streams.Keys]);

    /// <summary>Gets the members that are reachable and not suspected.</summary>
    public MemberSet Responsive => _responsive;

    private IEnumerable<PublishStream> AllStreams => _streams.Values.SelectMany(byUser => byUser.Values);

    /// <summary>Sends the messages to the other members of the local node's cell.</summary>
    public void SetConfiguration(Configuration configuration) => SetReceivers(configuration.Votes.AllMembers.Without(self));

    /// <summary>Sets the members that receive the messages. The messages for any other member are discarded.</summary>
    public void SetReceivers(MemberSet others)
    {
        foreach (var member in _streams.Keys.Except(others).ToArray())
        {
            _streams.Remove(member, out var byUser);
            foreach (var stream in byUser!.Values)
            {
                stream.DropOlderThan(long.MaxValue);
                _droppedForFormerMembers += stream.Dropped;
            }
        }
        foreach (var member in others)
            _streams.TryAdd(member, []);
    }

    /// <summary>
    /// Updates the reachable and suspected members. Batches are sent to all reachable members, but publishers do not wait for
    /// suspected ones.
    /// </summary>
    public void SetView(MemberSet reachable, MemberSet suspected, long nowMs)
    {
        var lost = _responsive - (reachable - suspected);
        _reachable = reachable;
        _responsive = reachable - suspected;
        foreach (var stream in _streams.Where(s => lost.Contains(s.Key)).SelectMany(s => s.Value.Values))
            stream.StopAwaiting();
        OnTick(nowMs);
    }

    public void Publish(Publication publication, long nowMs)
    {
        var awaited = MemberSet.Empty;
        foreach (var (member, byUser) in _streams)
        {
            if (!byUser.TryGetValue(publication.User, out var stream))
            {
                stream = new PublishStream(member);
                byUser[publication.User] = stream;
            }
            if (IsAwaited(member, stream))
                awaited = awaited.With(member);
        }
        publication.Start(awaited, nowMs);
        foreach (var (member, byUser) in _streams)
        {
            var stream = byUser[publication.User];
            stream.Add(publication);
            Transmit(member, publication.User, stream, nowMs);
            if (!awaited.Contains(member))
                LimitRetainedBytes(member);
        }
    }

    public void OnAck(PublishAck ack, long nowMs)
    {
        if (Find(ack.From, ack.Id) is not { } stream)
            return;
        stream.OnAck(ack);
        Transmit(ack.From, ack.Id.User, stream, nowMs);
    }

    public void OnRejection(PublishRejection rejection, long nowMs)
    {
        if (Find(rejection.From, rejection.Id) is not { } stream)
            return;
        stream.OnRejection(rejection, nowMs);
        Transmit(rejection.From, rejection.Id.User, stream, nowMs);
    }

    /// <summary>Retransmits overdue batches and discards old messages.</summary>
    public void OnTick(long nowMs)
    {
        foreach (var (member, byUser) in _streams)
        {
            foreach (var (user, stream) in byUser)
            {
                if (!IsAwaited(member, stream))
                    stream.DropOlderThan(nowMs - RetentionMs);
                Transmit(member, user, stream, nowMs);
            }
        }
    }

    private PublishStream? Find(int member, PublishBatchId id) => _streams.GetValueOrDefault(member)?.GetValueOrDefault(id.User);

    private bool IsAwaited(int member, PublishStream stream) => _responsive.Contains(member) && !stream.IsOverdue;

    private void Transmit(int member, string user, PublishStream stream, long nowMs)
    {
        if (!_reachable.Contains(member) || stream.IsEmpty)
            return;
        stream.StartBatch(self, new PublishBatchId(user, boot, ++_sequence), maxBatchBytes);
        if (stream.TakeTransmission(nowMs) is { } batch)
            Output.Add((member, batch));
    }

    // The user with the largest backlog loses messages first, so that a flood does not displace the messages of other users.
    private void LimitRetainedBytes(int member)
    {
        PublishStream[] retaining = [.. _streams[member].Values.Where(stream => !IsAwaited(member, stream))];
        for (var excess = retaining.Sum(stream => stream.UnsentBytes) - maxRetainedBytes; excess > 0; )
        {
            var largest = retaining.MaxBy(stream => stream.UnsentBytes)!;
            var before = largest.UnsentBytes;
            largest.DropFirstUnsent();
            excess -= before - largest.UnsentBytes;
        }
    }
}
