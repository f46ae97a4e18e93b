// Before a request starts, it is charged for the bytes that it will transfer (see overload in docs/concepts/architecture.md). If
// too many bytes are in flight, the request waits in a fair queue. A waiting request has not been applied, so it can safely be
// refused. Waiting here also keeps the queues of owners, replicas and the network short, so that started requests do not time
// out.
using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Fairness;

/// <summary>A request that a <see cref="RequestScheduler{T}"/> can start or queue.</summary>
internal interface IScheduledRequest
{
    Flow Flow { get; }

    Key Key { get; }

    Operation Operation { get; }

    /// <summary>Gets or sets what the request has been charged. Only the scheduler accesses this property.</summary>
    Charge Charge { get; set; }
}

/// <summary>The capacity that a started request holds. The default value holds none.</summary>
/// <param name="Bytes">The estimated number of bytes that the request moves, or the minimum charge if that is more.</param>
/// <param name="IsFromReserve">True if the bytes count towards the principal's reserve instead of the shared window.</param>
/// <param name="Size">The result of <see cref="PendingValueSizes.Add"/>, which a waiting request also has.</param>
/// <param name="Transfer">The result of <see cref="TransferWindow.Start"/>.</param>
internal readonly record struct Charge(int Bytes, bool IsFromReserve, PendingSize Size, StartedTransfer Transfer = default);

