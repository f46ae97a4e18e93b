// Authenticated and unauthenticated connections use separate pools of slots, so that a flood of unauthenticated connections
// cannot displace authenticated clients. A connection occupies an unauthenticated slot from the moment that it is accepted,
// including during the TLS handshake.
//
// When the unauthenticated slots are full, a new connection evicts another, so that idle connections cannot lock clients out. The
// oldest connections are exempt, because a reconnect storm would otherwise evict every connection before it has logged in.
//
// Users share the authenticated slots fairly. When all are in use, a login takes a slot from the user who holds the most, unless
// that is the user who logs in. An idle connection is preferred. If there is none, a busy one is closed, because a user could
// otherwise protect all slots by keeping them busy.
using System.Net;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Server.Limits;

/// <summary>The slot that one connection occupies in the connection limiter.</summary>
/// <param name="context">The connection that occupies the slot.</param>
/// <param name="address">The client address, as normalized by <see cref="ConnectionLimiter.NormalizeAddress"/>.</param>
internal sealed class ConnectionSlot(ConnectionContext context, IPAddress address)
{
    public ConnectionContext Context => context;

    public IPAddress Address => address;

    /// <summary>The monotonic time at which the login timeout started, in milliseconds.</summary>
    public long LoginStartMs { get; set; }

    /// <summary>True if the connection has not authenticated.</summary>
    public bool IsUnauthenticated { get; set; }

    /// <summary>The user who holds the slot, or null if the connection is unauthenticated, evicted or closed.</summary>
    public string? User { get; set; }

    /// <summary>Reports how the connection is used. Among a user's connections, the lowest value is evicted first.</summary>
    public Func<(bool IsBusy, bool IsListening, long LastActivityMs)> GetActivity { get; set; } = () => default;

    /// <summary>Closes the authenticated connection, and logs the given reason.</summary>
    public Action<string> Abort { get; set; } = _ => { };

    /// <summary>True while the client waits for the node to continue its TLS handshake or to check its password.</summary>
    public bool IsWaitingForNode { get; set; }

    /// <summary>Runs a password check, during which the login timeout does not apply, because the delay is the node's.</summary>
    public async Task<T> SuspendLoginTimeoutAsync<T>(Func<Task<T>> check)
    {
        IsWaitingForNode = true;
        try
        {
            return await check();
        }
        finally
        {
            IsWaitingForNode = false;
        }
    }
}

/// <summary>The maximum number of connections of each kind.</summary>
/// <param name="Clients">The limit for authenticated clients.</param>
/// <param name="Unauthenticated">The limit for unauthenticated connections.</param>
/// <param name="Total">The combined limit for authenticated and unauthenticated connections. It leaves slots for logins.</param>
/// <param name="Closing">The allowance for connections that were aborted but have not finished closing.</param>
internal readonly record struct ConnectionQuota(int Clients, int Unauthenticated, int Total, int Closing)
{
    /// <summary>
    /// The maximum number of concurrent HTTP connections. The limit is low, because the HTTP server is intended for operators and
    /// monitoring rather than for applications.
    /// </summary>
    public const int MaxHttpConnections = 256;

    /// <summary>The number of unauthenticated connections for which a node reserves memory and file descriptors.</summary>
    public const int ReservedForLogins = 256;

    private const int MinFreeDescriptors = 16;

    // The file descriptors reserved for other uses, such as logs, sockets and backups.
    private const int ReservedDescriptors = 64;

    /// <summary>
    /// Computes the connection limits from the settings. Each connection needs a file descriptor, so the limits are lowered if
    /// too few descriptors remain after those for the storage engine have been reserved.
    /// </summary>
    /// <param name="settings">The settings of the Redis protocol server.</param>
    /// <param name="limit">The maximum number of files that this process can open.</param>
    /// <param name="descriptorsInUse">The number of file descriptors that are already in use or reserved for the store.</param>
    /// <exception cref="ConfigurationException">Too few file descriptors remain to serve clients.</exception>
    public static ConnectionQuota Compute(RespSettings settings, long limit, int descriptorsInUse)
    {
        var free = limit - descriptorsInUse - ReservedDescriptors;
        if (free < MinFreeDescriptors)
        {
            throw new ConfigurationException(
                $"The open-file limit of this process is {limit} and the node reserves {descriptorsInUse + ReservedDescriptors}, which leaves too few for "
                    + $"Redis protocol clients. Raise the limit to at least {descriptorsInUse + ReservedDescriptors + MinFreeDescriptors} (ulimit -n, or LimitNOFILE in systemd)."
            );
        }
        var unauthenticated = settings.MaxUnauthenticatedConnections;
        var closing = (int)Math.Min(32, free / 8);
        var total = (int)Math.Min(settings.MaxClients + unauthenticated, free - closing);
        var forLogins = (int)Math.Min(Math.Min(unauthenticated, ReservedForLogins), free / 4);
        return new ConnectionQuota(Math.Min(settings.MaxClients, total - forLogins), unauthenticated, total, closing);
    }
}

/// <summary>Limits the number of authenticated and unauthenticated connections. This class is thread-safe.</summary>
/// <param name="limits">The maximum number of connections of each kind.</param>
internal sealed class ConnectionLimiter(ConnectionQuota limits)
{
    // The number of connections that an eviction examines. The limit bounds the CPU time that a flood costs per connection.
    private const int MaxEvictionCandidates = 256;

    private readonly Lock _lock = new();
    private readonly List<ConnectionSlot> _unauthenticated = []; // Ordered from oldest to newest.
    private readonly Dictionary<string, HashSet<ConnectionSlot>> _slotsByUser = [];
    private int _clients;

