using Akka.Configuration;

namespace Firecloud.Transport.Management;

/// <summary>A range of supported protocol versions. A version covers both the handshake and the messages of a session.</summary>
/// <param name="Min">The lowest supported version.</param>
/// <param name="Max">The highest supported version.</param>
internal readonly record struct VersionRange(byte Min, byte Max)
{
    /// <summary>
    /// The configuration path of a test hook. Its value, <c>[min, max]</c>, makes a process advertise another range, so that
    /// tests can simulate a cluster of different releases. The hook does not change how messages are encoded.
    /// </summary>
    public const string TestOverridePath = "firecloud-tests.protocol-versions";

    /// <summary>Gets the protocol versions that this build implements.</summary>
    public static VersionRange Supported => new(11, 12);

    /// <summary>Returns the range to advertise in handshakes: <see cref="Supported"/>, unless a test overrides it.</summary>
    /// <param name="systemConfig">The configuration of the whole actor system.</param>
    public static VersionRange Advertised(Config systemConfig) =>
        systemConfig.HasPath(TestOverridePath) && systemConfig.GetByteList(TestOverridePath) is [var min, var max]
            ? new VersionRange(min, max)
            : Supported;

    /// <summary>Returns the highest version that is in both ranges, or null if the ranges do not overlap.</summary>
    public byte? Negotiate(VersionRange peer) => Min <= peer.Max && peer.Min <= Max ? Math.Min(Max, peer.Max) : null;

    /// <summary>Returns the error message for a peer without a common version, or null if the ranges overlap.</summary>
    public string? GetRejectionReason(VersionRange peer) =>
        Negotiate(peer) is not null
            ? null
            : $"the peer supports protocol {peer}, but this process supports {this}. "
                + $"Upgrade {(peer.Min > Max ? "this process" : "the peer")} so that the ranges overlap. "
                + "Upgrade clients before the nodes, and nodes by one minor version at a time";

    public override string ToString() => Min == Max ? $"version {Min}" : $"versions {Min} to {Max}";
}
