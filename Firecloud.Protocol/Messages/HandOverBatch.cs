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
    /// <summary>
    /// Gets all keys that the sender has settled since it replaced the receiver, and some that it has written. The value is null
    /// if the sender cannot list them.
    /// </summary>
    public IReadOnlyList<InterimWrite>? Written { get; init; }
}

/// <summary>The times since the latest writes of a key or of a part arrived, in milliseconds. The maximum means never.</summary>
/// <param name="Hash">The hash of the key or the part.</param>
/// <param name="AgeMs">The age of the latest write.</param>
/// <param name="UnknownAgeMs">The age of the latest write that may undo an addition.</param>
/// <param name="ReplacedAgeMs">The age of the latest replacement.</param>
internal readonly record struct InterimWrite(ulong Hash, int AgeMs, int UnknownAgeMs, int ReplacedAgeMs);
