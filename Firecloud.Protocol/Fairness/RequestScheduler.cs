// Every request is charged for the bytes that it will move before it starts (see overload in docs/concepts/architecture.md). A
// request that does not fit waits in a fair queue. A waiting request has certainly not been applied, so it can be refused
// honestly, and the queues of the owners, the replicas and the network stay so short that a started request does not time out.
using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Fairness;

/// <summary>A request whose start a <see cref="RequestScheduler{T}"/> controls.</summary>
internal interface IScheduledRequest
{
    Flow Flow { get; }

    Key Key { get; }

    Operation Operation { get; }

    /// <summary>Gets or sets what the request has been charged. Only the scheduler accesses this property.</summary>
    Charge Charge { get; set; }
}

/// <summary>The capacity that a started request holds. The default value holds none.</summary>
/// <param name="Bytes">The estimated number of bytes that the request moves.</param>
/// <param name="IsFromReserve">True if the bytes count towards the principal's reserve instead of the shared window.</param>
internal readonly record struct Charge(int Bytes, bool IsFromReserve);

/// <summary>Limits the bytes of the requests in flight, and shares that capacity fairly among principals.</summary>
/// <typeparam name="T">The type of the requests.</typeparam>
/// <param name="windowBytes">The number of bytes in flight at which further requests must wait.</param>
/// <param name="reserveBytes">
/// The number of bytes that each principal may have in flight in addition to the window, so that its small requests never wait
/// for the large or numerous requests of others.
/// </param>
/// <param name="largeValues">The sizes of the stored values, or null if this process stores none.</param>
internal sealed class RequestScheduler<T>(long windowBytes, long reserveBytes, LargeValueSizes? largeValues)
    where T : class, IScheduledRequest
{
    private readonly FairQueue<T> _waiting = new();
    private readonly Dictionary<Key, int> _waitingByKey = [];
    private readonly Dictionary<string, long> _reservedBytes = [];
    private long _windowUsedBytes;

    public int WaitingCount => _waiting.Count;

    /// <summary>Gets a value indicating whether no request is in flight or waiting.</summary>
    public bool IsIdle => _windowUsedBytes == 0 && _reservedBytes.Count == 0 && _waiting.Count == 0;

    /// <summary>
    /// Returns true if a principal has less than an eighth of the waiting cost. A full queue still accepts the requests of such a
    /// principal, because others have filled it.
    /// </summary>
    public bool HasSmallShare(string principal) => _waiting.GetCost(principal) * 8 < _waiting.Cost;

    /// <summary>Charges a new request if it may start immediately.</summary>
    /// <returns>False if the request must be passed to <see cref="Enqueue"/> or refused.</returns>
    public bool TryStart(T request)
    {
        var bytes = EstimateBytes(request);
        if (_waiting.Count == 0 && _windowUsedBytes < windowBytes)
        {
            ChargeWindow(request, bytes);
            return true;
        }
        // A request must not overtake an earlier one for the same key, which may be an earlier attempt of the same request.
        var reservedBytes = _reservedBytes.GetValueOrDefault(request.Flow.Principal) + bytes;
        if (reservedBytes > reserveBytes || _waitingByKey.ContainsKey(request.Key))
            return false;
        _reservedBytes[request.Flow.Principal] = reservedBytes;
        request.Charge = new Charge(bytes, IsFromReserve: true);
        return true;
    }

    /// <summary>Adds a request to the queue, from which <see cref="TryStartNext"/> takes it.</summary>
    public void Enqueue(T request)
    {
        _waiting.Enqueue(request.Flow, request, EstimateBytes(request));
        CollectionsMarshal.GetValueRefOrAddDefault(_waitingByKey, request.Key, out _)++;
    }

    /// <summary>Takes and charges the next waiting request if the window has room.</summary>
    public bool TryStartNext([NotNullWhen(true)] out T? request)
    {
        request = null;
        if (_windowUsedBytes >= windowBytes || !_waiting.TryDequeue(out request))
            return false;
        OnDequeued(request);
        ChargeWindow(request, EstimateBytes(request)); // The stored value may have grown while the request waited.
        return true;
    }

    /// <summary>Removes and returns the waiting requests that match.</summary>
    public IReadOnlyList<T> RemoveWaiting(Predicate<T> match)
    {
        if (_waiting.Count == 0)
            return [];
        var removed = _waiting.RemoveAll(match);
        removed.ForEach(OnDequeued);
        return removed;
    }

    /// <summary>Releases the capacity that a request holds, if it holds any.</summary>
    public void Release(T request)
    {
        var (bytes, isFromReserve) = request.Charge;
        request.Charge = default;
        if (!isFromReserve)
            _windowUsedBytes -= bytes;
        else if ((_reservedBytes[request.Flow.Principal] -= bytes) == 0)
            _reservedBytes.Remove(request.Flow.Principal);
    }

    private void ChargeWindow(T request, int bytes)
    {
        _windowUsedBytes += bytes;
        request.Charge = new Charge(bytes, IsFromReserve: false);
    }

    private void OnDequeued(T request)
    {
        if (--_waitingByKey[request.Key] == 0)
            _waitingByKey.Remove(request.Key);
    }

    // A request moves its own bytes. Unless it is a blind write, it also reads or rewrites the whole value, which an offset can
    // extend. An offset beyond the window is capped, because such a request is rejected or fills the window either way.
    private int EstimateBytes(T request)
    {
        var operation = request.Operation;
        var storedBytes = operation.IsBlind ? 0 : largeValues?.Get(request.Key) ?? 0;
        var paddedBytes = operation.Update switch
        {
            { Change: UpdateChange.SetRange } update => update.Offset,
            { Change: UpdateChange.SetBit } update => update.Offset / 8,
            _ => 0,
        };
        var valueBytes = Math.Max(storedBytes, Math.Min(paddedBytes, Math.Min(windowBytes, int.MaxValue)));
        return (int)Math.Min(operation.SizeInBytes + request.Key.Length + valueBytes, int.MaxValue);
    }
}
