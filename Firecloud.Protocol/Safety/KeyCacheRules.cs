using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for keeping the records in a shard owner's cache current.</summary>
internal class KeyCacheRules
{
    /// <summary>
    /// Returns true if a key can be evicted from the cache. A key with an in-flight write or Prepare call must stay, or a later
    /// operation could use an outdated value. Mutation tests cover this rule with the mutants EvictKeyWithWriteInFlight and
    /// BlindWriteOvertakesPrepare.
    /// </summary>
    public virtual bool CanEvict(bool hasWaitingRequests, bool hasUnfinishedWrites) =>
        !hasWaitingRequests && !hasUnfinishedWrites;

    /// <summary>
    /// Returns true if an operation may execute as a blind write, which skips reading the current record. This is not allowed
    /// while a Prepare call for the key is in flight, because the waiting requests could then use an outdated value. Mutation
    /// tests cover this rule with the mutant BlindWriteOvertakesPrepare.
    /// </summary>
    public virtual bool CanWriteBlindly(Request request, bool isFirstAttempt, bool isPreparing) =>
        !isPreparing && isFirstAttempt && request.Operation.IsBlind;

    /// <summary>
    /// Returns true if the result of a Prepare call is obsolete, because the key was written while the call was in flight.
    /// Mutation tests cover this rule with the mutant BlindWriteOvertakesPrepare.
    /// </summary>
    public virtual bool IsPrepareObsolete(Record? cached) => cached is not null;
}
