namespace Firecloud.Protocol.Watch;

/// <summary>Queues the channels that may have to respond, so that a flush does not visit the quiet ones.</summary>
internal sealed class ActiveChannels
{
    private readonly Queue<WatchChannel> _channels = new();
    private readonly PriorityQueue<WatchChannel, long> _timers = new();

    public IReadOnlyCollection<WatchChannel> All => _channels;

    /// <summary>Gets the channel that has waited longest. Call <see cref="EndVisit"/> to move to the next one.</summary>
    public WatchChannel First => _channels.Peek();

    public void Add(WatchChannel channel)
    {
        if (!channel.IsActive)
            _channels.Enqueue(channel);
        channel.IsActive = true;
    }

    /// <summary>Adds the channels on which a long poll may have timed out.</summary>
    public void AddDue(long nowMs)
    {
        while (_timers.TryPeek(out var channel, out var dueMs) && dueMs <= nowMs)
        {
            _timers.Dequeue();
            if (channel.TimerMs != dueMs)
                continue; // An earlier timer has replaced this one.
            channel.TimerMs = long.MaxValue;
            Add(channel);
        }
    }

    /// <summary>
    /// Moves the first channel to the end if it still has work. Otherwise, removes it until a key changes, a request arrives or a
    /// long poll times out.
    /// </summary>
    public void EndVisit()
    {
        var channel = _channels.Dequeue();
        channel.IsActive = false;
        if (channel.HasWork)
        {
            Add(channel);
            return;
        }
        var dueMs = long.MaxValue;
        foreach (var waiting in channel.Waiting)
            dueMs = Math.Min(dueMs, waiting.TimeoutAtMs);
        if (dueMs >= channel.TimerMs)
            return;
        channel.TimerMs = dueMs;
        _timers.Enqueue(channel, dueMs);
    }
}
