// Authenticated and unauthenticated connections use separate pools of slots, so that a flood of unauthenticated connections
// cannot displace authenticated clients. A connection occupies an unauthenticated slot from the moment that it is accepted,
// including during the TLS handshake.
using System.Net;
using Firecloud.Actors.Settings;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Host.Resp;

/// <summary>The slot that one connection occupies in the connection limiter.</summary>
/// <param name="context">The connection that occupies the slot.</param>
/// <param name="from">The client address, as normalized by <see cref="RespPlaces.GroupOf"/>.</param>
internal sealed class RespPlace(ConnectionContext context, IPAddress from)
{
    public ConnectionContext Context => context;

    public IPAddress From => from;

    /// <summary>The monotonic time in milliseconds at which the connection was accepted or last logged out.</summary>
    public long SinceMs { get; set; }

    /// <summary>True if the connection has not authenticated.</summary>
    public bool IsStranger { get; set; }
}

/// <summary>The maximum number of connections of each kind.</summary>
/// <param name="Clients">The limit for authenticated clients.</param>
/// <param name="Strangers">The limit for unauthenticated connections.</param>
/// <param name="Leaving">The allowance for connections that were aborted but have not finished closing.</param>
internal readonly record struct PlaceCounts(int Clients, int Strangers, int Leaving)
{
    private const int LeastFree = 16;
    // The file descriptors reserved for other uses, such as logs, sockets and backups.
    private const int OthersFiles = 64;

    /// <summary>
    /// Computes the connection limits from the settings, and lowers them if the process has too few file descriptors. Each
    /// connection needs one descriptor, and the store takes priority.
    /// </summary>
    /// <param name="settings">The settings of the Redis protocol server.</param>
    /// <param name="limit">The maximum number of files that this process can open.</param>
    /// <param name="taken">The number of file descriptors that are already in use or reserved for the store.</param>
    /// <exception cref="RespStartException">Too few file descriptors remain to serve clients.</exception>
    public static PlaceCounts For(RespSettings settings, long limit, int taken)
    {
        var free = limit - taken - OthersFiles;
        if (free < LeastFree)
        {
            throw new RespStartException(
                $"The open-file limit of this process is {limit} and the node reserves {taken + OthersFiles}, which leaves too few for "
                    + $"Redis protocol clients. Raise the limit to at least {taken + OthersFiles + LeastFree} (ulimit -n, or LimitNOFILE in systemd)."
            );
        }
        var strangers = (int)Math.Min(settings.MaxStrangers, free / 4);
        var leaving = (int)Math.Min(32, free / 8);
        return new PlaceCounts((int)Math.Min(settings.MaxClients, free - strangers - leaving), strangers, leaving);
    }
}

/// <summary>Limits the number of authenticated and unauthenticated connections. This class is thread-safe.</summary>
/// <param name="most">The maximum number of connections of each kind.</param>
internal sealed class RespPlaces(PlaceCounts most)
{
    private readonly Lock _lock = new();
    private readonly List<RespPlace> _strangers = []; // Ordered from oldest to newest.
    private int _clients;

    /// <summary>
    /// Assigns an unauthenticated slot to a new connection. If none is free, evicts the oldest connection of the address that has
    /// the most unauthenticated connections.
    /// </summary>
    /// <param name="context">The new connection.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    /// <param name="gone">
    /// Receives the evicted slot, or null if none was evicted. The caller must close the evicted connection.
    /// </param>
    public RespPlace Enter(ConnectionContext context, long nowMs, out RespPlace? gone)
    {
        var place = new RespPlace(context, GroupOf((context.RemoteEndPoint as IPEndPoint)?.Address));
        lock (_lock)
        {
            gone = AddStranger(place, nowMs);
        }
        return place;
    }

    /// <summary>Moves a connection to an authenticated slot after a successful login.</summary>
    /// <returns>False if the limit of authenticated clients has been reached.</returns>
    public bool TryLogIn(RespPlace place)
    {
        lock (_lock)
        {
            if (!place.IsStranger)
                return true;
            if (_clients == most.Clients)
                return false;
            _clients++;
            place.IsStranger = false;
            _strangers.Remove(place);
            return true;
        }
    }

    /// <summary>Moves a connection back to an unauthenticated slot after a logout.</summary>
    /// <inheritdoc cref="Enter"/>
    public void LogOut(RespPlace place, long nowMs, out RespPlace? gone)
    {
        lock (_lock)
        {
            gone = null;
            if (place.IsStranger)
                return;
            _clients--;
            gone = AddStranger(place, nowMs);
        }
    }

    /// <summary>Releases the slot of a closed connection.</summary>
    public void Leave(RespPlace place)
    {
        lock (_lock)
        {
            if (place.IsStranger)
                _strangers.Remove(place);
            else
                _clients--;
        }
    }

    /// <summary>Returns the connections that have been unauthenticated since before the given monotonic time.</summary>
    public IReadOnlyList<RespPlace> Late(long beforeMs)
    {
        lock (_lock)
        {
            return [.. _strangers.TakeWhile(s => s.SinceMs < beforeMs)];
        }
    }

    /// <summary>
    /// Normalizes a client address, so that addresses that a single host can choose freely count as one. All loopback addresses
    /// are merged, and IPv6 addresses are reduced to their /64 prefix.
    /// </summary>
    public static IPAddress GroupOf(IPAddress? address)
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

    private RespPlace? AddStranger(RespPlace place, long nowMs)
    {
        (place.IsStranger, place.SinceMs) = (true, nowMs);
        _strangers.Add(place);
        if (_strangers.Count <= most.Strangers)
            return null;
        var gone = _strangers.GroupBy(s => s.From).MaxBy(g => g.Count())!.First();
        _strangers.Remove(gone);
        return gone;
    }
}