    /// <summary>Gets the number of authenticated connections.</summary>
    public int ClientCount => Volatile.Read(ref _clients);

    /// <summary>
    /// Adds a new connection to the pool of unauthenticated connections. If the pool is full, evicts the oldest
    /// candidate from the address that has the most candidates.
    /// </summary>
    /// <param name="context">The new connection.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    /// <param name="evicted">
    /// Receives the evicted slot, or null if none was evicted. The caller must close the evicted connection.
    /// </param>
    public ConnectionSlot Acquire(ConnectionContext context, long nowMs, out ConnectionSlot? evicted)
    {
        var slot = new ConnectionSlot(context, NormalizeAddress((context.RemoteEndPoint as IPEndPoint)?.Address));
        lock (_lock)
        {
            evicted = AddUnauthenticated(slot, nowMs);
        }
        return slot;
    }

    /// <summary>Moves a connection to an authenticated slot after a successful login.</summary>
    /// <param name="slot">The slot of the connection, which may already belong to a user.</param>
    /// <param name="user">The name of the user who has logged in.</param>
    /// <param name="evicted">
    /// Receives the evicted slot, or null if none was evicted. The caller must close the evicted connection.
    /// </param>
    /// <returns>False if all slots are in use and no other user holds more of them, or if this connection was evicted.</returns>
    public bool TryLogIn(ConnectionSlot slot, string user, out ConnectionSlot? evicted)
    {
        lock (_lock)
        {
            evicted = null;
            if (!slot.IsUnauthenticated && !RemoveClient(slot))
                return false;
            if (_clients == limits.Clients)
            {
                var largest = _slotsByUser.Values.MaxBy(slots => slots.Count)!;
                if (largest.Count <= (_slotsByUser.GetValueOrDefault(user)?.Count ?? 0))
                    return false;
                evicted = largest.MinBy(s => s.GetActivity())!;
                RemoveClient(evicted);
            }
            if (!_slotsByUser.TryGetValue(user, out var own))
            {
                own = [];
                _slotsByUser[user] = own;
            }
            own.Add(slot);
            _clients++;
            slot.IsUnauthenticated = false;
            slot.User = user;
            _unauthenticated.Remove(slot);
            return true;
        }
    }

    /// <summary>Moves a connection back to an unauthenticated slot after a logout.</summary>
    /// <inheritdoc cref="Acquire"/>
    public void LogOut(ConnectionSlot slot, long nowMs, out ConnectionSlot? evicted)
    {
        lock (_lock)
        {
            evicted = RemoveClient(slot) ? AddUnauthenticated(slot, nowMs) : null;
        }
    }

    /// <summary>Releases the slot of a closed connection.</summary>
    public void Release(ConnectionSlot slot)
    {
        lock (_lock)
        {
            if (slot.IsUnauthenticated)
                _unauthenticated.Remove(slot);
            else
                RemoveClient(slot);
        }
    }

    /// <summary>
    /// Returns the connections whose login timeout started before the given monotonic time. If a connection is waiting for the
    /// node, its timeout restarts instead, because the client has not caused the delay.
    /// </summary>
    public IReadOnlyList<ConnectionSlot> CheckLoginTimeouts(long startedBeforeMs, long nowMs)
    {
        lock (_lock)
        {
            foreach (var slot in _unauthenticated.Where(slot => slot.IsWaitingForNode))
                slot.LoginStartMs = nowMs;
            return _unauthenticated.FindAll(slot => slot.LoginStartMs < startedBeforeMs);
        }
    }

    /// <summary>Skips the oldest eighth of the connections, and returns the next oldest ones for eviction.</summary>
    /// <param name="connections">All unauthenticated connections of a server, from oldest to newest.</param>
    public static List<T> GetEvictionCandidates<T>(List<T> connections)
    {
        var exempt = connections.Count / 8;
        return connections.GetRange(exempt, Math.Min(connections.Count - exempt, MaxEvictionCandidates));
    }

    /// <summary>
    /// Normalizes a client address, so that a host cannot evade per-address limits by switching addresses. All loopback addresses
    /// are merged, and IPv6 addresses are reduced to their /64 prefix.
    /// </summary>
    public static IPAddress NormalizeAddress(IPAddress? address)
    {
        if (address is null || IPAddress.IsLoopback(address))
            return IPAddress.Loopback;
        if (address.IsIPv4MappedToIPv6)
            return address.MapToIPv4();
        var bytes = address.GetAddressBytes();
        if (bytes.Length == 16)
            bytes.AsSpan(8).Clear();
        return new IPAddress(bytes);
    }

    // Frees an authenticated slot. Returns false if the connection holds none.
    private bool RemoveClient(ConnectionSlot slot)
    {
        if (slot.User is not { } user)
            return false;
        var slots = _slotsByUser[user];
        slots.Remove(slot);
        if (slots.Count == 0)
            _slotsByUser.Remove(user);
        slot.User = null;
        _clients--;
        return true;
    }

    private ConnectionSlot? AddUnauthenticated(ConnectionSlot slot, long nowMs)
    {
        slot.IsUnauthenticated = true;
        slot.LoginStartMs = nowMs;
        _unauthenticated.Add(slot);
        if (_unauthenticated.Count <= Math.Min(limits.Unauthenticated, limits.Total - _clients))
            return null;
        var evicted = GetEvictionCandidates(_unauthenticated).GroupBy(s => s.Address).MaxBy(g => g.Count())!.First();
        _unauthenticated.Remove(evicted);
        return evicted;
    }
}
