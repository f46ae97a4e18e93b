using System.Globalization;
using System.Net;
using System.Text;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>Implements the Redis CLIENT command and its subcommands.</summary>
internal static class ClientCommand
{
    // The maximum length of a client-supplied string, such as the connection name, in bytes.
    private const int MaxNameBytes = 1024;

    private static readonly string[] SubcommandNames =
    [
        "CACHING",
        "GETNAME",
        "GETREDIR",
        "ID",
        "INFO",
        "KILL",
        "LIST",
        "NO-EVICT",
        "NO-TOUCH",
        "REPLY",
        "SETINFO",
        "SETNAME",
        "TRACKING",
        "TRACKINGINFO",
    ];

    private static readonly string[] ClientTypes = ["normal", "master", "replica", "slave", "pubsub"];

    public static readonly CommandSpec[] All =
    [
        new("CLIENT", -2, CommandFlags.Fast)
        {
            Syntax =
                "ID | GETNAME | SETNAME name | SETINFO LIB-NAME | LIB-VER text | INFO | LIST [ID id …] | KILL … | REPLY ON | OFF | SKIP | NO-EVICT ON | OFF | NO-TOUCH ON | OFF | TRACKING ON | OFF [BCAST] [PREFIX prefix …] [OPTIN | OPTOUT] [NOLOOP] | CACHING YES | NO | TRACKINGINFO",
            Group = "connection",
            Since = "2.4.0",
            Subcommands = SubcommandNames,
            AdminSubcommands = ["KILL", "LIST"],
            Summary = "Inspects and configures the current connection, and lists or closes client connections.",
            Differences =
                "LIST and KILL require the `admin` permission and cover only the clients of this node. NO-EVICT has no effect. "
                + "With NO-TOUCH, writes still count as a use of a cache entry, and TOUCH does not. "
                + "TRACKING requires RESP3 and does not support REDIRECT. A client's own write command invalidates its keys before the response, even if the command changes nothing. "
                + "NOLOOP suppresses only writes that replace or delete the whole value, such as a plain SET or DEL. PAUSE, UNPAUSE and UNBLOCK are not supported.",
            Run = call =>
                call.Count > 2 && call.Is(1, "TRACKING") ? TrackingCommands.TrackAsync(call) : Task.FromResult(Run(call)),
        },
    ];

    /// <summary>Returns an error if the name is not a valid connection name, or null if it is valid.</summary>
    public static string? ValidateName(ReadOnlySpan<byte> name) =>
        IsPrintableAscii(name) ? ValidateLength(name) : "ERR Client names cannot contain spaces, newlines or special characters.";

    private static string? ValidateLength(ReadOnlySpan<byte> name) =>
        name.Length > MaxNameBytes
            ? $"ERR The name has {name.Length} bytes, but the limit is {MaxNameBytes}. Use a shorter name."
            : null;

    private static ResponseWriter Run(CommandCall call)
    {
        var session = call.Session;
        switch (Encoding.UTF8.GetString(call[1]).ToUpperInvariant())
        {
            case "ID" when call.Count == 2:
                return writer => writer.Integer(session.Id);
            case "GETREDIR" when call.Count == 2:
                return writer => writer.Integer(call.Client.Notifications.Tracking is null ? -1 : 0);
            case "CACHING" when call.Count == 3:
                return TrackingCommands.Caching(call);
            case "TRACKINGINFO" when call.Count == 2:
                return TrackingCommands.Describe(call.Client.Notifications.Tracking);
            case "INFO" when call.Count == 2:
                return writer => writer.Verbatim(session.FormatClientInfo(call.Client.Notifications, call.Database) + "\n");
            case "GETNAME" when call.Count == 2:
                return writer => writer.Bulk(session.Name.Length == 0 ? null : Encoding.UTF8.GetBytes(session.Name));
            case "SETNAME" when call.Count == 3:
                return SetName(call);
            case "SETINFO" when call.Count == 4:
                return SetInfo(call);
            case "NO-EVICT" or "NO-TOUCH" when call.Count == 3 && !call.Is(2, "ON") && !call.Is(2, "OFF"):
                return Fail(RespErrors.Syntax);
            case "NO-EVICT" when call.Count == 3:
                return writer => writer.Ok();
            case "NO-TOUCH" when call.Count == 3:
                call.SetNoTouch(call.Is(2, "ON"));
                return writer => writer.Ok();
            case "REPLY" when call.Count == 3:
                return Reply(call);
            case "LIST":
                return List(call);
            case "KILL" when call.Count > 2:
                return Kill(call);
            default:
                return Subcommands.HandleUnmatched(call);
        }
    }

    private static ResponseWriter SetName(CommandCall call)
    {
        if (ValidateName(call[2]) is { } error)
            return Fail(error);
        call.Session.Name = call.Text(2);
        return writer => writer.Ok();
    }

    private static ResponseWriter SetInfo(CommandCall call)
    {
        var isName = call.Is(2, "LIB-NAME");
        if (!isName && !call.Is(2, "LIB-VER"))
            return Fail($"ERR Unrecognized option '{RespErrors.Excerpt(call[2])}'");
        if (!IsPrintableAscii(call[3]))
            return Fail($"ERR {call.Text(2).ToLowerInvariant()} cannot contain spaces, newlines or special characters.");
        if (ValidateLength(call[3]) is { } error)
            return Fail(error);
        if (isName)
            call.Session.Library = call.Text(3);
        else
            call.Session.LibraryVersion = call.Text(3);
        return writer => writer.Ok();
    }

