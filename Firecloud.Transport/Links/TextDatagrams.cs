// Text datagrams start with "GET [" or "PUT [". They use the transport's port but have no session and are not encrypted.
using System.Net;
using Akka.Event;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>
/// Passes text datagrams to the registered handler on the receive thread. Responses may be sent from any thread.
/// </summary>
/// <param name="settings">
/// The transport settings, which determine whether text datagrams from other machines are accepted.
/// </param>
/// <param name="sender">The sender that transmits the responses.</param>
/// <param name="rejections">The tracker that counts rejected datagrams.</param>
/// <param name="log">The log that receives the first exception of the handler.</param>
internal sealed class TextDatagrams(UdpSettings settings, DatagramSender sender, RejectionTracker rejections, ILoggingAdapter log)
{
    private readonly LoopbackSourceCheck _loopback = new();
    private long _count;
    private long _handlerErrors;

    public DatagramTextHandler? Handler { get; set; }

    public long Count => Interlocked.Read(ref _count);

    public long HandlerErrors => Interlocked.Read(ref _handlerErrors);

    public static bool IsText(ReadOnlySpan<byte> datagram) => datagram.StartsWith("GET ["u8) || datagram.StartsWith("PUT ["u8);

    /// <summary>
    /// Returns the maximum size of a response in bytes. A response to a remote address is limited to the size of the request,
    /// because the unverified address could be used for an amplification attack.
    /// </summary>
    public static int GetMaxResponseBytes(IPAddress to, int requestBytes) =>
        IPAddress.IsLoopback(to) ? DatagramHeader.MaxDatagramSize : requestBytes;

    public void OnDatagram(ReadOnlySpan<byte> text, SocketAddress from)
    {
        // Text datagrams are unauthenticated. If a secret is configured, accept them only from this machine unless allow-insecure
        // is on.
        if (settings.Ring is not null && !settings.AllowInsecure && !_loopback.IsLocal(from, MonotonicClock.NowUs))
        {
            rejections.Count(DatagramError.Unsealed, from, MonotonicClock.NowUs);
            return;
        }
        _count++;
        if (Handler is not { } handler)
            return;
        try
        {
            handler(text, new Reply(sender, from, text.Length));
        }
        catch (Exception e)
        {
            // Log only the first exception, so that a flood of failing requests cannot fill the log.
            if (_handlerErrors++ > 0)
                return;
            log.Error(e, "F113 The text datagram handler threw an exception. Further exceptions are counted but not logged.");
        }
    }

    private sealed class Reply : IDatagramReply
    {
        private readonly DatagramSender _sender;
        private readonly SocketAddress _to;

        public Reply(DatagramSender sender, SocketAddress from, int requestBytes)
        {
            _sender = sender;
            From = PeerKey.From(from).ToEndPoint();
            MaxBytes = GetMaxResponseBytes(From.Address, requestBytes);
            _to = From.Serialize(); // Copy the address because the receive thread reuses its SocketAddress instance.
        }

        public IPEndPoint From { get; }

        public int MaxBytes { get; }

        public void Send(ReadOnlySpan<byte> text)
        {
            if (text.Length <= MaxBytes)
                _sender.Send(text, _to, PeerKey.From(_to));
        }
    }
}
