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

/// <summary>Asks the local replica to respond when its records have been equal to those of every other member.</summary>
/// <param name="Epoch">The epoch of the owner. A replica in another epoch ignores the request.</param>
/// <param name="Id">The ID that the response repeats.</param>
internal sealed record AgreementRequest(uint Epoch, ulong Id);

/// <summary>Notifies the local coordinator that the replicas have agreed since its <see cref="AgreementRequest"/>.</summary>
/// <param name="Id">The ID of the request.</param>
internal sealed record AgreementResponse(ulong Id);
