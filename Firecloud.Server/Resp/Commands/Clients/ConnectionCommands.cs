using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>Implements the Redis connection management commands, such as HELLO, AUTH and PING.</summary>
internal static class ConnectionCommands
{
    private const CommandFlags PreAuthFlags = CommandFlags.NoAuth | CommandFlags.Fast;
    private const string Group = "connection";

    public static readonly CommandSpec[] All =
    [
        new("HELLO", -1, PreAuthFlags)
        {
            Syntax = "[2 | 3 [AUTH user password] [SETNAME name]]",
            Group = Group,
            Since = "6.0.0",
            Summary = "Selects the protocol version, and optionally authenticates the client and names the connection.",
            Run = HelloAsync,
        },
        new("AUTH", -2, PreAuthFlags)
        {
            Syntax = "[user] password",
            Group = Group,
            Summary = "Authenticates the connection. If no user name is given, the user `default` is assumed.",
            Run = AuthAsync,
        },
        new("PING", -1, CommandFlags.Fast)
        {
            Syntax = "[message]",
            Group = Group,
            Summary =
                "Returns PONG, or the message if one is given. Fails with LOADING if the node has had no quorum for two seconds.",
            Plan = Ping,
        },
        new("ECHO", 2, CommandFlags.Fast)
        {
            Syntax = "message",
            Group = Group,
            Summary = "Returns the given message.",
            Plan = call => writer => writer.Bulk(call[1].AsSpan()),
        },
        new("QUIT", -1, PreAuthFlags)
        {
            Group = Group,
            Summary = "Closes the connection.",
            Run = Quit,
        },
        new("RESET", 1, PreAuthFlags)
        {
            Group = Group,
            Since = "6.2.0",
            Summary =
                "Resets the connection to its initial state. It selects RESP2, clears the connection name and logs the user out.",
            Run = call => Task.FromResult(Reset(call)),
        },
        new("SELECT", 2, CommandFlags.Fast)
        {
            Syntax = "index",
            Group = Group,
            Summary = "Selects a database from 0 to 15. The Redis Cluster listener has only database 0.",
            Differences =
                "After a number was refused outside a transaction or a script, the connection refuses all commands on keys until a valid SELECT or RESET, so that a "
                + "client that ignores the error cannot change the wrong database.",
            Plan = Select,
        },
    ];

    private static async Task<ResponseWriter> HelloAsync(CommandCall call)
    {
        var session = call.Session;
        var version = (long)call.Session.Protocol;
        if (call.Count > 1 && !call.TryGetInteger(1, out version))
            return Fail("ERR Protocol version is not an integer or out of range");
        if (version is < 2 or > 3)
            return Fail("NOPROTO unsupported protocol version");
        string? name = null;
        var user = session.User;
        for (var i = 2; i < call.Count; i++)
        {
            if (call.Is(i, "AUTH") && i + 2 < call.Count)
            {
                var login = await LogInAsync(call, call.Text(i + 1), call[i + 2]);
                if (login.Error is not null)
                    return Fail(login.Error);
                user = login.User;
                i += 2;
            }
            else if (call.Is(i, "SETNAME") && i + 1 < call.Count)
            {
                if (ClientCommand.ValidateName(call[i + 1]) is { } nameError)
                    return Fail(nameError);
                name = call.Text(++i);
            }
            else
            {
                return Fail($"ERR Syntax error in HELLO option '{RespErrors.Excerpt(call[i])}'");
            }
        }
        if (user is null)
        {
            return Fail(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> "
                    + "option can be used to authenticate the client and select the RESP protocol version at the same time. "
                    + AccessPolicy.Remedy
            );
        }
        if (call.Client.LogIn(user) is { } limitError)
            return Fail(limitError);
        if (version == 2)
            call.Client.Notifications.Reset(); // A RESP2 client would mistake push messages for responses.
        session.Protocol = (int)version;
        session.Name = name ?? session.Name;
        return writer => WriteHello(writer, session, isReplica: call.Topology is { IsPrimary: false });
    }

