using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>The steps of a hand-over that one coordinator sends to another.</summary>
/// <param name="From">The sender's member index.</param>
/// <param name="Claim">
/// The log ballot that the sender intends to use, or the empty ballot. The receiver should complete its writes and give up its
/// shards. A ballot of a later epoch also asks it to hold its requests until it has installed that epoch.
/// </param>
/// <param name="HasReleased">True if the sender has given up its shards in response to the receiver's claim.</param>
internal sealed record HandOverBatch(int From, Ballot Claim, bool HasReleased)
{
    /// <summary>The maximum length of <see cref="Settled"/>.</summary>
    public const int MaxSettledKeys = 2048;

    /// <summary>
    /// Gets the hashes of all keys that the sender has settled since it replaced the receiver, each with the time since then in
    /// milliseconds. The value is null if the sender cannot list them.
    /// </summary>
    public IReadOnlyList<(ulong KeyHash, int AgeMs)>? Settled { get; init; }
}
