// Limits the memory that clients use on a node and the rate of their handshakes.
//
// All clients share one byte limit. Below the limit, every allocation succeeds. Above the limit, an allocation fails if the
// client group exceeds its fair share, which is the limit divided by the number of groups. A group consists of the links of one
// client secret at one IP address. A client that exhausts the memory therefore affects only itself. The total can reach twice the
// limit, when one group holds the whole limit and every other group holds its share.
//
// The byte counters are lock-free because any thread can write messages.
using System.Collections.Concurrent;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Links;

/// <summary>Tracks the resource usage of one client at one IP address.</summary>
/// <param name="owner">The client, as identified by its secret.</param>
/// <param name="host">The IPv4 address of the client.</param>
internal sealed class ClientGroup(KeyOwner owner, uint host)
{
    /// <summary>
    /// The maximum number of handshakes per second. Each handshake may cost the receive thread a key agreement.
    /// </summary>
    private const int HandshakesPerSecond = 100;

    private long _bytes;
    // The token bucket balance in millionths of a handshake. Only the receive thread uses this field.
    private long _handshakes;
    private long _filledAtUs = long.MinValue;

    public KeyOwner Owner => owner;

    public uint Host => host;

    /// <summary>
    /// The number of links in this group. The receive thread and the threads that remove links update the field atomically.
    /// </summary>
    public int Links;

    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>
    /// Takes one token from the handshake rate limiter, which allows a burst of one second's quota. Returns false if no token is
    /// available.
    /// </summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    public bool MayHandshake(long nowUs)
    {
        const long One = 1_000_000;
        var passedUs = _filledAtUs == long.MinValue ? One : Math.Clamp(nowUs - _filledAtUs, 0, One);
        _handshakes = Math.Min(HandshakesPerSecond * One, _handshakes + (passedUs * HandshakesPerSecond));
        _filledAtUs = nowUs;
        if (_handshakes < One)
            return false;
        _handshakes -= One;
        return true;
    }

    /// <returns>The number of bytes that the group holds after the addition.</returns>
    internal long Add(long bytes) => Interlocked.Add(ref _bytes, bytes);
}

/// <summary>Accounts for the memory that a session uses.</summary>
internal interface IByteAccount
{
    /// <summary>Reserves bytes from the memory budget.</summary>
    /// <returns>False if the budget is exhausted, in which case nothing is reserved.</returns>
    bool TryTake(long bytes);

    void Give(long bytes);
}

/// <summary>Enforces the memory limit that all clients share.</summary>
/// <param name="limitBytes">The shared limit in bytes.</param>
internal sealed class ClientBudgets(long limitBytes)
{
    /// <summary>The fixed number of bytes charged per session for its keys, windows and tables.</summary>
    public const long SessionBytes = 64 * 1024;

    /// <summary>The fixed number of bytes charged per association, mainly for its Akka.Remote actors.</summary>
    public const long AssociationBytes = 64 * 1024;

    private readonly ConcurrentDictionary<(KeyOwner Owner, uint Host), ClientGroup> _groups = new();
    private long _bytes;

    /// <summary>Gets the total number of bytes that clients have reserved.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Returns the group of a client at an IP address, and creates the group if necessary.</summary>
    public ClientGroup GroupOf(KeyOwner owner, uint host) =>
        _groups.GetOrAdd((owner, host), key => new ClientGroup(key.Owner, key.Host));

    /// <summary>Returns true if a group could currently reserve the given number of bytes.</summary>
    public bool HasRoomFor(ClientGroup group, long bytes) => Bytes + bytes <= limitBytes || group.Bytes + bytes <= ShareBytes;

    /// <summary>Reserves bytes for a client group.</summary>
    /// <returns>
    /// False if both the shared limit and the group's fair share would be exceeded, in which case nothing is reserved.
    /// </returns>
    public bool TryTake(ClientGroup group, long bytes)
    {
        var (all, mine) = (Interlocked.Add(ref _bytes, bytes), group.Add(bytes));
        if (all <= limitBytes || mine <= ShareBytes)
            return true;
        Give(group, bytes);
        return false;
    }

    public void Give(ClientGroup group, long bytes)
    {
        group.Add(-bytes);
        Interlocked.Add(ref _bytes, -bytes);
    }

    /// <summary>Finds the client with the most links, and returns that client's group with the most links.</summary>
    /// <returns>The group, or null if no client has a link.</returns>
    public ClientGroup? Greediest()
    {
        var clients = _groups.Values.Where(g => g.Links > 0).GroupBy(g => g.Owner).MaxBy(c => c.Sum(g => g.Links));
        return clients?.MaxBy(g => g.Links);
    }

    /// <summary>
    /// Removes the groups that have no links and no reserved bytes, so that unused addresses neither occupy memory nor reduce the
    /// fair share.
    /// </summary>
    public void Tidy()
    {
        foreach (var (key, group) in _groups)
        {
            if (Volatile.Read(ref group.Links) == 0 && group.Bytes == 0)
                _groups.TryRemove(key, out _);
        }
    }

    private long ShareBytes => limitBytes / Math.Max(1, _groups.Count);
}

/// <summary>Tracks the bytes reserved by one client session. Closing the account releases all remaining bytes.</summary>
/// <param name="budgets">The shared budget from which the bytes are reserved.</param>
/// <param name="group">The client group that is charged.</param>
internal sealed class ClientAccount(ClientBudgets budgets, ClientGroup group) : IByteAccount
{
    private readonly Lock _gate = new(); // Only contended when a late writer races with the end of the session.
    private long _takenBytes;
    private bool _closed;

    public long TakenBytes => Interlocked.Read(ref _takenBytes);

    /// <summary>Gets whether a reservation was rejected, in which case the session must be closed.</summary>
    public bool IsExceeded { get; private set; }

    public bool TryTake(long bytes)
    {
        lock (_gate)
        {
            if (_closed)
                return false;
            if (!budgets.TryTake(group, bytes))
            {
                IsExceeded = true;
                return false;
            }
            _takenBytes += bytes;
            return true;
        }
    }

    public void Give(long bytes)
    {
        lock (_gate)
        {
            if (_closed)
                return;
            _takenBytes -= bytes;
            budgets.Give(group, bytes);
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
            budgets.Give(group, _takenBytes);
        }
    }
}
