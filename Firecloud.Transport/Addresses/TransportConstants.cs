namespace Firecloud.Transport.Addresses;

/// <summary>The identifiers by which Akka and its configuration refer to the transport.</summary>
internal static class TransportConstants
{
    /// <summary>The scheme identifier. The resulting Akka addresses start with akka.udp.</summary>
    public const string Scheme = "udp";

    /// <summary>The path of the transport's HOCON configuration section.</summary>
    public const string Section = "akka.remote.firecloud-udp";

    /// <summary>The path of the HOCON section that contains the secrets and the node's other security settings.</summary>
    public const string SecuritySection = "firecloud.security";

    /// <summary>The serializer ID that identifies a frame in an Akka.Remote envelope.</summary>
    public const int FrameSerializerId = 739;
}
