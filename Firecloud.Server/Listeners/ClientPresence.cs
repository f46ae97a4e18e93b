using System.Net.Sockets;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Listeners;

/// <summary>
/// Decides whether the client of a TCP connection still waits for its commands. See "Clients that have left" in
/// docs/internals/protocol.md. This class is thread-safe, and queries the socket only for commands that were delayed.
/// </summary>
internal sealed class ClientPresence : IRemoteClient
{
    private readonly Interruptions _interruptions;
    private readonly TimeProvider _time;
    private readonly Socket? _socket;
    private readonly CancellationToken _closed;
    private readonly long _connectedMs;
    private long _receivedMs;
    private long _presentAtMs = long.MinValue;
    private volatile bool _hasLeft;

    public ClientPresence(ConnectionContext connection, Interruptions interruptions, TimeProvider time)
    {
        _interruptions = interruptions;
        _time = time;
        _socket = connection.Features.Get<IConnectionSocketFeature>()?.Socket;
        _closed = connection.ConnectionClosed;
        _receivedMs = time.MonotonicMs();
        // The connection may have waited in the accept backlog.
        _connectedMs = _receivedMs - TcpProgress.GetInputAgeMs(_socket);
    }

    private bool HasClosed => _closed.IsCancellationRequested || TcpProgress.HasPeerClosed(_socket);

    private bool HasWaitedThroughOutage => _interruptions.HasWaitedThroughOutage(Volatile.Read(ref _receivedMs));

    /// <summary>Records that the client's next commands have been read.</summary>
    public void OnReceived()
    {
        // They may have waited behind commands that an outage has held up.
        var ageMs = HasWaitedThroughOutage ? TcpProgress.GetInputAgeMs(_socket) : 0;
        Volatile.Write(ref _receivedMs, _time.MonotonicMs() - ageMs);
    }

    /// <summary>
    /// Records that a blocked command has been woken. Long after an outage, an open socket shows again that its client waits.
    /// </summary>
    public void OnWoken()
    {
        var nowMs = _time.MonotonicMs();
        if (nowMs > _interruptions.Outage?.InputEndMs)
            Volatile.Write(ref _receivedMs, nowMs);
    }

    // A partition can hold back the end of the connection, so an open socket proves nothing after an outage.
    public bool MayHaveLeft() => HasWaitedThroughOutage || HasLeft();

    public void OnDelayed()
    {
        if (HasClosed)
            _hasLeft = true;
    }

    /// <summary>Returns true if the client has closed the connection, and an interruption has delayed its last input.</summary>
    /// <param name="switchover">The latest period in which the listener held back its clients, or null.</param>
    public bool HasLeft(Interruption? switchover = null)
    {
        var nowMs = _time.MonotonicMs();
        var inputEndMs = Math.Max(GetInputEndMs(_interruptions.GetPause(nowMs)), GetInputEndMs(_interruptions.Outage));
        inputEndMs = Math.Max(inputEndMs, GetInputEndMs(switchover));
        if (_hasLeft || inputEndMs <= Volatile.Read(ref _presentAtMs))
            return _hasLeft;
        if (HasClosed && nowMs - TcpProgress.GetInputAgeMs(_socket) <= inputEndMs)
            _hasLeft = true;
        else
            Volatile.Write(ref _presentAtMs, nowMs);
        return _hasLeft;
    }

    private long GetInputEndMs(Interruption? interruption) =>
        _connectedMs <= interruption?.EndMs ? interruption.InputEndMs : long.MinValue;
}
