using System.Globalization;
using System.Net.Security;
using System.Net.Sockets;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;
using RecordVersion = Firecloud.Protocol.Model.RecordVersion;

namespace Firecloud.Lab.Clients;

/// <summary>
/// A test client that sends all operations to one Firecloud node over the Redis protocol, and reconnects if the TCP connection is
/// lost.
/// </summary>
internal sealed class RespLabClient(string host, int port) : ILabClient
{
    /// <summary>
    /// The time in which a write may still be on its way to the owner after its client has given up. A node can forward a write
    /// just before the connection ends, and a request to another node can overtake it. Saturated cores have caused 60 ms.
    /// </summary>
    public static readonly TimeSpan ForwardingTime = TimeSpan.FromMilliseconds(250);

    private RespClient? _client;
    private DateTime _lastConnectedAt;

    /// <summary>Sends one command and returns its reply.</summary>
    public delegate Task<RespReply> Execute(params string[] command);

    /// <summary>Gets the TLS options, or null for a plain connection.</summary>
    public SslClientAuthenticationOptions? Tls { get; init; }

    /// <summary>Gets the credentials with which each connection logs in, or null for anonymous access.</summary>
    public (string User, string Password)? Login { get; init; }

    /// <summary>Converts an error reply to a refused or an unknown result.</summary>
    public static LabResult ToFailure(RespReply error)
    {
        var errorCode = error.Text.Split(' ')[0];
        return errorCode == "UNKNOWN" ? LabResult.Unknown(errorCode, error.Text) : LabResult.Refused(errorCode, error.Text);
    }

    public Task<LabResult> RunAsync(Operation operation, TimeSpan timeout) =>
        RunAsync(async execute => ToLabResult(operation, await execute(ToCommand(operation))), timeout);

    /// <summary>Runs one command. The reply is null unless the command has succeeded.</summary>
    public async Task<(LabResult Result, RespReply? Reply)> ExecuteAsync(string[] command, TimeSpan timeout)
    {
        RespReply? reply = null;
        var result = await RunAsync(SendAsync, timeout);
        return (result, result.Error is null ? reply : null);

        async Task<LabResult> SendAsync(Execute execute)
        {
            reply = await execute(command);
            return reply.IsError ? ToFailure(reply) : LabResult.Done(Response.Written());
        }
    }

    /// <summary>Runs a sequence of commands on one connection. The timeout applies to the whole sequence.</summary>
    public async Task<LabResult> RunAsync(Func<Execute, Task<LabResult>> commands, TimeSpan timeout)
    {
        using var deadline = new CancellationTokenSource(timeout);
        try
        {
            if (_client is null && await ConnectAsync(deadline.Token) is { IsError: true } denial)
            {
                await DisposeAsync();
                return ToFailure(denial);
            }
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            await DisposeAsync();
            return LabResult.Refused("no connection");
        }
        try
        {
            var result = await commands(command => _client!.ExecuteAsync(command, deadline.Token));
            _lastConnectedAt = DateTime.UtcNow;
            if (result.Error == "LOADING")
                await DisposeAsync(); // The node closes the connection after this error.
            return result;
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            await DisposeAsync();
            if (e is OperationCanceledException)
                return LabResult.Unknown("timeout");
            return LabResult.Unknown("connection lost") with { LastConnectedAt = _lastConnectedAt };
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_client is { } client)
            await client.DisposeAsync();
        _client = null;
    }

    // Returns the reply to the login, if there is one.
    private async Task<RespReply?> ConnectAsync(CancellationToken deadline)
    {
        _client = await RespClient.ConnectAsync(host, port, Tls is null ? null : AuthenticateAsync, deadline);
        _lastConnectedAt = DateTime.UtcNow;
        return Login is var (user, password) ? await _client.ExecuteAsync(["AUTH", user, password], deadline) : null;

        async Task<Stream> AuthenticateAsync(Stream stream)
        {
            var secure = new SslStream(stream);
            await secure.AuthenticateAsClientAsync(Tls, deadline);
            return secure;
        }
    }

    private static string[] ToCommand(Operation operation) =>
        operation.Kind switch
        {
            OperationKind.Get => ["FIRECLOUD.GET", operation.Key],
            OperationKind.Put => ["SET", operation.Key, operation.Value!],
            OperationKind.Delete => ["DEL", operation.Key],
            OperationKind.CompareAndSetByVersion =>
            [
                "FIRECLOUD.CAS",
                operation.Key,
                FormatVersion(operation.ExpectedVersion),
                operation.Value!,
            ],
            OperationKind.Increment => ["INCRBY", operation.Key, operation.Delta.ToString(CultureInfo.InvariantCulture)],
            _ => throw new ArgumentException($"The test client does not support {operation.Kind}.", nameof(operation)),
        };

    private static LabResult ToLabResult(Operation operation, RespReply reply)
    {
        if (reply.IsError)
            return ToFailure(reply);
        return LabResult.Done(
            operation.Kind switch
            {
                OperationKind.Get when reply.Items is [var value, var version] => Response.Read(
                    value.IsNull ? null : value.Text,
                    ParseVersion(version.Text)
                ),
                OperationKind.Put => Response.Written(),
                OperationKind.Delete => Response.Deleted(reply.Number == 1),
                OperationKind.CompareAndSetByVersion => reply.IsNull
                    ? Response.NotSwapped()
                    : Response.Swapped(ParseVersion(reply.Text)),
                OperationKind.Increment => Response.Incremented(reply.Number),
                _ => throw new InvalidDataException($"Unexpected reply to {operation.Kind}: {reply}"),
            }
        );
    }

    private static HistoryVersion? ParseVersion(string text) =>
        RecordVersion.TryParse(text, out var version) && !version.IsNone
            ? new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            )
            : null;

    private static string FormatVersion(HistoryVersion? version) => version is { } v ? v.ToString() : "none";
}
