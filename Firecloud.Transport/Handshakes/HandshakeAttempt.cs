// An outgoing handshake attempt, which either establishes a session with a peer or verifies that the peer still has the current
// session. The lock of the owning link protects this class.
using Firecloud.Common.Runtime;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Handshakes;

internal sealed class HandshakeAttempt : IDisposable
{
    /// <summary>Creates a handshake attempt without sending anything.</summary>
    /// <param name="handshakes">The factory that creates this node's Hello.</param>
    /// <param name="tokenToVerify">The token of the existing session to verify, or 0 for none.</param>
    /// <param name="secret">The secret to try first, or null if no secret is configured.</param>
    /// <param name="deadlineUs">
    /// The time at which the attempt expires, in microseconds. Attempts to reach a cluster member never expire.
    /// </param>
    public HandshakeAttempt(HandshakeDatagrams handshakes, ulong tokenToVerify, SecretKey? secret, long deadlineUs)
    {
        TokenToVerify = tokenToVerify;
        Secret = secret;
        DeadlineUs = deadlineUs;
        KeyPair = secret is null ? null : new KeyPair();
        LocalHello = handshakes.CreateHello(RandomId.Next(), KeyPair);
    }

    public ulong TokenToVerify { get; }

    /// <summary>Gets or sets the Hello that this node sends in this attempt, without the cookie.</summary>
    public Hello LocalHello { get; set; }

    /// <summary>Gets the ephemeral key pair, or null if no secret is configured.</summary>
    public KeyPair? KeyPair { get; }

    public SecretKey? Secret { get; set; }

    /// <summary>Gets or sets the cookie from the peer's Retry, which the next Hello must echo.</summary>
    public ulong Cookie { get; set; }

    /// <summary>Gets or sets the time at which the Hello is retransmitted, in microseconds.</summary>
    public long NextSendAtUs { get; set; }

    public long DeadlineUs { get; set; }

    public void Dispose() => KeyPair?.Dispose();
}
