// Messages that distribute a new cluster configuration (see "Reconfiguration" in docs/internals/protocol.md). Unlike most
// messages between members, they are accepted in any epoch.
//
// The encoders are in Wire/. Fields may only be appended, to keep the wire format compatible.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Sends the latest configuration that the sender knows to a member whose configuration is outdated.</summary>
/// <param name="Record">The configuration record. The record must have been chosen by a quorum, not merely accepted.</param>
internal sealed record ConfigurationUpdate(ConfigurationRecord Record);

/// <summary>Requests the latest configuration from a member whose configuration is newer than the requester's.</summary>
/// <param name="Epoch">The epoch of the requester's configuration.</param>
/// <param name="Revision">The revision of the requester's configuration record.</param>
internal sealed record ConfigurationUpdateRequest(uint Epoch, uint Revision);
