using System.Text.Json;
using System.Text.Json.Nodes;
using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>
/// Maps the HTTP endpoint for membership changes, which is equivalent to the <c>firecloud member</c> command. See
/// docs/operations/membership.md.
/// </summary>
internal static class MemberEndpoints
{
    public const string Path = "/api/v1/members";

    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(10);
    private static readonly string[] Fields = ["action", "old", "new", "votes", "dryRun", "forced"];

    public static void Map(WebApplication app, FirecloudNode node) =>
        app.MapPost(Path, QueryParameters.AcceptNone(context => HandleCommandAsync(context, node)));

    // This handler needs no authorization check, because the WebAccess middleware requires the admin level for this path.
    private static async Task HandleCommandAsync(HttpContext context, FirecloudNode node)
    {
        var (request, error) = await ParseRequestAsync(context);
        if (request is null)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status400BadRequest,
                error
                    ?? "Invalid request body. Send a JSON object with 'action' (replace, address, add, remove, "
                        + "move-master or abort) and, as needed, 'old' and 'new' (host:port) and 'votes' (0 to 100)."
            );
            return;
        }
        RequestAccount.Of(context).BeginWrite();
        try
        {
            var user = WebAccess.GetUser(context);
            var address = context.Connection.RemoteIpAddress;
            await WriteReplyAsync(context, await node.ExecuteMembershipCommandAsync(request, CommandTimeout, user, address));
        }
        catch (AskTimeoutException)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status504GatewayTimeout,
                "The request timed out, and the change may still be applied. Check the current members on the status page.",
                "unknown"
            );
        }
    }

    /// <summary>
    /// Writes the HTTP response for an admin reply: 200 for a dry run, 202 if the change was accepted, 409 if it was refused, or
    /// 504 if the outcome is unknown.
    /// </summary>
    internal static Task WriteReplyAsync(HttpContext context, AdminReply reply)
    {
        if (reply.IsUnknown)
            return JsonResponses.WriteErrorAsync(context, StatusCodes.Status504GatewayTimeout, reply.Message, "unknown");
        if (!reply.Done)
            return JsonResponses.WriteErrorAsync(context, StatusCodes.Status409Conflict, reply.Message);
        return JsonResponses.WriteAsync(
            context,
            reply.Committed is null ? StatusCodes.Status200OK : StatusCodes.Status202Accepted,
            json =>
            {
                json.WriteBoolean("done", true);
                json.WriteString("message", reply.Message);
                if (reply.Committed is { } record)
                    json.WriteString("goal", MemberChange.FormatMembers(record.Goal ?? record.Configuration));
            }
        );
    }

    private static async Task<(MemberRequest? Request, string? Error)> ParseRequestAsync(HttpContext context)
    {
        try
        {
            var json = await JsonNode.ParseAsync(context.Request.Body, cancellationToken: context.RequestAborted);
            if (json?.AsObject().Select(field => field.Key).Except(Fields).FirstOrDefault() is { } unknown)
                return (null, QueryParameters.DescribeUnknown("field", unknown, Fields));
            var oldAddress = (string?)json?["old"] ?? "";
            var newAddress = (string?)json?["new"] ?? "";
            var votes = (int?)json?["votes"] ?? 1;
            MemberRequest? request = (string?)json?["action"] switch
            {
                "replace" => new MemberRequest(MembershipCommand.Replace, oldAddress, newAddress),
                "address" => new MemberRequest(MembershipCommand.Move, oldAddress, newAddress),
                "add" when votes is >= 0 and <= 100 => new MemberRequest(MembershipCommand.Add, "", newAddress, votes),
                "remove" => new MemberRequest(MembershipCommand.Remove, oldAddress, ""),
                "move-master" => new MemberRequest(
                    MembershipCommand.MoveMaster,
                    newAddress.Length > 0 ? newAddress : oldAddress,
                    ""
                ),
                "abort" => new MemberRequest(MembershipCommand.Abort, "", ""),
                _ => null,
            };
            request = request is null
                ? null
                : request with
                {
                    IsDryRun = (bool?)json?["dryRun"] ?? false,
                    IsForced = (bool?)json?["forced"] ?? false,
                };
            return (request, null);
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException or FormatException or ArgumentException)
        {
            return (null, null);
        }
    }
}
