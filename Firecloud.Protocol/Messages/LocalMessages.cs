// Local messages for the actors that host the protocol state machines. These messages are never sent over the network.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// Instructs the actor that hosts a gateway to ensure that later requests receive versions above a given version, in every shard.
/// </summary>
/// <param name="Floor">The exclusive lower bound for new versions.</param>
internal sealed record RaiseFloors(EntryVersion Floor);

/// <summary>A message that an actor sends to itself to flush the output that the preceding batch of messages produced.</summary>
internal sealed class Flush
{
    public static readonly Flush Instance = new();
}

/// <summary>A timer message that makes an actor advance the clocks of its state machines.</summary>
internal sealed class Tick
{
    public static readonly Tick Instance = new();
}
