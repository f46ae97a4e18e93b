using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>A published message, or a part of one that is too large for a single batch.</summary>
/// <param name="Channel">The channel to which the message was published.</param>
/// <param name="Length">The length of the whole payload, in bytes.</param>
/// <param name="Offset">The position of this part in the payload, in bytes.</param>
/// <param name="Bytes">The bytes of this part.</param>
internal sealed record MessagePart(byte[] Channel, int Length, int Offset, byte[] Bytes)
{
    /// <summary>The maximum length of a payload, in bytes. It equals the highest allowed value size limit.</summary>
    public const int MaxLength = 8 << 20;

    /// <summary>Gets a value indicating whether this part ends its message.</summary>
    public bool IsLast => Offset + Bytes.Length == Length;

    /// <summary>Gets a value indicating whether the part lies within a message of an allowed length.</summary>
    public bool IsValid => Length <= MaxLength && Offset <= Length - Bytes.Length;
}

/// <summary>Identifies a batch of published messages.</summary>
/// <param name="User">The name of the user who published the messages.</param>
/// <param name="SenderBoot">The boot ID of the node at which the messages were published.</param>
/// <param name="Sequence">A number that increases with every batch until the node restarts.</param>
internal sealed record PublishBatchId(string User, ulong SenderBoot, ulong Sequence);

/// <summary>Messages that one user has published at a member, sent to another member.</summary>
/// <param name="From">The index of the sending member.</param>
/// <param name="Id">The ID of the batch, which a retransmission keeps.</param>
/// <param name="ReceiverBoot">
/// The expected boot ID of the receiver, or 0 if unknown. A receiver with another boot ID rejects the batch.
/// </param>
/// <param name="Parts">The messages in the order of their publication.</param>
internal sealed record PublishBatch(int From, PublishBatchId Id, ulong ReceiverBoot, IReadOnlyList<MessagePart> Parts)
{
    /// <summary>Gets a value indicating whether the sender has discarded earlier messages. The batch may then be empty.</summary>
    public bool FollowsLoss { get; init; }
}

/// <summary>Confirms that a member has passed a <see cref="PublishBatch"/> to its subscribers.</summary>
/// <param name="From">The index of the responding member.</param>
/// <param name="Id">The ID of the batch.</param>
/// <param name="Receivers">The number of receivers of each message that the batch completed.</param>
internal sealed record PublishAck(int From, PublishBatchId Id, IReadOnlyList<int> Receivers);

/// <summary>
/// Reports that a member ignored a <see cref="PublishBatch"/>, because the batch was addressed to a different boot ID or because
/// the member is still delivering an earlier transmission.
/// </summary>
/// <param name="From">The index of the responding member.</param>
/// <param name="Id">The ID of the batch.</param>
/// <param name="Boot">The boot ID of the responding member.</param>
/// <param name="UptimeMs">The time since the responding member started, in milliseconds.</param>
internal sealed record PublishRejection(int From, PublishBatchId Id, ulong Boot, long UptimeMs);

/// <summary>Specifies what a <see cref="SubscriptionQuery"/> requests.</summary>
internal enum SubscriptionQueryKind : byte
{
    /// <summary>The number of subscribers of each given channel.</summary>
    Subscribers = 1,

    /// <summary>The names of the channels that have subscribers.</summary>
    Channels = 2,

    /// <summary>The patterns that have subscribers.</summary>
    Patterns = 3,

    /// <summary>The patterns to which the given user subscribes.</summary>
    PatternsOfUser = 4,
}

/// <summary>
/// Requests information about a member's subscriptions. The requesting node enforces its client's access rights.
/// </summary>
/// <param name="Nonce">The ID of the request, which the response echoes.</param>
/// <param name="Kind">The kind of the result.</param>
internal sealed record SubscriptionQuery(ulong Nonce, SubscriptionQueryKind Kind)
{
    /// <summary>
    /// Gets the user whose pattern subscriptions are listed. If the query counts the subscribers of a single channel, this user's
    /// pattern subscriptions are included.
    /// </summary>
    public string User { get; init; } = "";

    /// <summary>Gets the range of channel or pattern names to list.</summary>
    public KeyInterval Interval { get; init; } = KeyInterval.All;

    /// <summary>Gets the channels whose subscribers are counted.</summary>
    public IReadOnlyList<byte[]> Channels { get; init; } = [];
}

/// <summary>The response to a <see cref="SubscriptionQuery"/>.</summary>
/// <param name="From">The index of the responding member.</param>
/// <param name="Nonce">The nonce of the query.</param>
/// <param name="Result">The result.</param>
internal sealed record SubscriptionReport(int From, ulong Nonce, SubscriptionResult Result);

/// <summary>The result of a <see cref="SubscriptionQuery"/> at one node.</summary>
/// <param name="Counts">The number of subscribers of each channel of the query. Missing numbers are 0.</param>
/// <param name="Names">The first names of the query's interval, in byte order.</param>
/// <param name="HasMore">True if further names of the interval follow.</param>
internal sealed record SubscriptionResult(IReadOnlyList<int> Counts, IReadOnlyList<byte[]> Names, bool HasMore)
{
    /// <summary>Gets the result at a node without subscribers.</summary>
    public static SubscriptionResult Empty { get; } = new([], [], false);
}
