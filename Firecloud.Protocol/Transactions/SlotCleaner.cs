using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Deletes unused transaction commit slots. Deleting a slot that is still in use is safe, and only aborts one transaction
/// attempt.
/// </summary>
internal static class SlotCleaner
{
    /// <summary>The interval between scans of a cell's commit slots.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(2 * TransactionContext.MaxSlotAgeMs);

    private const int TimeoutMs = 5000;

    /// <summary>
    /// Applies the writes recorded in a commit slot and then deletes the slot, unless the slot has changed.
    /// </summary>
    /// <param name="slot">The key of the slot.</param>
    /// <param name="idleVersion">The version that the slot has had for some time.</param>
    /// <param name="rules">The protocol's safety rules.</param>
    public static IEnumerable<Phase> Delete(Key slot, RecordVersion idleVersion, Rules rules)
    {
        var read = new Phase([(slot, Operation.Get)], TimeoutMs);
        yield return read;
        if (!read.IsDone || read.Results[0].Version != idleVersion)
            yield break;
        if (CommitRecord.Decode(read.Results[0].Value) is { Leader: null, Writes: [_, ..] } commit)
        {
            var id = new TransactionId(TransactionKeys.GetSlotName(slot), commit.Attempt);
            foreach (var writes in commit.Writes.Chunk(Phase.MaxRequests))
            {
                var finish = Phase.CreateFinish(id, [], commit with { Writes = writes }, TimeoutMs);
                yield return finish;
                if (finish.IsDone)
                    continue;
                // A node may refuse to apply a write, for example an oversized one. Read such keys instead, because a get waits
                // until the key is unlocked. BadRequest counts as success, because an invalid key cannot be locked.
                var unfinished = finish.Requests.Where((_, i) => finish.Results[i].Kind != ResultKind.Done);
                var gets = new Phase([.. unfinished.Select(request => (request.Key, Operation.Get))], TimeoutMs);
                yield return gets;
                if (Array.Exists(gets.Results, r => r is not ({ Kind: ResultKind.Done } or { Reason: RefusalCode.BadRequest })))
                    yield break;
            }
        }
        yield return new Phase([(slot, rules.Transactions.CreateSlotDeletion(idleVersion))], TimeoutMs);
    }
}
