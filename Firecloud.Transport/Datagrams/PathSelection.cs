namespace Firecloud.Transport.Datagrams;

/// <summary>Selects the paths over which a datagram is sent when several paths to the peer exist.</summary>
internal enum PathSelection
{
    Primary, // Use the path that the routing table selects.
    Secondary, // Use the secondary path. The datagram only acknowledges packets that were sent over the secondary path.
    Both, // Use the primary and the secondary path, because packet loss is suspected.
    All, // Use every possible path, because the primary and the secondary path both failed.
}
