// A slow client decides how long its request holds memory, so a fair order of waiting requests would not be enough. Instead, a
// principal may hold only as many bytes as remain free (Choudhury and Hahne, 1998), which always leaves memory for the others.
using Firecloud.Client;

namespace Firecloud.Server.Web;

/// <summary>Shares the memory for HTTP request bodies and responses among principals. This class is thread-safe.</summary>
/// <param name="limit">
/// The memory limit, in bytes. One request of each principal may exceed the limit, so that no principal waits for others.
/// </param>
/// <param name="timeout">The maximum time that a request waits for memory.</param>
/// <param name="time">The clock that measures the timeout.</param>
internal sealed class HttpMemory(long limit, TimeSpan timeout, TimeProvider time)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<string, long> _heldBytes = [];
    private readonly List<Waiter> _waiting = []; // Each connection has at most one entry.
    private long _usedBytes;

    public long UsedBytes => Volatile.Read(ref _usedBytes);

    /// <summary>Waits until the bytes fit into the share of a principal. The caller must release them later.</summary>
    /// <exception cref="FirecloudRefusedException">The principal's share remained full until the timeout.</exception>
    public async Task AcquireAsync(string principal, long bytes, CancellationToken cancellationToken)
    {
        Waiter waiter;
        lock (_lock)
        {
            if (TryTake(principal, bytes))
                return;
            _waiting.Add(waiter = new Waiter(principal, bytes));
        }
        await waiter
            .Completion.Task.WaitAsync(timeout, time, cancellationToken)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (_lock)
        {
            if (!_waiting.Remove(waiter))
                return;
            cancellationToken.ThrowIfCancellationRequested();
            throw new FirecloudRefusedException(
                RefusalReason.Busy,
                $"The request needs {bytes} bytes, but the other requests of user {principal} hold "
                    + $"{_heldBytes.GetValueOrDefault(principal)} bytes, which exhausts that user's share of {limit} bytes "
                    + "(firecloud.http.memory). Nothing was written. Send fewer requests at a time, or transfer them faster."
            );
        }
    }

    /// <summary>Acquires bytes if they fit into the share of a principal now. The caller must release them later.</summary>
    public bool TryAcquire(string principal, long bytes)
    {
        lock (_lock)
            return TryTake(principal, bytes);
    }

    /// <summary>Releases bytes that a principal has acquired, and resumes the waiting requests that now fit.</summary>
    public void Release(string principal, long bytes)
    {
        if (bytes == 0)
            return;
        lock (_lock)
        {
            _usedBytes -= bytes;
            if ((_heldBytes[principal] -= bytes) == 0)
                _heldBytes.Remove(principal);
            _waiting.RemoveAll(waiter => TryTake(waiter.Principal, waiter.Bytes) && waiter.Completion.TrySetResult());
        }
    }

    private bool TryTake(string principal, long bytes)
    {
        if (bytes == 0)
            return true;
        var heldBytes = _heldBytes.GetValueOrDefault(principal);
        if (heldBytes > 0 && heldBytes + bytes > limit - _usedBytes - bytes)
            return false;
        _heldBytes[principal] = heldBytes + bytes;
        _usedBytes += bytes;
        return true;
    }

    private sealed record Waiter(string Principal, long Bytes)
    {
        public TaskCompletionSource Completion { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
