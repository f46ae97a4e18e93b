using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Sends this member's link probes directly to all other members. Only the timer thread uses this class.</summary>
/// <param name="node">The local node.</param>
/// <param name="members">The members that receive the probes.</param>
internal sealed class ProbeSender(UdpNode node, MemberTable members)
{
    /// <summary>Sends a link probe to every other member in one batch.</summary>
    /// <param name="datagram">A buffer that contains the probe payload and has space for the header and the trailer.</param>
    /// <param name="sequence">The sequence number of this round of probes.</param>
    public void Send(Span<byte> datagram, long sequence)
    {
        var batch = node.Network.Sender.BeginBatch();
        try
        {
            SendToEachMember(datagram, sequence);
        }
        finally
        {
            node.Network.Sender.EndBatch(batch);
        }
    }

    private void SendToEachMember(Span<byte> datagram, long sequence)
    {
        // Keep a copy of the plaintext, because the datagram is encrypted in place and each destination needs its own header.
        Span<byte> plaintext = stackalloc byte[datagram.Length];
        datagram.CopyTo(plaintext);
        for (var member = 0; member < members.Count; member++)
        {
            if (member == members.Self || !members.TryGetAddress(member, out _, out var target, out var key))
                continue;
            plaintext.CopyTo(datagram);
            var (origin, destination) = node.Network.GetHeaderIds(member);
            new DatagramHeader(DatagramKind.Probe, RoutePath.Arrived, 0, origin, destination, 0, sequence).Write(datagram);
            node.Handshakes.Seal(datagram, SelectSecret(key, sequence));
            node.Network.Sender.Send(datagram, target, key);
        }
    }

    // Selects the secret that protects a link probe. During a secret rotation, the destination may have only some of the local
    // secrets. Use the secret of the session with the destination, or try each secret in turn if there is no session.
    private SecretKey? SelectSecret(PeerKey key, long sequence)
    {
        if (node.Settings.Ring is not { } ring)
            return null;
        return node.Links.FindByKey(key)?.AgreedSecret ?? ring.Members[(int)(sequence % ring.Members.Count)];
    }
}
