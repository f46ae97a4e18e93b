// Limits the memory that clients use on a node and the rate of their handshakes.
//
// All clients share one byte limit. Below the limit, every allocation succeeds. Above the limit, a client group that exceeds its
// fair share cannot allocate and loses sessions. A group consists of the links of one client secret at one IP address. A client
// that exhausts the memory therefore affects only itself.
//
// The byte counters are lock-free because any thread can write messages.
using System.Collections.Concurrent;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Budgets;

/// <summary>Tracks the resource usage of one client at one IP address.</summary>
/// <param name="owner">The client, as identified by its secret.</param>
/// <param name="host">The IPv4 address or the IPv6 prefix of the client.</param>
internal sealed class ClientGroup(KeyOwner owner, ulong host)
{
    /// <summary>
    /// The maximum number of handshakes per second for one client group. The rate is limited because each handshake can run a key
    /// agreement on the receive thread.
    /// </summary>
    private const int HandshakesPerSecond = 100;

    private long _bytes;

    // The balance of the token bucket that limits the handshake rate, in millionths of a handshake. Only the receive thread
    // uses this field.
    private long _microTokens;
    private long _refilledAtUs = long.MinValue;

    public KeyOwner Owner => owner;

    public ulong Host => host;

    /// <summary>
    /// The number of links in this group. The receive thread and the threads that remove links update the field atomically.
    /// </summary>
    public int LinkCount;

    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>
    /// Takes one token from the handshake rate limiter, which allows a burst of one second's quota. Returns false if no token is
    /// available.
    /// </summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    public bool TryAcquireHandshake(long nowUs)
    {
        const long Million = 1_000_000;
        var elapsedUs = _refilledAtUs == long.MinValue ? Million : Math.Clamp(nowUs - _refilledAtUs, 0, Million);
        _microTokens = Math.Min(HandshakesPerSecond * Million, _microTokens + (elapsedUs * HandshakesPerSecond));
        _refilledAtUs = nowUs;
        if (_microTokens < Million)
            return false;
        _microTokens -= Million;
        return true;
    }

    /// <summary>Adds to the number of buffer bytes that this client has reserved, and returns the new total.</summary>
    internal long Add(long bytes) => Interlocked.Add(ref _bytes, bytes);
}

/// <summary>Accounts for the memory that a session uses.</summary>
internal interface IByteAccount
{
    /// <summary>Reserves bytes from the memory budget.</summary>
    /// <returns>False if the budget is exhausted, in which case nothing is reserved.</returns>
    bool TryReserve(long bytes);

    void Release(long bytes);

    /// <summary>Returns false if the peer may not send a message of the given length.</summary>
    bool TryAdmitMessage(int length);
}

/// <summary>Enforces the memory limit that all clients share.</summary>
/// <param name="limitBytes">The shared limit in bytes.</param>
internal sealed class PeerMemoryLimit(long limitBytes)
{
    /// <summary>The fixed number of bytes charged per session for its keys, windows and tables.</summary>
    public const long SessionBytes = 64 * 1024;

    /// <summary>The fixed number of bytes charged per association, mainly for its Akka.Remote actors.</summary>
    public const long AssociationBytes = 64 * 1024;

    private readonly ConcurrentDictionary<(KeyOwner Owner, ulong Host), ClientGroup> _groups = new();
    private readonly ConcurrentDictionary<KeyOwner, int> _groupCounts = new();
    private readonly Lock _groupsGate = new(); // Protects the changes to both dictionaries.
    private long _bytes;

    /// <summary>Gets the function that returns the maximum message size for the name of a client, in bytes.</summary>
    public Func<string, long> GetMaxMessageBytes { get; init; } = _ => long.MaxValue;

    /// <summary>Gets the total number of bytes that clients have reserved.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Gets or creates the object that tracks the resource usage of one client at one IP address.</summary>
    public ClientGroup GetOrAddGroup(KeyOwner owner, ulong host)
    {
        lock (_groupsGate)
        {
            if (_groups.TryAdd((owner, host), new ClientGroup(owner, host)))
                _groupCounts[owner] = _groupCounts.GetValueOrDefault(owner) + 1;
            return _groups[(owner, host)];
        }
    }

    /// <summary>
    /// Returns true if the budget currently allows a client to reserve the given number of bytes, without reserving them.
    /// </summary>
    public bool CanReserve(ClientGroup group, long bytes) =>
        Bytes + bytes <= limitBytes || group.Bytes + bytes <= GetFairShareBytes(group);

