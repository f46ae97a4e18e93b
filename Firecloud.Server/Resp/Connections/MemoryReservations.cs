using Firecloud.Protocol.Fairness;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Makes clients wait before they fill large buffers, so that <see cref="RespMemory"/> does not have to evict clients that are
/// merely numerous. A principal may reserve half of the capacity, and its first reservation never waits. The class is
/// thread-safe.
/// </summary>
/// <param name="capacityBytes">The number of bytes that all principals together may reserve.</param>
/// <param name="time">The clock of the server.</param>
internal sealed class MemoryReservations(long capacityBytes, TimeProvider time)
{
    // The time for which a reservation outlives a wait for the client. The memory of a stalled client is then subject to eviction
    // alone, and does not block the other connections of its principal.
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, Share> _shares = [];
    private long _bytes;

    /// <summary>Waits until the bytes are reserved. Returns null if the timeout passes first.</summary>
    /// <exception cref="OperationCanceledException">The token was canceled.</exception>
    public async Task<Reservation?> ReserveAsync(Flow flow, long bytes, TimeSpan timeout, CancellationToken cancellationToken)
    {
        var reservation = new Reservation(this, flow.Principal, Math.Min(bytes, capacityBytes / 2), time);
        lock (_lock)
        {
            if (!_shares.TryGetValue(flow.Principal, out var share))
                _shares.Add(flow.Principal, share = new Share());
            share.Waiting.Enqueue(flow, reservation, reservation.Bytes);
            Grant(flow.Principal, share);
        }
        try
        {
            await reservation.Granted.Task.WaitAsync(timeout, time, cancellationToken);
            return reservation;
        }
        catch (Exception e) when (e is TimeoutException or OperationCanceledException)
        {
            reservation.Dispose();
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }

    private void Release(Reservation reservation)
    {
        lock (_lock)
        {
            if (reservation.IsReleased)
                return;
            reservation.IsReleased = true;
            if (!reservation.Granted.Task.IsCompleted)
                return;
            _bytes -= reservation.Bytes;
            _shares[reservation.Principal].Bytes -= reservation.Bytes;
            foreach (var (principal, share) in _shares)
                Grant(principal, share);
        }
    }

    // The last grant may exceed a limit, so that a large reservation is not starved by small ones.
    private void Grant(string principal, Share share)
    {
        while (
            (share.Bytes == 0 || (share.Bytes < capacityBytes / 2 && _bytes < capacityBytes))
            && share.Waiting.TryDequeue(out var next)
        )
        {
            if (next.IsReleased)
                continue;
            share.Bytes += next.Bytes;
            _bytes += next.Bytes;
            next.Granted.SetResult();
        }
        if (share.Bytes == 0)
            _shares.Remove(principal);
    }

    private sealed class Share
    {
        public FairQueue<Reservation> Waiting { get; } = new();

        public long Bytes { get; set; }
    }

    /// <summary>Reserved bytes, which disposing the reservation releases.</summary>
    internal sealed class Reservation(MemoryReservations owner, string principal, long bytes, TimeProvider time) : IDisposable
    {
        private ITimer? _stallTimer;

        internal string Principal => principal;

        internal long Bytes => bytes;

        internal TaskCompletionSource Granted { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        internal bool IsReleased { get; set; }

        /// <summary>Releases the bytes after a second, unless <see cref="EndWaitForClient"/> is called first.</summary>
        public void BeginWaitForClient() =>
            _stallTimer ??= time.CreateTimer(_ => owner.Release(this), null, StallTimeout, Timeout.InfiniteTimeSpan);

        public void EndWaitForClient()
        {
            _stallTimer?.Dispose();
            _stallTimer = null;
        }

        public void Dispose()
        {
            EndWaitForClient();
            owner.Release(this);
        }
    }
}