    private static ResponseWriter Reply(CommandCall call)
    {
        var session = call.Session;
        if (call.Is(2, "ON"))
            session.WantsReplies = true;
        else if (call.Is(2, "OFF"))
            session.WantsReplies = false;
        else if (!call.Is(2, "SKIP"))
            return Fail(RespErrors.Syntax);
        else if (session.WantsReplies)
            session.RepliesToSkip = 2; // Suppress the response to this command and to the next one.
        return writer => writer.Ok();
    }

    private static ResponseWriter List(CommandCall call)
    {
        var clients = call.Server.Clients.Active;
        if (call.Count > 2)
        {
            if (call.Is(2, "TYPE") && call.Count == 4)
            {
                if (ValidateType(call[3]) is { } error)
                    return Fail(error);
                clients = clients.Where(c => HasType(c, call.Text(3)));
            }
            else if (call.Is(2, "ID") && call.Count > 3)
            {
                var ids = new HashSet<long>();
                for (var i = 3; i < call.Count; i++)
                {
                    if (!call.TryGetInteger(i, out var id))
                        return Fail("ERR Invalid client ID");
                    ids.Add(id);
                }
                clients = clients.Where(c => ids.Contains(c.Session.Id));
            }
            else
            {
                return Fail(RespErrors.Syntax);
            }
        }
        var text = string.Concat(clients.Select(c => c.Session.FormatClientInfo(c.Notifications, c.Session.Database) + "\n"));
        return writer => writer.Verbatim(text);
    }

    // Handles both forms of CLIENT KILL: a single address, or a list of filters that must all match.
    private static ResponseWriter Kill(CommandCall call)
    {
        if (call.Count == 3)
        {
            var target = call.Server.Clients.Active.FirstOrDefault(c => $"{c.Session.RemoteEndPoint}" == call.Text(2));
            if (target is null)
                return Fail("ERR No such client");
            CloseClient(call, target);
            return writer => writer.Ok();
        }
        if (call.Count % 2 != 0)
            return Fail(RespErrors.Syntax);
        var filters = new List<Func<IClientContext, bool>>();
        var skipSelf = true;
        for (var i = 2; i < call.Count; i += 2)
        {
            var text = call.Text(i + 1);
            switch (call.Text(i).ToUpperInvariant())
            {
                case "ID":
                    if (!call.TryGetInteger(i + 1, out var id) || id < 1)
                        return Fail("ERR client-id should be greater than 0");
                    filters.Add(c => c.Session.Id == id);
                    break;
                case "ADDR":
                    filters.Add(c => MatchesAddress(c.Session.RemoteEndPoint, text));
                    break;
                case "LADDR":
                    filters.Add(c => MatchesAddress(c.Session.LocalEndPoint, text));
                    break;
                case "USER" when !call.Server.Users.Contains(text):
                    return Fail($"ERR No such user '{RespErrors.Excerpt(call[i + 1])}'");
                case "USER":
                    filters.Add(c => c.Session.User?.Name == text);
                    break;
                case "TYPE" when ValidateType(call[i + 1]) is { } error:
                    return Fail(error);
                case "TYPE":
                    filters.Add(c => HasType(c, text));
                    break;
                case "MAXAGE":
                    if (!call.TryGetInteger(i + 1, out var ageSeconds))
                        return Fail("ERR maxage is not an integer or out of range");
                    if (ageSeconds < 1)
                        return Fail("ERR maxage should be greater than 0");
                    filters.Add(c => c.Session.AgeSeconds >= ageSeconds);
                    break;
                case "SKIPME" when call.Is(i + 1, "yes") || call.Is(i + 1, "no"):
                    skipSelf = call.Is(i + 1, "yes");
                    break;
                default:
                    return Fail(RespErrors.Syntax);
            }
        }
        var targets = call
            .Server.Clients.Active.Where(c => (!skipSelf || c != call.Client) && filters.TrueForAll(f => f(c)))
            .ToList();
        foreach (var client in targets)
            CloseClient(call, client);
        return writer => writer.Integer(targets.Count);
    }

    private static void CloseClient(CommandCall call, IClientContext client)
    {
        if (client == call.Client)
            client.Close();
        else
            client.Abort("CLIENT KILL");
    }

    private static bool MatchesAddress(EndPoint? address, string text) =>
        string.Create(CultureInfo.InvariantCulture, $"{address}") == text;

    // No connection has a replication type, because other nodes use a separate endpoint.
    private static bool HasType(IClientContext client, string type) =>
        type.Equals(client.Notifications.SubscriptionCount > 0 ? "pubsub" : "normal", StringComparison.OrdinalIgnoreCase);

    private static string? ValidateType(byte[] type) =>
        ClientTypes.Any(t => CommandCall.Is(type, t)) ? null : $"ERR Unknown client type '{RespErrors.Excerpt(type)}'";

    private static bool IsPrintableAscii(ReadOnlySpan<byte> text) => text.IndexOfAnyExceptInRange((byte)'!', (byte)'~') < 0;
}
