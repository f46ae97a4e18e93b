namespace Firecloud.Protocol.Watch;

/// <summary>Tracks the channels that may have to respond, so that the cost of a flush does not depend on the quiet ones.</summary>
internal sealed class ActiveChannels
{
    /// <summary>The time after which a request receives a response without changes, in milliseconds.</summary>
    public const long LongPollTimeoutMs = 2000;

    private readonly List<WatchChannel> _channels = [];
    private readonly PriorityQueue<WatchChannel, long> _timers = new();

    public IReadOnlyList<WatchChannel> All => _channels;

    public void Add(WatchChannel channel)
    {
        if (!channel.IsActive)
            _channels.Add(channel);
        channel.IsActive = true;
    }

    /// <summary>Adds the channels on which a long poll may have timed out.</summary>
    public void AddDue(long nowMs)
    {
        while (_timers.TryPeek(out var channel, out var dueMs) && dueMs <= nowMs)
        {
            _timers.Dequeue();
            channel.HasTimer = false;
            Add(channel);
        }
    }

    /// <summary>Removes the channels that have no work until a key changes, a request arrives or a long poll times out.</summary>
    public void RemoveQuiet()
    {
        foreach (var channel in _channels)
        {
            channel.IsActive = channel.HasWork;
            if (channel is not { IsActive: false, HasTimer: false, Waiting: [var oldest, ..] })
                continue;
            channel.HasTimer = true;
            _timers.Enqueue(channel, oldest.ReceivedMs + LongPollTimeoutMs);
        }
        _channels.RemoveAll(channel => !channel.IsActive);
    }
}
