using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Coordinator;

/// <summary>Writes an audit entry for each write that a .NET client sends to this node.</summary>
/// <param name="system">The node's actor system.</param>
/// <param name="log">The log that receives the entries.</param>
internal sealed class ClientWriteAudit(ActorSystem system, ILoggingAdapter log)
{
    private const string TransactionName = "Transaction";
    private const int MaxCommittedWrites = 16384;

    // The transaction writes that a commit's audit entry has already listed in this interval. They are not logged again when they
    // are applied. Keys are stored as seeded hashes to bound the size of the set.
    private readonly HashSet<(string Principal, TransactionId Id, int KeyHash)> _committedWrites = [];

    // The collections for which a B-tree page write was already logged in this interval. One page write per collection is logged,
    // so that a client that bypasses the library cannot change a collection without an audit entry.
    private readonly HashSet<(string Principal, int KeyHash)> _pageWrites = [];
    private readonly AuditWriter _writer = new(log, "writes", time: null);
    private long _intervalEndMs;

    /// <summary>Gets the log writer that outputs the audit entries.</summary>
    public LogWriter Output { get; init; } = LogWriter.Output;

    /// <summary>
    /// Returns true if a client's batch contains a write while the log has a backlog. The node treats such a batch as lost, which
    /// slows the client down until the log has caught up.
    /// </summary>
    public bool MustDiscard(RequestBatch batch) => Output.HasAuditBacklog && batch.Requests.Any(r => !r.Operation.IsRead);

    /// <summary>Starts a new interval for rate-limiting and deduplicating audit entries if the current one has elapsed.</summary>
    public void OnTick(long nowMs)
    {
        if (nowMs < _intervalEndMs)
            return;
        _intervalEndMs = nowMs + AuditWriter.IntervalMs;
        _committedWrites.Clear();
        _pageWrites.Clear();
        EndInterval();
    }

    /// <summary>Ends the rate-limit interval, and logs the number of suppressed refusals for each principal.</summary>
    public void EndInterval() => _writer.EndInterval();

    /// <summary>
    /// Audits a finished write. Reads are skipped, as are attempts that had no effect and that the client will retry.
    /// </summary>
    /// <param name="remote">The request. It is skipped if it comes from another member, which has already audited it.</param>
    /// <param name="reply">The reply, or null if the request was forwarded to the shard owner.</param>
    public void OnRequestEnded(RemoteRequest remote, Reply? reply)
    {
        var outcome = reply?.Status switch
        {
            ReplyStatus.Done => AuditWriter.Ran,
            null or ReplyStatus.Deposed or ReplyStatus.Unknown => AuditWriter.MayHaveRun,
            ReplyStatus.DiskFull when remote.Request.Attempt > 1 => AuditWriter.MayHaveRun,
            ReplyStatus.Denied or ReplyStatus.Invalid or ReplyStatus.DiskFull or ReplyStatus.Suspended => AuditWriter.WasRefused,
            _ => null,
        };
        var from = remote.Gateway.From;
        if (outcome is null || remote.Operation.IsRead || from.Principal is null)
            return;
        if (Describe(remote, reply, from.Principal, outcome == AuditWriter.WasRefused) is not var (name, keys))
            return;
        var address = Caller.DescribeAddress(system, from);
        if (outcome != AuditWriter.WasRefused || _writer.AdmitRefusal(from.Principal, address))
            _writer.Write(
                from.Principal,
                address,
                outcome,
                name,
                Array.ConvertAll(keys, key => LockNames.TrimPrefix(key.Span).ToArray())
            );
    }

    // Returns the operation name and the keys to log, or null if the request needs no entry of its own. For example, a
    // transaction's writes are already listed in the entry for its commit.
    private (string Name, Key[] Keys)? Describe(RemoteRequest remote, Reply? reply, string principal, bool isRefused)
    {
        var key = remote.Key;
        var operation = remote.Operation;
        if (TransactionKeys.IsSlot(key.Span))
            return DescribeSlotWrite(remote, reply, principal, isRefused);
        if (PageKeys.TryParse(key.Span, out var collection, out _, out _))
        {
            if (_pageWrites.Count == MaxCommittedWrites)
                _pageWrites.Clear();
            var isLogged = isRefused || _pageWrites.Add((principal, collection.GetHashCode()));
            return isLogged ? ($"Page.{operation.Kind}", [collection]) : null;
        }
        if (TransactionKeys.IsBackupList(key) && key.HashSlot != 0 && !isRefused)
            return null; // A backup registers itself in every shard, so log only the registration in shard 0.
        if (operation.Step is { } step && !isRefused)
        {
            // Skip a transaction step that writes nothing, or whose write was already logged with the commit. Any other write is
            // logged, because a client that bypasses the library can send one without a commit.
            if (!step.Writes || _committedWrites.Remove((principal, step.Id, key.GetHashCode())))
                return null;
        }
        var name =
            operation.Step is not null ? $"{TransactionName}.{operation.Kind}"
            : operation.Update is { } update ? $"Update.{update.Change}"
            : $"{operation.Kind}";
        return (LockNames.IsLockKey(key.Span) ? $"Lock.{name}" : name, [key]);
    }

    // The key of a commit record (slot) is never logged, because a client that knows it can forge the outcome of a transaction.
    private (string Name, Key[] Keys)? DescribeSlotWrite(RemoteRequest remote, Reply? reply, string principal, bool isRefused)
    {
        if (remote.Request.ForbiddenKey is { } forbidden)
            return (TransactionName, [new Key(forbidden)]);
        var commit = remote.Request.DecodeCommit();
        Key[] keys = [.. commit?.Writes.Select(write => write.Key) ?? []];
        if (isRefused)
            return (TransactionName, keys);
        if (commit is null || reply is { Status: ReplyStatus.Done, Outcome: not Outcome.Applied })
            return null;
        var id = new TransactionId(TransactionKeys.GetSlotName(remote.Key), commit.Attempt);
        foreach (var key in keys.Take(MaxCommittedWrites - _committedWrites.Count))
            _committedWrites.Add((principal, id, key.GetHashCode()));
        return (TransactionName, keys);
    }
}
