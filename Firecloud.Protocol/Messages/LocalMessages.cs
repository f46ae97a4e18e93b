// Local messages for the actors that host the protocol state machines. These messages are never sent over the network.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// Instructs a gateway's actor to ensure that all subsequent writes, in every shard, receive versions that are higher than the
/// given version.
/// </summary>
/// <param name="Floor">The exclusive lower bound for new versions.</param>
internal sealed record RaiseFloors(RecordVersion Floor);

/// <summary>A message that an actor sends to itself to flush its buffered output after processing a batch of messages.</summary>
internal sealed class Flush
{
    public static readonly Flush Instance = new();
}

/// <summary>A timer message that makes an actor advance the clocks of its state machines.</summary>
internal sealed class Tick
{
    public static readonly Tick Instance = new();
}
