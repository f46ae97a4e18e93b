using System.Globalization;
using System.Text;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;

namespace Firecloud.Actors.Master;

/// <summary>
/// An admin command together with its sender. The master actor accepts only this wrapper, so that every command is audited.
/// </summary>
/// <param name="Command">A <see cref="MemberRequest"/> or an <see cref="AdminRequest"/>.</param>
/// <param name="User">The name of the principal that sent the command.</param>
/// <param name="ClientAddress">The address of the client.</param>
internal sealed record IssuedCommand(object Command, string User, object? ClientAddress);

/// <summary>Writes the audit entries of admin commands, whichever listener received them. This class is thread-safe.</summary>
/// <param name="kind">The configured audit level.</param>
/// <param name="log">The node's log.</param>
/// <param name="time">The clock that limits the rate of entries for denied commands.</param>
internal sealed class AdminAudit(AuditKind kind, ILoggingAdapter log, TimeProvider time)
{
    private readonly AuditWriter _writer = new(log, "admin commands", time);

    /// <summary>Records that the sender of a command lacks the admin right, and returns the reply.</summary>
    public AdminReply OnDenied(IssuedCommand command, AdminReply reply) =>
        kind != AuditKind.Off && _writer.AdmitRefusal(command.User, command.ClientAddress) ? OnEnded(command, reply) : reply;

    /// <summary>Logs the start of a command, so that it is audited even if the node stops before the outcome is known.</summary>
    public void OnStarted(IssuedCommand command) => Write(command, AuditWriter.Started);

    /// <summary>Records the outcome of a command, and returns the reply.</summary>
    public AdminReply OnEnded(IssuedCommand command, AdminReply reply)
    {
        Write(
            command,
            reply.Done ? AuditWriter.Ran
                : reply.IsUnknown ? AuditWriter.MayHaveRun
                : AuditWriter.WasRefused
        );
        return reply;
    }

    private void Write(IssuedCommand issued, string outcome)
    {
        if (kind == AuditKind.Off)
            return;
        var (name, arguments) = issued.Command switch
        {
            MemberRequest request => ($"Member.{request.Command}", GetArguments(request)),
            CellRequest request => ($"Cell.{request.Command}", GetArguments(request)),
            _ => ($"Admin.{((AdminRequest)issued.Command).Command}", []),
        };
        _writer.Write(issued.User, issued.ClientAddress, outcome, name, arguments);
    }

    private static byte[][] GetArguments(CellRequest request)
    {
        string[] arguments = request.Command switch
        {
            CellCommand.Add => [string.Join(",", request.Members)],
            CellCommand.Drain or CellCommand.AcceptLoss or CellCommand.StartRestore => [$"{request.Cell}"],
            CellCommand.Move => [$"shards={request.Shards.Count}", $"target={request.Cell}"],
            CellCommand.SetBalancer => [$"{request.Mode}"],
            _ => [],
        };
        return Encode([.. arguments, request.IsDryRun ? "--dry-run" : ""]);
    }

    private static byte[][] Encode(string[] arguments) => [.. arguments.Where(a => a.Length > 0).Select(Encoding.UTF8.GetBytes)];

    private static byte[][] GetArguments(MemberRequest request)
    {
        var hasNumber = request.Command is MembershipCommand.Add or MembershipCommand.RaiseEpoch;
        string[] arguments =
        [
            request.Member,
            request.Address,
            hasNumber ? request.Number.ToString(CultureInfo.InvariantCulture) : "",
            request.IsDryRun ? "--dry-run" : "",
            request.IsForced ? "--force" : "",
        ];
        return Encode(arguments);
    }
}
