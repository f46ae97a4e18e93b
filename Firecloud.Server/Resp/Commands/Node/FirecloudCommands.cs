using System.Text;
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Implements the FIRECLOUD.* extension commands, which have no equivalent in Redis.</summary>
internal static class FirecloudCommands
{
    private const string Group = "firecloud";
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(2);

    public static readonly CommandSpec[] All =
    [
        new("FIRECLOUD.GET", 2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = RespInfo.Version,
            Keys = KeyPositions.One,
            Summary =
                "Returns the value of a key and its version, for use with FIRECLOUD.CAS. For a missing key, returns null and the version `none`. The versions of a key always increase, even if the key is deleted and created again. Returns WRONGTYPE for a value that is not a string.",
            UsesVersions = true,
            Plan = Get,
        },
        new("FIRECLOUD.CAS", 4, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = "key version value",
            Group = Group,
            Since = RespInfo.Version,
            Keys = KeyPositions.One,
            Summary =
                "Sets the value only if the key has the given version, where `none` means that the key must not exist. Returns the new version, or null if the version does not match. "
                + "The command is safe to retry after UNKNOWN, because versions are never reused.",
            UsesVersions = true,
            Plan = CompareAndSet,
        },
        new("FIRECLOUD.STATUS", 1, CommandFlags.None)
        {
            Group = Group,
            Since = RespInfo.Version,
            Summary = "Returns the status of this node as JSON. The fields are described in docs/reference/status.md.",
            Run = call => StatusAsync(call, WriteJson),
        },
        new("FIRECLOUD.NODES", 1, CommandFlags.None)
        {
            Group = Group,
            Since = RespInfo.Version,
            Summary =
                "Returns this node's view of every cluster member, with the fields node, address, votes, master, reachable, voting, full and route.",
            Run = call => StatusAsync(call, WriteNodes),
        },
        MemberCommand.Spec,
    ];

    private static ResponseWriter Get(CommandCall call)
    {
        var get = call.Submit(call[1], Operation.Get);
        return writer =>
        {
            if ((get.Error ?? (get.Result.ValueKind == ValueKind.String ? null : RespErrors.WrongType)) is { } error)
            {
                writer.Error(error);
                return;
            }
            writer.Array(2);
            writer.Bulk(get.Result.Value);
            writer.Bulk(get.Result.Version.ToString());
        };
    }

    private static ResponseWriter CompareAndSet(CommandCall call)
    {
        if (!RecordVersion.TryParse(call.Text(2), out var version))
        {
            return writer =>
                writer.Error(
                    $"ERR '{RespErrors.Excerpt(call[2])}' is not a valid version. Use a version returned by FIRECLOUD.GET, or 'none' for a key that does not exist."
                );
        }
        var request = call.Submit(call[1], Operation.CompareAndSet(version, call[3]));
        return Responses.RespondTo(request, (writer, request) =>
        {
            if (request.Applied)
                writer.Bulk(request.Result.Version.ToString());
            else
                writer.Null();
        });
    }

    private static async Task<ResponseWriter> StatusAsync(CommandCall call, Action<RespWriter, NodeStatus> write)
    {
        try
        {
            var status = await call.Server.Node.StatusAsync(StatusTimeout).WaitAsync(call.Server.Stopping);
            var visible = StatusFilter.Restrict(status, call.Session.User!);
            return writer => write(writer, visible);
        }
        catch (AskTimeoutException)
        {
            return writer =>
                writer.Error(
                    $"TIMEDOUT {call.Spec.Name}: the node did not report its status within {StatusTimeout.TotalSeconds:0} s. Retry the command."
                );
        }
    }

    private static void WriteJson(RespWriter writer, NodeStatus status) =>
        writer.Verbatim(Encoding.UTF8.GetString(status.ToJson()));

    private static void WriteNodes(RespWriter writer, NodeStatus status)
    {
        writer.Array(status.Members.Count);
        foreach (var member in status.Members)
        {
            writer.Map(8);
            writer.Bulk("node");
            writer.Integer(member.Node);
            writer.Bulk("address");
            writer.Bulk(member.Address);
            writer.Bulk("votes");
            writer.Integer(member.Votes);
            writer.Bulk("master");
            writer.Flag(member.Master);
            writer.Bulk("reachable");
            writer.Flag(member.Reachable);
            writer.Bulk("voting");
            writer.Flag(member.Voting);
            writer.Bulk("full");
            writer.Flag(member.Full);
            writer.Bulk("route");
            writer.Bulk(member.Route ?? "local");
        }
    }
}
