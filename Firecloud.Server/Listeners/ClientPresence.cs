using System.Net.Sockets;
using Firecloud.Actors.Node;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Listeners;

/// <summary>
/// Tracks when the commands of a TCP connection arrived, and whether its client still waits for them. See "Clients that have
/// left" in docs/internals/protocol.md. This class is thread-safe, and queries the socket only for commands that were delayed.
/// </summary>
internal sealed class ClientPresence : IRemoteClient
{
    // A client that closes its connection sooner after its last input has not waited for a response, and so has not given up.
    private const int MinWaitMs = 20;

    // A virtual machine that resumes delivers its queued packets shortly before the node notices the pause.
    private const int ResumeToleranceMs = 100;

    private const int MaxStallMs = 4;
    private const int MaxAgeAttempts = 4;

    private readonly Lock _lock = new();
    private readonly Interruptions _interruptions;
    private readonly ArrivalClock _arrivals;
    private readonly TimeProvider _time;
    private readonly Socket? _socket;
    private readonly long _connectedMs;
    private long _receivedMs;
    private long _arrivedUs;
    private long _presentUs;
    private long _observedMs = long.MinValue;
    private long _openUntilMs;
    private long? _closedMs;
    private long? _acknowledgedBytes;
    private bool _isHalfClosed;
    private bool _hasWaitedForEarlierInput;

    public ClientPresence(ConnectionContext connection, FirecloudNode node)
    {
        _interruptions = node.Interruptions;
        _arrivals = node.Arrivals;
        _time = node.Time;
        _socket = connection.Features.Get<IConnectionSocketFeature>()?.Socket;
        _receivedMs = _time.MonotonicMs();
        // The connection may have waited in the accept backlog.
        _connectedMs = GetTimeMs(TcpProgress.GetInputAgeMs);
        connection.ConnectionClosed.UnsafeRegister(static self => ((ClientPresence)self!).OnClosed(), this);
    }

    public long ArrivedUs => Volatile.Read(ref _arrivedUs);

    /// <summary>Gets a value indicating whether the client is known to have closed at least its sending side.</summary>
    public bool HasClosed => _closedMs is not null;

    /// <summary>Returns <see cref="HasClosed"/> after querying the socket, which may have unread input.</summary>
    public bool CheckClosed() => HasClosed || TcpProgress.HasPeerClosed(_socket);

    /// <summary>Records that the client's next commands have been read.</summary>
    /// <param name="hasWaited">True if the input was already there when the connection asked for it.</param>
    public void OnReceived(bool hasWaited)
    {
        var nowMs = _time.MonotonicMs();
        var pause = _interruptions.GetPause(nowMs);
        var outage = _interruptions.Outage;
        lock (_lock)
        {
            // The commands may have waited behind commands that an outage has held up.
            Volatile.Write(ref _receivedMs, MayHaveLeft() ? GetTimeMs(TcpProgress.GetInputAgeMs) : nowMs);
            if (hasWaited || HasLateInput(pause, outage))
                Observe(nowMs);
            if (!HasClosed)
            {
                _presentUs = _arrivals.Next(nowMs);
                Volatile.Write(ref _arrivedUs, _presentUs);
                return;
            }
            // A QUIT or a command of another thread can directly precede the close of a client that has waited for long.
            _hasWaitedForEarlierInput |= hasWaited && _presentUs > 0 && _closedMs - (_presentUs / 1000) >= MinWaitMs;
            var inputMs = GetTimeMs(TcpProgress.GetInputAgeMs);
            Volatile.Write(ref _arrivedUs, Math.Max(_arrivedUs, inputMs * 1000));
            _presentUs = Math.Max(_presentUs, GetSentMs(inputMs, pause, outage) * 1000);
        }
    }

    /// <summary>
    /// Records that a blocked command has been woken. Long after an outage, an open socket shows again that its client waits.
    /// </summary>
    public void OnWoken()
    {
        if (_time.MonotonicMs() <= _interruptions.Outage?.InputEndMs)
            return;
        lock (_lock)
        {
            Volatile.Write(ref _receivedMs, _time.MonotonicMs());
            OnReceived(hasWaited: true);
        }
    }

    // A partition can hold back the end of the connection, so an open socket proves nothing after an outage.
    public bool MayHaveLeft() => _interruptions.HasWaitedThroughOutage(Volatile.Read(ref _receivedMs));

    public ClientDeparture? GetDeparture(long nowMs)
    {
        if (nowMs - (Volatile.Read(ref _presentUs) / 1000) < MinWaitMs)
            return null;
        lock (_lock)
        {
            Observe(nowMs);
            if (_closedMs is not { } closedMs || _presentUs == 0)
                return null;
            var hasWaited = _hasWaitedForEarlierInput || closedMs - (_presentUs / 1000) >= MinWaitMs;
            var isEstimate = _openUntilMs < (_presentUs / 1000) + MinWaitMs;
            return new ClientDeparture(_presentUs, HasGivenUp: hasWaited && !_isHalfClosed) { IsEstimate = isEstimate };
        }
    }

    // Returns true if this is the first input, or the first since an interruption that may have kept it in the socket.
    private bool HasLateInput(Interruption? pause, Interruption? outage) =>
        _arrivedUs == 0 || _arrivedUs / 1000 <= pause?.EndMs || _arrivedUs / 1000 <= outage?.EndMs;

    // A partition or a frozen machine holds input back, and TCP delivers it with a retransmission after the interruption.
    private long GetSentMs(long inputMs, Interruption? pause, Interruption? outage)
    {
        if (_connectedMs <= outage?.EndMs && inputMs <= outage.InputEndMs)
            inputMs = Math.Min(inputMs, outage.StartMs);
        var followsPause = _connectedMs <= pause?.StartMs && inputMs >= pause.EndMs - ResumeToleranceMs;
        return followsPause && inputMs <= pause!.InputEndMs ? pause.StartMs : inputMs;
    }

    // A stall between the clock and the age would date the input too early, so that its client would seem to have waited.
    private long GetTimeMs(Func<Socket?, long> getAgeMs)
    {
        for (var attempt = 1; ; attempt++)
        {
            var nowMs = _time.MonotonicMs();
            var ageMs = getAgeMs(_socket);
            if (_time.MonotonicMs() - nowMs <= MaxStallMs || attempt == MaxAgeAttempts)
                return nowMs - ageMs;
        }
    }

    private void OnClosed()
    {
        lock (_lock)
        {
            if (HasClosed)
                return;
            var isTimeKnown = TcpProgress.HasCloseAge(_socket);
            var closedMs = GetTimeMs(TcpProgress.GetCloseAgeMs);
            _openUntilMs = isTimeKnown ? closedMs : _observedMs;
            _closedMs = closedMs;
        }
    }

    private void Observe(long nowMs)
    {
        if (nowMs == _observedMs)
            return;
        if (!HasClosed && TcpProgress.HasPeerClosed(_socket))
            OnClosed();
        if (HasClosed)
        {
            // Only a client that has kept its receiving side open acknowledges further output.
            var acknowledgedBytes = TcpProgress.GetAcknowledgedBytes(_socket);
            if (acknowledgedBytes > _acknowledgedBytes)
            {
                _isHalfClosed = true;
                _presentUs = Math.Max(_presentUs, _observedMs * 1000);
            }
            _acknowledgedBytes = acknowledgedBytes;
        }
        _observedMs = nowMs;
    }
}