/// <summary>Limits the bytes of the requests in flight, and shares that capacity fairly among principals.</summary>
/// <typeparam name="T">The type of the requests.</typeparam>
/// <param name="windowBytes">The number of bytes in flight at which further requests must wait.</param>
/// <param name="reserveBytes">
/// The number of bytes that each principal may have in flight in addition to the window, so that its small requests never wait
/// for the large or numerous requests of others.
/// </param>
/// <param name="largeValues">The sizes of the stored values, or null if this process stores none.</param>
/// <param name="pacer">The pacer for large requests, or null if they are not paced.</param>
/// <param name="transfers">The smaller window that follows the throughput, or null if only the fixed window applies.</param>
internal sealed class RequestScheduler<T>(
    long windowBytes,
    long reserveBytes,
    LargeValueSizes? largeValues,
    LargeRequestPacer? pacer = null,
    TransferWindow? transfers = null
)
    where T : class, IScheduledRequest
{
    private readonly TransferWindow _transfers = transfers ?? new(minBytes: long.MaxValue, targetMs: 0);
    private readonly FairQueue<(T Request, int Bytes)> _waiting = new();
    private readonly PendingValueSizes _pendingSizes = new();
    private readonly Dictionary<Key, int> _waitingByKey = [];
    private readonly Dictionary<string, long> _reservedBytes = [];

    // A small request takes about as much processor time as moving 2 KiB. With a lower charge, so many small requests would be in
    // flight that their attempts would time out. If the limit on bytes in flight is small, the minimum charge is reduced so that
    // many requests still fit.
    private readonly long _minChargeBytes = Math.Min(2048, windowBytes / 1024);
    private long _windowUsedBytes;
    private long _totalReservedBytes;

    /// <inheritdoc cref="TransferWindow.NowMs"/>
    public long NowMs
    {
        get => _transfers.NowMs;
        set => _transfers.NowMs = value;
    }

    public int WaitingCount => _waiting.Count;

    /// <summary>Gets a value indicating whether no request is in flight or waiting.</summary>
    public bool IsIdle => _windowUsedBytes == 0 && _reservedBytes.Count == 0 && _waiting.Count == 0 && _pendingSizes.IsEmpty;

    /// <summary>
    /// Gets a value indicating whether requests are waiting. Requests that only the transfer window holds back do not count,
    /// because the failure of a member fills that small window before the failure is detected.
    /// </summary>
    public bool HasBacklog => _waiting.Count > 0 && (!_transfers.IsFull || _windowUsedBytes + _waiting.Cost > windowBytes);

    /// <summary>Gets a value indicating whether the throughput keeps the bytes in flight below the fixed window.</summary>
    public bool IsThroughputLimited => _transfers.IsFull && _transfers.Bytes < windowBytes;

    private bool IsFull => _windowUsedBytes >= windowBytes || _transfers.IsFull;

    /// <summary>
    /// Returns true if a principal accounts for less than an eighth of the queued requests' total cost. A full queue still
    /// accepts the requests of such a principal, because others have filled it.
    /// </summary>
    public bool HasSmallShare(string principal) => _waiting.GetCost(principal) * 8 < _waiting.Cost;

    /// <inheritdoc cref="TransferWindow.EstimateMs"/>
    public long EstimateMs(T request) =>
        _transfers.EstimateMs(request.Operation.SizeInBytes, isStarted: request.Charge.Transfer.Bytes > 0);

    /// <summary>Charges a new request if it may start immediately.</summary>
    /// <param name="request">The request.</param>
    /// <param name="cannotWait">
    /// True if the request is refused unless it starts now. Such a request may exceed its principal's reserve, provided that some
    /// of the reserve is left and all principals together use less than twice the window size from their reserves. A request that
    /// is larger than the reserve could otherwise never start.
    /// </param>
    /// <returns>False if the request must be passed to <see cref="Enqueue"/> or refused.</returns>
    public bool TryStart(T request, bool cannotWait = false)
    {
        var transferBytes = EstimateBytes(request);
        var bytes = GetCharge(transferBytes);
        if (_waiting.Count == 0 && HasCapacityFor(request, bytes))
        {
            ChargeWindow(request, transferBytes, Track(request));
            return true;
        }
        var reservedBytes = _reservedBytes.GetValueOrDefault(request.Flow.Principal);
        var mayOverdraw = cannotWait && reservedBytes < reserveBytes && _totalReservedBytes / 2 < windowBytes;
        // On a slow link, only small requests may use the reserve, because it could exceed the window.
        var isTooSlow = _transfers.IsFull && bytes > Math.Max(_minChargeBytes, _transfers.Bytes / 32);
        var fitsReserve = reservedBytes + bytes <= reserveBytes && !isTooSlow;
        // A request must not overtake an earlier one for the same key, which may be an earlier attempt of the same request.
        if ((!fitsReserve && !mayOverdraw) || _waitingByKey.ContainsKey(request.Key))
            return false;
        _reservedBytes[request.Flow.Principal] = reservedBytes + bytes;
        _totalReservedBytes += bytes;
        pacer?.OnStarted(request.Flow, bytes);
        request.Charge = new Charge(bytes, IsFromReserve: true, Track(request), _transfers.Start(transferBytes));
        return true;
    }

    /// <summary>Adds a request to the queue, from which <see cref="TryStartNext"/> takes it.</summary>
    /// <param name="request">The request.</param>
    /// <param name="isUrgent">True if the request overtakes the other requests of its principal.</param>
    public void Enqueue(T request, bool isUrgent = false)
    {
        var bytes = EstimateBytes(request);
        if (isUrgent)
            _waiting.EnqueueFirst(request.Flow.Principal, (request, bytes), GetCharge(bytes));
        else
            _waiting.Enqueue(request.Flow, (request, bytes), GetCharge(bytes));
        request.Charge = new Charge(0, IsFromReserve: false, Track(request));
        CollectionsMarshal.GetValueRefOrAddDefault(_waitingByKey, request.Key, out _)++;
    }

    /// <summary>Dequeues and charges the next waiting request if the limit on bytes in flight allows it to start.</summary>
    public bool TryStartNext([NotNullWhen(true)] out T? request)
    {
        request = null;
        if (_waiting.Count == 0 || IsFull)
            return false;
        // The value may have grown while the request waited. The first estimate remains the minimum, because the local store may
        // not have received a write that has completed since then.
        var (next, firstBytes) = _waiting.Peek();
        var bytes = Math.Max(firstBytes, EstimateBytes(next));
        if (!HasCapacityFor(next, bytes))
            return false;
        _waiting.TryDequeue(out _);
        request = next;
        OnDequeued(request);
        ChargeWindow(request, bytes, request.Charge.Size);
        return true;
    }

    /// <summary>Removes and returns the waiting requests that match.</summary>
    public IReadOnlyList<T> RemoveWaiting(Predicate<T> match)
    {
        if (_waiting.Count == 0)
            return [];
        var removed = _waiting.RemoveAll(item => match(item.Request)).ConvertAll(item => item.Request);
        foreach (var request in removed)
        {
            OnDequeued(request);
            Untrack(request);
        }
        return removed;
    }

    /// <summary>Releases the capacity that a request holds, if it holds any.</summary>
    /// <param name="request">The request.</param>
    /// <param name="isDone">True if the request has completed.</param>
    public void Release(T request, bool isDone = false)
    {
        var (bytes, isFromReserve, _, transfer) = request.Charge;
        if (bytes == 0)
            return;
        _transfers.End(transfer, isDone);
        pacer?.OnEnded(request);
        Untrack(request);
        if (!isFromReserve)
        {
            _windowUsedBytes -= bytes;
            return;
        }
        _totalReservedBytes -= bytes;
        var remainingBytes = _reservedBytes[request.Flow.Principal] - bytes;
        if (remainingBytes == 0)
            _reservedBytes.Remove(request.Flow.Principal);
        else
            _reservedBytes[request.Flow.Principal] = remainingBytes;
    }

    /// <summary>Stops counting a started request toward the transfer window, because no link is delaying it.</summary>
    public void EndTransfer(T request)
    {
        var transfer = request.Charge.Transfer;
        _transfers.End(transfer, isDone: false);
        request.Charge = request.Charge with { Transfer = transfer with { Bytes = 0 } };
    }

    private bool HasCapacityFor(T request, int bytes) => !IsFull && pacer?.MayStart(request.Flow, bytes) != false;

    private int GetCharge(int transferBytes) => (int)Math.Max(transferBytes, _minChargeBytes);

    private PendingSize Track(T request) => _pendingSizes.Add(request.Key, request.Operation);

    private void Untrack(T request)
    {
        _pendingSizes.Remove(request.Key, request.Charge.Size);
        request.Charge = default;
    }

    private void ChargeWindow(T request, int transferBytes, PendingSize size)
    {
        var bytes = GetCharge(transferBytes);
        _windowUsedBytes += bytes;
        pacer?.OnStarted(request.Flow, bytes);
        request.Charge = new Charge(bytes, IsFromReserve: false, size, _transfers.Start(transferBytes));
    }

    private void OnDequeued(T request)
    {
        if (--_waitingByKey[request.Key] == 0)
            _waitingByKey.Remove(request.Key);
    }

    // The estimate is the request's size plus, except for a blind write, the size of the value that it reads or rewrites. The
    // value may grow through a write offset or other outstanding requests. That predicted size is capped at windowBytes, because
    // such a request already uses all capacity.
    private int EstimateBytes(T request)
    {
        var operation = request.Operation;
        var bytes = operation.SizeInBytes + request.Key.Length;
        if (operation is AtomicReadOperation { Keys: var keys })
        {
            bytes += largeValues is null ? 0 : Math.Min(keys.Sum(key => (long)largeValues.Get(key)), AtomicRead.MaxBytes);
        }
        else if (!operation.IsBlind)
        {
            var storedBytes = largeValues?.Get(request.Key) ?? 0;
            var extendedBytes = Math.Max(
                _pendingSizes.Predict(request.Key, storedBytes),
                PendingValueSizes.GetPaddedBytes(operation)
            );
            bytes += Math.Max(storedBytes, Math.Min(extendedBytes, windowBytes));
        }
        return (int)Math.Min(bytes, int.MaxValue);
    }
}
