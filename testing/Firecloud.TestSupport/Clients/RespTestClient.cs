using System.Net.Sockets;
using Firecloud.TestSupport.Clusters;

namespace Firecloud.TestSupport.Clients;

/// <summary>
/// A RESP connection to a local node that returns replies as text for assertions, for example +OK, -ERR …, :1, "bulk", nil, [a,
/// b] or {k: v}.
/// </summary>
internal sealed class RespTestClient : IAsyncDisposable
{
    private readonly RespClient _client;

    private RespTestClient(RespClient client) => _client = client;

    public static async Task<RespTestClient> ConnectAsync(
        int port,
        int protocol = 2,
        Func<Stream, Task<Stream>>? wrapStream = null
    )
    {
        var client = new RespTestClient(await RespClient.ConnectAsync("127.0.0.1", port, wrapStream));
        if (protocol == 3)
            await client.ExecuteAsync("HELLO", "3");
        return client;
    }

    public Socket Socket => _client.Socket;

    public Task<string> ExecuteAsync(params string[] arguments) =>
        ExecuteAsync([.. arguments.Select(System.Text.Encoding.UTF8.GetBytes)]);

    public async Task<string> ExecuteAsync(byte[][] arguments)
    {
        await SendAsync(RespClient.EncodeCommand(arguments));
        return await ReadAsync() ?? throw new IOException("The server closed the connection.");
    }

    /// <summary>Sends several commands in one write and then reads one reply for each command.</summary>
    public async Task<string[]> PipelineAsync(params string[][] commands)
    {
        await SendAsync([.. commands.SelectMany(c => RespClient.EncodeCommand(c))]);
        var replies = new List<string>();
        foreach (var _ in commands)
            replies.Add(await ReadAsync() ?? "closed");
        return [.. replies];
    }

    public Task SendAsync(byte[] bytes) => _client.SendAsync(bytes, CancellationToken.None);

    /// <summary>Reads the next reply as text, or returns null if the server has closed the connection.</summary>
    public async Task<string?> ReadAsync()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        try
        {
            return (await _client.ReadAsync(timeout.Token))?.ToString();
        }
        catch (IOException)
        {
            return null;
        }
    }

    public ValueTask DisposeAsync() => _client.DisposeAsync();
}
