// Counts rejected datagrams and messages, and logs rate-limited warnings so that a flood cannot fill the log. Unless noted
// otherwise, only the receive thread updates the counters. Any thread may read them.
using System.Net;
using Akka.Event;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Sealing;

internal sealed class RejectionTracker(ILoggingAdapter log, bool hasSecret)
{
    private readonly long[] _counts = new long[Enum.GetValues<DatagramError>().Length + 1];
    private readonly LogLimiter<(int EventId, DatagramError? Error)> _warnings = new(intervalMs: 10_000);

    /// <summary>Gets the number of handshakes rejected because of an unsupported protocol version.</summary>
    public long VersionMismatches { get; private set; }

    private static int MessageCounterIndex => Enum.GetValues<DatagramError>().Length;

    /// <summary>
    /// Gets the number of messages rejected because their sender was not authorized. This property is thread-safe.
    /// </summary>
    public long RejectedMessages => Interlocked.Read(ref _counts[MessageCounterIndex]);

    public long GetCount(DatagramError error) => Interlocked.Read(ref _counts[(int)error]);

    /// <summary>Counts a dropped datagram and logs a rate-limited warning.</summary>
    public void Count(DatagramError error, SocketAddress from, long nowUs)
    {
        _counts[(int)error]++;
        if (Describe(error) is not { } description || _warnings.Admit((109, error), nowUs / 1000) is null)
            return;
        log.Warning(
            "F109 Dropped UDP datagrams from {Source}: {Reason} ({Count} such datagrams so far)",
            PeerKey.From(from),
            description,
            _counts[(int)error]
        );
    }

    /// <summary>Counts a rejected message and logs a rate-limited warning. This method is thread-safe.</summary>
    /// <param name="reason">A human-readable description of the peer and the violation.</param>
    public void CountMessage(string reason)
    {
        var count = Interlocked.Increment(ref _counts[MessageCounterIndex]);
        if (_warnings.Admit((110, null), MonotonicClock.NowUs / 1000) is not null)
            log.Warning("F110 Rejected traffic from a peer: {Reason} ({Count} rejections so far)", reason, count);
    }

    /// <summary>Counts a handshake with an unsupported protocol version and logs a rate-limited warning.</summary>
    /// <param name="reason">A human-readable description of the version mismatch.</param>
    /// <param name="from">The address of the peer.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void CountVersionMismatch(string reason, SocketAddress from, long nowUs)
    {
        VersionMismatches++;
        if (_warnings.Admit((111, null), nowUs / 1000) is not null)
            log.Warning("F111 Cannot establish a session with {Peer}: {Reason}", PeerKey.From(from), reason);
    }

    private string? Describe(DatagramError error) =>
        error switch
        {
            DatagramError.WrongKey when !hasSecret =>
                "the datagrams are encrypted, but this node has no secret. Set secrets to the cluster's secret",
            DatagramError.WrongKey =>
                "the datagrams are encrypted with a secret that this node does not have. Configure the same secret on both sides",
            DatagramError.Forged =>
                "the datagrams failed authentication, because the sender uses a different secret or they were modified in transit",
            DatagramError.Unsealed =>
                "the datagrams are not encrypted, but this node requires a secret. Configure the secret on the sender",
            _ => null,
        };
}