    private static void WriteHello(RespWriter writer, RespSession session, bool isReplica)
    {
        writer.Protocol = session.Protocol;
        writer.Map(7);
        writer.Bulk("server");
        writer.Bulk("redis");
        writer.Bulk("version");
        writer.Bulk(ServerCommands.RedisVersion);
        writer.Bulk("proto");
        writer.Integer(session.Protocol);
        writer.Bulk("id");
        writer.Integer(session.Id);
        writer.Bulk("mode");
        writer.Bulk(session.ModeName);
        writer.Bulk("role");
        writer.Bulk(isReplica ? "replica" : "master");
        writer.Bulk("modules");
        writer.Array(0);
    }

    private static async Task<ResponseWriter> AuthAsync(CommandCall call)
    {
        if (call.Count > 3)
            return Fail(RespErrors.Syntax);
        if (!call.Server.Users.HasUsers && call.Session.Anonymous is not null && call.Count == 2)
        {
            return Fail(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
            );
        }
        var login = await LogInAsync(call, call.Count == 3 ? call.Text(1) : "default", call[^1]);
        if ((login.Error ?? call.Client.LogIn(login.User!)) is { } error)
            return Fail(error);
        return writer => writer.Ok();
    }

    private static async Task<LoginResult> LogInAsync(CommandCall call, string name, byte[] password)
    {
        var server = call.Server;
        var session = call.Session;
        if (!server.Users.HasUsers)
        {
            // As in Redis, the default user accepts any password if no users are configured. Such a login grants only the rights
            // of an anonymous client.
            return session.Anonymous is null ? new LoginResult(null, $"{LoginErrors.WrongPassword} {AccessPolicy.Remedy}", false)
                : name == session.Anonymous.Name ? new LoginResult(session.Anonymous, null, false)
                : new LoginResult(null, LoginErrors.WrongPassword, false);
        }
        try
        {
            return await call.Client.RunWhileReadingAsync(cancellationToken =>
                server.Users.LogInAsync(
                    name,
                    password,
                    (session.RemoteEndPoint as IPEndPoint)?.Address,
                    session.User,
                    login => server.Audit.LogLogin(session.RemoteEndPoint, server.Users.GetAuditName(name), login),
                    cancellationToken
                )
            );
        }
        catch (OperationCanceledException)
        {
            call.Client.Close();
            // The login was canceled, because the client disconnected or exceeded the input limit for unauthenticated clients.
            return new LoginResult(null, RespErrors.UnauthenticatedInputTooLarge, false);
        }
    }

    private static ResponseWriter Ping(CommandCall call)
    {
        if (call.Count > 2)
            return writer => writer.Error(RespErrors.WrongArity("ping"));
        if (call.Session.Protocol == 2 && call.Client.Notifications.SubscriptionCount > 0)
        {
            return writer =>
            {
                writer.Array(2);
                writer.Bulk("pong");
                writer.Bulk(call.Count == 2 ? call[1] : []);
            };
        }
        if (call.Count == 2)
            return writer => writer.Bulk(call[1].AsSpan());
        return writer => writer.Simple("PONG");
    }

    private static Task<ResponseWriter> Quit(CommandCall call)
    {
        call.Client.Close();
        return Task.FromResult<ResponseWriter>(writer => writer.Ok());
    }

    private static ResponseWriter Reset(CommandCall call)
    {
        call.Session.Redirects?.ReadsFromReplicas = false;
        var session = call.Session;
        session.Protocol = 2;
        session.Name = "";
        session.WantsReplies = true;
        session.RepliesToSkip = 0;
        session.Database = 0;
        session.RefusedDatabase = null;
        call.SetNoTouch(false);
        TransactionCommands.Discard(call);
        call.Client.Notifications.Reset();
        if (session.Anonymous is null)
            call.Client.LogOut();
        else if (call.Client.LogIn(session.Anonymous) is { } error)
            return Fail(error);
        return writer => writer.Simple("RESET");
    }

    private static ResponseWriter Select(CommandCall call)
    {
        if (!call.TryGetInteger(1, out var database))
            return writer => writer.Error(RespErrors.NotAnInteger);
        var error = DatabaseArguments.Validate(call, database, "SELECT");
        if (error is null)
            call.Database = (int)database;
        if (!call.IsInScript && !call.IsInExec)
        {
            call.Session.Database = call.Database;
            call.Session.RefusedDatabase = error is null ? null : database;
        }
        return PushCommands.OkOrError(error);
    }
}
