using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;
using Firecloud.Transport.Logs;

namespace Firecloud.Actors.Coordinator;

/// <summary>Writes an audit entry for each write that a .NET client sends to this node.</summary>
/// <param name="system">The node's actor system.</param>
/// <param name="log">The log that receives the entries.</param>
internal sealed class ClientWriteAudit(ActorSystem system, ILoggingAdapter log)
{
    private readonly AuditWriter _writer = new(log);
    private readonly RefusalLimiter _refusals = new(new AuditWriter(log), "writes", time: null);
    private long _intervalEndMs;

    /// <summary>Gets the output that the entries reach.</summary>
    public LogWriter Output { get; init; } = LogWriter.Output;

    /// <summary>
    /// Returns true if a client's batch contains a write while the log has a backlog. The node treats such a batch as lost, which
    /// slows the client down until the log has caught up.
    /// </summary>
    public bool MustDiscard(RequestBatch batch) => Output.HasAuditBacklog && batch.Requests.Any(r => !r.Operation.IsRead);

    /// <summary>Starts the next interval if it is due.</summary>
    public void OnTick(long nowMs)
    {
        if (nowMs < _intervalEndMs)
            return;
        _intervalEndMs = nowMs + RefusalLimiter.IntervalMs;
        EndInterval();
    }

    /// <summary>Writes one entry for each principal with the number of its refusals that were not logged.</summary>
    public void EndInterval() => _refusals.EndInterval();

    /// <summary>Audits a request, unless it is a read or the reply makes the client send it again without any effect.</summary>
    /// <param name="remote">The request. The request of a member is skipped, because that member has audited it.</param>
    /// <param name="reply">The reply, or null if the request was forwarded to the shard owner.</param>
    public void OnRequestEnded(RemoteRequest remote, Reply? reply)
    {
        var outcome = reply?.Status switch
        {
            ReplyStatus.Done => AuditWriter.Ran,
            null or ReplyStatus.Deposed or ReplyStatus.Unknown => AuditWriter.MayHaveRun,
            ReplyStatus.Denied or ReplyStatus.Invalid or ReplyStatus.DiskFull => AuditWriter.WasRefused,
            _ => null,
        };
        var from = remote.Gateway.From;
        if (outcome is null || remote.Operation.IsRead || from.Principal is null)
            return;
        var address = Caller.DescribeAddress(system, from);
        if (outcome == AuditWriter.WasRefused && !_refusals.Admit(from.Principal, address))
            return;
        var operation = remote.Operation;
        var name = operation.Update is { } update ? $"Update.{update.Change}" : $"{operation.Kind}";
        _writer.Write(
            from.Principal,
            address,
            outcome,
            LockNames.IsLockKey(remote.Key.Span) ? $"Lock.{name}" : name,
            [LockNames.TrimPrefix(remote.Key.Span).ToArray()]
        );
    }
}
