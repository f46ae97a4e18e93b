using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Asks a coordinator to complete its writes in a shard and to give up the shard.</summary>
/// <param name="Shard">The shard index.</param>
/// <param name="Ballot">
/// The ballot that the sender intends to use. A ballot of a later epoch asks the receiver to hold the shard's requests until it
/// has installed that epoch.
/// </param>
internal sealed record HandOverClaim(int Shard, Ballot Ballot);

/// <summary>The steps of shard hand-overs that one coordinator sends to another.</summary>
/// <param name="From">The sender's member index.</param>
/// <param name="Claims">The shards that the receiver should give up.</param>
/// <param name="Releases">The shards that the sender has given up in response to the receiver's claims.</param>
internal sealed record HandOverBatch(int From, IReadOnlyList<HandOverClaim> Claims, IReadOnlyList<int> Releases);
