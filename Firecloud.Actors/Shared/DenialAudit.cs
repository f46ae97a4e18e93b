using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Shared;

/// <summary>Audits the requests that a .NET client has sent without the necessary rights.</summary>
internal sealed class DenialAudit
{
    private readonly ActorSystem _system;
    private readonly AuditWriter _writer;
    private readonly RefusalLimiter _limiter;

    public DenialAudit(ActorSystem system)
    {
        (_system, _writer) = (system, new AuditWriter(Logging.GetLogger(system, "clients")));
        _limiter = new RefusalLimiter(_writer, "requests", system.Time());
    }

    /// <summary>Logs a denial with its key or prefix. The name of a commit slot is omitted, because it is secret.</summary>
    public void Log(NodeContext node, Caller caller, string operation, ReadOnlySpan<byte> key = default)
    {
        var (user, address) = (caller.Principal.Name, Caller.DescribeAddress(_system, caller.Requester));
        if (node.Settings.Security.Audit == AuditKind.Off || !_limiter.Admit(user, address))
            return;
        var isSlot = TransactionKeys.IsSlot(key);
        var name =
            isSlot ? "Transaction"
            : LockNames.IsLockKey(key) ? $"Lock.{operation}"
            : operation;
        _writer.Write(
            user,
            address,
            AuditWriter.WasRefused,
            name,
            isSlot || key.IsEmpty ? [] : [LockNames.TrimPrefix(key).ToArray()]
        );
    }
}
