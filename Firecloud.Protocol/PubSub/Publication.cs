using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.PubSub;

/// <summary>A message that a client has published.</summary>
/// <param name="Channel">The name of the channel.</param>
/// <param name="Payload">The content of the message.</param>
internal readonly record struct ChannelMessage(byte[] Channel, byte[] Payload)
{
    private const int OverheadBytes = 64;

    /// <summary>Gets the estimated memory that a queued message retains, in bytes.</summary>
    public int Size => Channel.Length + Payload.Length + OverheadBytes;
}

/// <summary>Passes messages to the subscribers of the local node.</summary>
/// <param name="user">The name of the user who published the messages.</param>
/// <param name="messages">The messages, in order.</param>
/// <param name="followsLoss">True if earlier messages of this user may not have reached this node.</param>
/// <returns>The number of receivers of each message.</returns>
internal delegate Task<int[]> MessageDelivery(string user, IReadOnlyList<ChannelMessage> messages, bool followsLoss);

/// <summary>Consecutive Pub/Sub messages from one client that must be sent to the other members.</summary>
/// <param name="user">The name of the client's user.</param>
/// <param name="messages">At least one message.</param>
internal sealed class Publication(string user, IReadOnlyList<ChannelMessage> messages)
{
    private readonly TaskCompletionSource<int[]> _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly int[] _receivers = new int[messages.Count];
    private MemberSet _awaited;
    private Publication? _parent;
    private int _awaitedCopies;

    public string User => user;

    public IReadOnlyList<ChannelMessage> Messages => messages;

    /// <summary>Gets the time at which the node accepted the messages, in milliseconds.</summary>
    public long PublishedMs { get; private set; }

    /// <summary>
    /// Gets a task that completes when the publication stops waiting for acknowledgements. Its result is the receiver count of
    /// each message, summed over the members that acknowledged it.
    /// </summary>
    public Task<int[]> Task => _completion.Task;

    /// <summary>
    /// Creates a copy to send to another cell. This publication waits for the copy to complete, and includes the copy's receiver
    /// counts in its result. All copies must be created before this publication is started.
    /// </summary>
    public Publication CreateCopy()
    {
        _awaitedCopies++;
        return new Publication(user, messages) { _parent = this };
    }

    /// <summary>Begins to wait for the acknowledgements of a set of members.</summary>
    public void Start(MemberSet awaited, long nowMs)
    {
        _awaited = awaited;
        PublishedMs = nowMs;
        CompleteIfDone();
    }

    /// <summary>
    /// Adds the receiver count that a member reported for a message, if the publication is still waiting for that member.
    /// </summary>
    public void AddReceivers(int member, int index, int receivers)
    {
        if (_awaited.Contains(member))
            _receivers[index] += receivers;
    }

    public void StopAwaiting(int member)
    {
        _awaited = _awaited.Without(member);
        CompleteIfDone();
    }

    private void CompleteIfDone()
    {
        if (!_awaited.IsEmpty || _awaitedCopies > 0 || !_completion.TrySetResult(_receivers) || _parent is null)
            return;
        for (var i = 0; i < _receivers.Length; i++)
            _parent._receivers[i] += _receivers[i];
        _parent._awaitedCopies--;
        _parent.CompleteIfDone();
    }
}
