using Akka.Actor;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>
/// Implements the admin command FIRECLOUD.MEMBER, which is equivalent to the <c>firecloud member</c> CLI command (see
/// docs/operations/membership.md).
/// </summary>
internal static class MemberCommand
{
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(10);

    public static readonly CommandSpec Spec = new("FIRECLOUD.MEMBER", -2, CommandFlags.Admin)
    {
        Syntax = "REPLACE old new | ADDRESS old new | ADD new [votes] | REMOVE old | MASTER to | ABORT",
        Group = "firecloud",
        Since = RespInfo.Version,
        Summary =
            "Changes the cluster membership while the cluster keeps serving requests. Returns the planned steps once the change is committed. The `change` field of FIRECLOUD.STATUS reports the progress.",
        Run = RunAsync,
    };

    private static async Task<ResponseWriter> RunAsync(CommandCall call)
    {
        if (ParseRequest([.. Enumerable.Range(1, call.Count - 1).Select(call.Text)]) is not { } request)
        {
            return writer =>
                writer.Error(
                    $"ERR Invalid arguments for FIRECLOUD.MEMBER. Expected {Spec.Syntax}, where 'old', 'new' and 'to' are host:port addresses and 'votes' is from 0 to 100."
                );
        }
        try
        {
            var session = call.Session;
            var reply = await call
                .Server.Node.ExecuteMembershipCommandAsync(request, CommandTimeout, session.User, session.RemoteEndPoint)
                .WaitAsync(call.Server.Stopping);
            return writer =>
            {
                if (reply.Done)
                    writer.Bulk(reply.Message);
                else
                    writer.Error($"{(reply.IsUnknown ? "UNKNOWN" : "ERR")} {reply.Message.ReplaceLineEndings(" ")}");
            };
        }
        catch (AskTimeoutException)
        {
            return writer =>
                writer.Error(
                    "UNKNOWN The membership command timed out and may still take effect. Use FIRECLOUD.NODES to check the current members."
                );
        }
    }

    private static MemberRequest? ParseRequest(string[] arguments) =>
        (arguments[0].ToUpperInvariant(), arguments[1..]) switch
        {
            ("REPLACE", [var old, var newMember]) => new MemberRequest(MembershipCommand.Replace, old, newMember),
            ("ADDRESS", [var old, var newAddress]) => new MemberRequest(MembershipCommand.Move, old, newAddress),
            ("ADD", [var newMember]) => new MemberRequest(MembershipCommand.Add, "", newMember, 1),
            ("ADD", [var newMember, var votes]) when int.TryParse(votes, out var number) && number is >= 0 and <= 100 =>
                new MemberRequest(MembershipCommand.Add, "", newMember, number),
            ("REMOVE", [var old]) => new MemberRequest(MembershipCommand.Remove, old, ""),
            ("MASTER", [var newMaster]) => new MemberRequest(MembershipCommand.MoveMaster, newMaster, ""),
            ("ABORT", []) => new MemberRequest(MembershipCommand.Abort, "", ""),
            _ => null,
        };
}
