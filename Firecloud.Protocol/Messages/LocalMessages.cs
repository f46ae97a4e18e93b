// Local messages for the actors that host the protocol state machines. These messages are never sent over the network.
using Firecloud.Protocol.Model;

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

/// <summary>Notifies the local coordinator that its replica has started to vote, and reports the replica's promises.</summary>
/// <param name="ByShard">The promised ballot of each shard.</param>
internal sealed record PromisedBallots(IReadOnlyList<Ballot> ByShard);
