using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;

namespace Firecloud.Actors.Coordinator;

/// <summary>Writes an audit entry for each write that a .NET client sends to this node.</summary>
/// <param name="system">The node's actor system.</param>
/// <param name="log">The log that receives the entries.</param>
internal sealed class ClientWriteAudit(ActorSystem system, ILoggingAdapter log)
{
    /// <summary>
    /// The number of refusals of one principal that are logged individually in an interval. A refusal costs the client almost
    /// nothing, so further refusals are only counted.
    /// </summary>
    public const int MaxRefusalsPerInterval = 100;

    /// <summary>The length of an interval, in milliseconds.</summary>
    public const int IntervalMs = 10_000;

    private readonly AuditWriter _writer = new(log);
    private readonly Dictionary<string, (long Count, Requester Last)> _refusals = [];
    private long _intervalEndMs;

    /// <summary>Starts the next interval if it is due.</summary>
    public void OnTick(long nowMs)
    {
        if (nowMs < _intervalEndMs)
            return;
        _intervalEndMs = nowMs + IntervalMs;
        EndInterval();
    }

    /// <summary>Writes one entry for each principal with the number of its refusals that were not logged.</summary>
    public void EndInterval()
    {
        foreach (var (principal, (count, last)) in _refusals)
        {
            if (count - MaxRefusalsPerInterval is > 0 and var omitted)
                _writer.Write(
                    principal,
                    Caller.DescribeAddress(system, last),
                    AuditWriter.WasRefused,
                    $"{omitted} more writes",
                    []
                );
        }
        _refusals.Clear();
    }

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
        if (outcome == AuditWriter.WasRefused)
        {
            var count = _refusals.GetValueOrDefault(from.Principal).Count + 1;
            _refusals[from.Principal] = (count, from);
            if (count > MaxRefusalsPerInterval)
                return;
        }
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
