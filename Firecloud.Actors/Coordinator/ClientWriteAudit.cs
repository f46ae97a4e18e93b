using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;

namespace Firecloud.Actors.Coordinator;

/// <summary>Writes an audit entry for each write that a .NET client sends to this node.</summary>
/// <param name="system">The node's actor system.</param>
internal sealed class ClientWriteAudit(ActorSystem system)
{
    private readonly AuditWriter _writer = new(Logging.GetLogger(system, "clients"));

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
        if (outcome is null || remote.Operation.IsGet || from.Principal is null)
            return;
        var operation = remote.Operation;
        var name = operation.Update is { } update ? $"Update.{update.Change}" : $"{operation.Kind}";
        _writer.Write(
            from.Principal,
            Caller.DescribeAddress(system, from),
            outcome,
            LockNames.IsLockKey(remote.Key.Span) ? $"Lock.{name}" : name,
            [LockNames.TrimPrefix(remote.Key.Span).ToArray()]
        );
    }
}
