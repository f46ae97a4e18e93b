using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Access;

/// <summary>Audits the requests that a .NET client has sent without the necessary rights. This class is thread-safe.</summary>
internal sealed class DenialAudit(ActorSystem system)
{
    private const string Unknown = "(unknown)";
    private const string Transaction = "Transaction";

    private readonly AuditWriter _writer = new(Logging.GetLogger(system, "clients"), "requests", system.Time());

    /// <summary>
    /// Logs a denial with its key or prefix. The key of a transaction's commit record is omitted, because it is secret.
    /// </summary>
    public void Log(NodeContext node, Caller caller, string operation, ReadOnlySpan<byte> key = default) =>
        Log(node, caller.Principal.Name, Caller.DescribeAddress(system, caller.Requester), operation, key);

    /// <summary>Logs a denied request. A request with several keys is logged with the key that caused the denial.</summary>
    public void Log(NodeContext node, Caller caller, Request request)
    {
        var operation = TransactionKeys.IsSlot(request.Key.Span) ? Transaction : $"{request.Operation.Kind}";
        Log(node, caller, operation, request.ForbiddenKey ?? request.Key.Bytes);
    }

    /// <summary>Logs a message that was dropped without being decoded, because clients may not send it.</summary>
    /// <param name="node">The local node.</param>
    /// <param name="client">The sender, or null if it cannot be identified.</param>
    public void LogDropped(NodeContext node, PeerIdentity? client)
    {
        var address = client is null ? Unknown : $"{client.SourceAddress}:{client.Address.Port}";
        Log(node, client?.Client ?? Unknown, address, "RestrictedMessage", key: default);
    }

    private void Log(NodeContext node, string user, string address, string operation, ReadOnlySpan<byte> key)
    {
        if (node.Settings.Security.Audit == AuditKind.Off || !_writer.AdmitRefusal(user, address))
            return;
        var isSlot = TransactionKeys.IsSlot(key);
        var name =
            isSlot ? Transaction
            : LockNames.IsLockKey(key) ? $"Lock.{operation}"
            : PageKeys.Contains(key) ? $"Page.{operation}"
            : operation;
        _writer.Write(
            user,
            address,
            AuditWriter.WasRefused,
            name,
            isSlot || key.IsEmpty ? [] : [LockNames.TrimPrefix(PageKeys.GetCollectionKey(key)).ToArray()]
        );
    }
}
