using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.PubSub;

/// <summary>Receives batches of Pub/Sub messages from other members, and delivers each message at most once.</summary>
/// <param name="deliver">Passes the messages to the local subscribers.</param>
internal sealed class PublishInbox(MessageDelivery deliver)
{
    private readonly Dictionary<(int Member, string User), Source> _sources = [];

    /// <summary>Returns true if an earlier transmission of a batch has arrived and is still being delivered.</summary>
    public bool IsDelivering(PublishBatch batch) =>
        _sources.GetValueOrDefault((batch.From, batch.Id.User)) is { Receivers.IsCompleted: false } source
        && (source.Boot, source.Sequence) == (batch.Id.SenderBoot, batch.Id.Sequence);

    /// <summary>Handles a batch that is addressed to this node's current boot ID.</summary>
    /// <returns>The receiver counts for the acknowledgement, or null if the sender no longer waits for this batch.</returns>
    public Task<int[]>? OnBatch(PublishBatch batch)
    {
        var id = batch.Id;
        if (!_sources.TryGetValue((batch.From, id.User), out var source) || source.Boot != id.SenderBoot)
        {
            source = new Source(id.SenderBoot);
            _sources[(batch.From, id.User)] = source;
        }
        if (id.Sequence <= source.Sequence)
            return id.Sequence == source.Sequence ? source.Receivers : null;
        var messages = new List<ChannelMessage>(batch.Parts.Count);
        foreach (var part in batch.Parts)
        {
            if (source.Assemble(part) is { } payload)
                messages.Add(new ChannelMessage(part.Channel, payload));
        }
        source.Sequence = id.Sequence;
        source.Receivers = deliver(id.User, messages, batch.FollowsLoss);
        return source.Receivers;
    }

    // The receive state for one user's messages from one member, until that member restarts.
    private sealed class Source(ulong boot)
    {
        private byte[]? _partial;
        private int _filled;

        public ulong Boot => boot;

        public ulong Sequence { get; set; }

        public Task<int[]>? Receivers { get; set; }

        // Adds one part of a split message, and returns the payload once the message is complete. A message whose earlier parts
        // are missing is discarded.
        public byte[]? Assemble(MessagePart part)
        {
            var payload = _partial;
            _partial = null;
            if (part.Offset == 0 && part.IsLast)
                return part.Bytes;
            if (part.Offset == 0)
                payload = new byte[part.Length];
            else if (payload?.Length != part.Length || part.Offset != _filled)
                return null;
            part.Bytes.CopyTo(payload, part.Offset);
            if (part.IsLast)
                return payload;
            _partial = payload;
            _filled = part.Offset + part.Bytes.Length;
            return null;
        }
    }
}
