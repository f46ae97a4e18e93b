namespace Firecloud.Transport.Remoting;

/// <summary>
/// The association on which a client has sent frames, and on which it receives the responses. Frames to and from the client
/// bypass Akka.Remote, whose copies and unbounded buffers no budget covers.
/// </summary>
internal sealed class ClientRoute
{
    /// <summary>
    /// Gets or sets the association, or null after it has closed. Actors keep the references to a client for longer, and these
    /// must not keep its session in memory.
    /// </summary>
    public UdpAssociationHandle? Handle
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }
}
