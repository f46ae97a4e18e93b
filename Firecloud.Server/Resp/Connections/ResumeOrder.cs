using Firecloud.Server.Listeners;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Restores the order of arrival after a pause, when the connections are read in any order. The commands of closed connections
/// start first and in order, because a later command would otherwise overtake and stop them. This class is thread-safe.
/// </summary>
internal sealed class ResumeOrder
{
    // After this time, the input from a pause has been read.
    private const int BacklogMs = 1000;

    private const int MaxGatherSteps = 10;
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(20);

    // The limit on the time for which the open connections wait for the closed ones.
    private static readonly TimeSpan MaxDelay = TimeSpan.FromMilliseconds(500);

    private readonly Lock _lock = new();
    private readonly PriorityQueue<Turn, (long ArrivedUs, long ConnectionId)> _closed = new();
    private volatile TaskCompletionSource? _open;
    private long _orderedPauseMs;

    /// <summary>Returns the turn for which a connection's next commands must wait, or null if they may start now.</summary>
    /// <param name="client">The presence of the connection, which has just received the commands.</param>
    /// <param name="connectionId">The ID of the connection, which breaks ties in the order of the accept backlog.</param>
    /// <param name="resumedMs">The end of the latest pause, in monotonic milliseconds, or 0.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public Turn? Join(ClientPresence client, long connectionId, long resumedMs, long nowMs)
    {
        if (_open is null && !IsNewPause(resumedMs, nowMs))
            return null;
        lock (_lock)
        {
            if (_open is null && !IsNewPause(resumedMs, nowMs))
                return null;
            Volatile.Write(ref _orderedPauseMs, nowMs);
            if (_open is null)
            {
                _open = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                _ = Task.Run(ReleaseAsync);
            }
            if (!client.HasClosed)
                return new Turn(_open);
            var turn = new Turn(new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
            _closed.Enqueue(turn, (client.ArrivedUs, connectionId));
            return turn;
        }
    }

    // The end of a pause keeps moving until the coordinator has noticed it, which may be after the first connections have joined.
    private bool IsNewPause(long resumedMs, long nowMs) =>
        nowMs - resumedMs < BacklogMs && resumedMs - Step.TotalMilliseconds > Volatile.Read(ref _orderedPauseMs);

    private async Task ReleaseAsync()
    {
        await GatherAsync();
        var deadline = Task.Delay(MaxDelay);
        List<Task> running = [];
        while (TakeNext() is { } turn)
        {
            running.Add(turn.Completed.Task);
            turn.Start.SetResult();
            Task submitted = Task.WhenAny(turn.Submitted.Task, deadline).WaitAsync(Step);
            await submitted.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        await Task.WhenAny(Task.WhenAll(running), deadline);
        lock (_lock)
        {
            while (_closed.TryDequeue(out var turn, out _))
                turn.Start.SetResult();
            _open!.SetResult();
            _open = null;
        }
    }

    // Waits until no further closed connection appears.
    private async Task GatherAsync()
    {
        var count = 0;
        for (var step = 0; step < MaxGatherSteps; step++)
        {
            await Task.Delay(Step);
            lock (_lock)
            {
                if (_closed.Count == count)
                    return;
                count = _closed.Count;
            }
        }
    }

    private Turn? TakeNext()
    {
        lock (_lock)
            return _closed.TryDequeue(out var turn, out _) ? turn : null;
    }

    /// <summary>The place of one batch in the order. Its connection waits for the start, and signals the other stages.</summary>
    internal sealed class Turn(TaskCompletionSource start)
    {
        public TaskCompletionSource Start => start;

        public TaskCompletionSource Submitted { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Completed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
