// Local messages for the actors that host the protocol state machines. These messages are never sent over the network.
namespace Firecloud.Protocol.Messages;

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
