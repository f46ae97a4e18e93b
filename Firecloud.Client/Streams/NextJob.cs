namespace Firecloud.Client.Streams;

/// <summary>
/// Holds the job that a worker's acknowledgment has taken in the same commit, until the worker asks for it. A worker that does
/// not ask in time gives the job back, and takes none in advance afterwards. This class is thread-safe.
/// </summary>
/// <param name="giveBackAsync">Undoes a delivery. It must not throw.</param>
internal sealed class NextJob(Func<Delivery, Task> giveBackAsync)
{
    private static readonly TimeSpan MaxHoldTime = TimeSpan.FromMilliseconds(50);

    private readonly Lock _lock = new();
    private Delivery? _current;
    private Task<Delivery?>? _next;
    private bool _isSlow;

    /// <summary>Records the job that the worker is about to receive.</summary>
    public void OnDelivered(Delivery delivery)
    {
        lock (_lock)
            _current = delivery;
    }

    /// <summary>Returns true if the acknowledgment of a job should take the next one, and then complete the given task.</summary>
    public bool TryReserve(Delivery acknowledged, Task<Delivery?> next)
    {
        lock (_lock)
        {
            if (_isSlow || !ReferenceEquals(acknowledged, _current))
                return false;
            _current = null;
            _next = next;
        }
        _ = HoldAsync(next);
        return true;
    }

    /// <summary>Returns the job that was taken in advance, or null.</summary>
    public Task<Delivery?> ClaimAsync()
    {
        lock (_lock)
        {
            var next = _next ?? Task.FromResult<Delivery?>(null);
            _current = null;
            _next = null;
            return next;
        }
    }

    private async Task HoldAsync(Task<Delivery?> next)
    {
        if (await next.ConfigureAwait(false) is not { } delivery)
            return;
        await Task.Delay(MaxHoldTime).ConfigureAwait(false);
        lock (_lock)
        {
            if (_next != next)
                return;
            _next = null;
            _isSlow = true;
        }
        await giveBackAsync(delivery).ConfigureAwait(false);
    }
}
