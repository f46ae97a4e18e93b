namespace Firecloud.Transport.Datagrams;

/// <summary>Selects the paths over which a datagram is sent when several paths to the peer exist.</summary>
internal enum PathSelection
{
    Primary, // Use the path that the routing table selects.
    Secondary, // Use the secondary path, to acknowledge packets that arrived over that path.
    Both, // Use the primary and the secondary path, because packet loss is suspected.
    All, // Use every possible path, because the primary and the secondary path both failed.
}