    /// <summary>Reserves bytes for a client group.</summary>
    /// <returns>
    /// False if both the shared limit and the group's fair share would be exceeded, in which case nothing is reserved.
    /// </returns>
    public bool TryReserve(ClientGroup group, long bytes)
    {
        var totalBytes = Interlocked.Add(ref _bytes, bytes);
        var groupBytes = group.Add(bytes);
        if (totalBytes <= limitBytes || groupBytes <= GetFairShareBytes(group))
            return true;
        Release(group, bytes);
        return false;
    }

    public void Release(ClientGroup group, long bytes)
    {
        group.Add(-bytes);
        Interlocked.Add(ref _bytes, -bytes);
    }

    /// <summary>
    /// Finds the client with the most connections (links), and returns its largest group. A group consists of the connections
    /// that one client has from one IP address.
    /// </summary>
    /// <returns>The group, or null if no client has a link.</returns>
    public ClientGroup? FindLargestGroup()
    {
        var clients = _groups.Values.Where(g => g.LinkCount > 0).GroupBy(g => g.Owner).MaxBy(c => c.Sum(g => g.LinkCount));
        return clients?.MaxBy(g => g.LinkCount);
    }

    /// <summary>
    /// Removes the client groups that have no links and no reserved bytes. Idle groups would waste memory and reduce each active
    /// group's share of the memory limit.
    /// </summary>
    public void RemoveEmptyGroups()
    {
        lock (_groupsGate)
        {
            foreach (var (key, group) in _groups)
            {
                if (Volatile.Read(ref group.LinkCount) != 0 || group.Bytes != 0)
                    continue;
                _groups.TryRemove(key, out _);
                _groupCounts[key.Owner]--;
                _groupCounts.TryRemove(new KeyValuePair<KeyOwner, int>(key.Owner, 0));
            }
        }
    }

    // A group gets an equal share of the limit, or of its client's share if that is more. A client with many addresses therefore
    // cannot reduce the share of another client.
    private long GetFairShareBytes(ClientGroup group)
    {
        var shares = Math.Min(_groups.Count, _groupCounts.Count * _groupCounts.GetValueOrDefault(group.Owner, 1));
        return limitBytes / Math.Max(1, shares);
    }
}

/// <summary>Tracks the bytes reserved by one client session. Closing the account releases all remaining bytes.</summary>
/// <param name="budgets">The shared budget from which the bytes are reserved.</param>
/// <param name="group">The client group that is charged.</param>
internal sealed class SessionAccount(PeerMemoryLimit budgets, ClientGroup group) : IByteAccount
{
    private readonly Lock _gate = new(); // Contended only if a thread writes while the session is closing.
    private long _reservedBytes;
    private bool _closed;
    private bool _hasRefused;

    public long ReservedBytes => Interlocked.Read(ref _reservedBytes);

    /// <summary>Gets whether the session exceeds the memory budget, in which case it must be closed.</summary>
    /// <remarks>An idle session can also exceed the budget, because the shares shrink when groups are added.</remarks>
    public bool IsExceeded => _hasRefused || !budgets.CanReserve(group, 0);

    /// <summary>Gets the length of a refused message and the limit, or null if no message was too large.</summary>
    public (int Length, long Limit)? OversizedMessage { get; private set; }

    public bool TryAdmitMessage(int length)
    {
        var limit = budgets.GetMaxMessageBytes(group.Owner.Name);
        if (length <= limit)
            return true;
        OversizedMessage = (length, limit);
        _hasRefused = true;
        return false;
    }

    public bool TryReserve(long bytes)
    {
        lock (_gate)
        {
            if (_closed)
                return false;
            if (!budgets.TryReserve(group, bytes))
            {
                _hasRefused = true;
                return false;
            }
            _reservedBytes += bytes;
            return true;
        }
    }

    public void Release(long bytes)
    {
        lock (_gate)
        {
            if (_closed)
                return;
            _reservedBytes -= bytes;
            budgets.Release(group, bytes);
        }
    }

    /// <summary>Releases all reserved bytes and rejects further reservations.</summary>
    public void Close()
    {
        lock (_gate)
        {
            if (_closed)
                return;
            _closed = true;
            budgets.Release(group, _reservedBytes);
        }
    }
}
