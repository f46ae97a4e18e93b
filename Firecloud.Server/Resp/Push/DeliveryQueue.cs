using System.Diagnostics;
using Firecloud.Protocol.Fairness;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Push;

/// <summary>
/// A bounded queue of events that are processed in order on a <see cref="FairWorkQueue"/>. Adding an event takes constant time,
/// however expensive its processing is. This class is thread-safe.
/// </summary>
/// <typeparam name="T">The type of the events.</typeparam>
/// <param name="work">The queue that runs the processing.</param>
/// <param name="user">The user to whom the processing time is charged.</param>
/// <param name="process">
/// An iterator that processes one event and does not throw. It must yield after each bounded step. The values are ignored.
/// </param>
internal sealed class DeliveryQueue<T>(FairWorkQueue work, string user, Func<T, IEnumerator<bool>> process)
{
    /// <summary>The maximum total size of the waiting events, in bytes.</summary>
    public const long MaxBytes = 16 << 20;

    private const int OverheadBytes = 100;

    private static readonly TimeSpan TurnLength = TimeSpan.FromMilliseconds(1);

    private readonly Flow _flow = new(user);
    private readonly Lock _lock = new();
    private readonly Queue<(T Item, long Bytes, long Added)> _waiting = [];
    private IEnumerator<bool>? _current;
    private bool _isScheduled;

    /// <summary>Gets the maximum time that an event may wait.</summary>
    public TimeSpan MaxDelay { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>Gets the total size of the waiting events, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>Adds an event. If the queue is too large or too far behind, all waiting events are discarded instead.</summary>
    /// <param name="item">The event.</param>
    /// <param name="bytes">The size of the data that the event retains.</param>
    /// <returns>The discarded events in their order, including the new one. The list is empty if the event was added.</returns>
    public IReadOnlyList<T> Add(T item, long bytes)
    {
        lock (_lock)
        {
            // An empty queue accepts an event of any size, because the configured maximum value size may exceed MaxBytes.
            var isFull =
                _waiting.TryPeek(out var oldest)
                && (Bytes + bytes > MaxBytes || Stopwatch.GetElapsedTime(oldest.Added) > MaxDelay);
            _waiting.Enqueue((item, bytes + OverheadBytes, Stopwatch.GetTimestamp()));
            Bytes += bytes + OverheadBytes;
            if (isFull)
                return Clear();
            if (_isScheduled)
                return [];
            _isScheduled = true;
        }
        _ = RunAsync();
        return [];
    }

    /// <summary>Removes and returns the waiting events. An event whose processing has begun is not affected.</summary>
    public IReadOnlyList<T> Clear()
    {
        lock (_lock)
        {
            T[] removed = [.. _waiting.Select(w => w.Item)];
            _waiting.Clear();
            _waiting.TrimExcess();
            Bytes = 0;
            return removed;
        }
    }

    // Processes events in time slices until the queue is empty. Each slice's duration is charged when the next is requested.
    private async Task RunAsync()
    {
        for (var cost = TimeSpan.Zero; await work.TakeTurn(_flow, cost); )
        {
            var started = Stopwatch.GetTimestamp();
            cost = Stopwatch.GetElapsedTime(started);
            while (cost < TurnLength)
            {
                if (!Step())
                    return;
                cost = Stopwatch.GetElapsedTime(started);
            }
        }
    }

    private bool Step()
    {
        if (_current?.MoveNext() == true)
            return true;
        _current = null;
        lock (_lock)
        {
            if (!_waiting.TryDequeue(out var next))
            {
                _isScheduled = false;
                return false;
            }
            Bytes -= next.Bytes;
            _current = process(next.Item);
            return true;
        }
    }
}
