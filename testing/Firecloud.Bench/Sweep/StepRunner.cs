using System.Net.Sockets;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Sweep;

/// <summary>Runs the steps of one row at one server. A reply that is an error causes an <see cref="IOException"/>.</summary>
/// <param name="port">The Redis port of the server.</param>
/// <param name="otherClients">The number of clients that subscribe or block.</param>
/// <param name="interfaces">The other interfaces of Firecloud, or null for Redis.</param>
/// <param name="stop">The token that ends the row.</param>
internal sealed class StepRunner(int port, int otherClients, OtherInterfaces? interfaces, CancellationToken stop)
    : IAsyncDisposable
{
    // No reply shows that a client has blocked.
    private static readonly TimeSpan FirstBlockDelay = TimeSpan.FromMilliseconds(300);
    private static readonly TimeSpan BlockDelay = TimeSpan.FromMilliseconds(20);

    private readonly List<RespClient> _connections = [];
    private readonly List<(RespClient Client, string[] Command)> _others = [];
    private readonly List<Task<RespReply?>> _blocked = [];
    private RespClient? _main;

    /// <exception cref="SocketException">The server refuses connections.</exception>
    public async Task RunAsync(string step)
    {
        if (step.Split(" = ") is [var call, var equivalent])
        {
            await (interfaces?.RunAsync(call.Split(' '), stop) ?? RunAsync(equivalent));
            return;
        }
        var main = _main ??= await ConnectAsync();
        var commands = Template.Split(step);
        switch (commands[0])
        {
            case ["@iterate", .. var scan]:
                await IterateAsync(main, scan);
                break;
            case ["@subscribe", .. var subscribe]:
                if (await StartOthersAsync(subscribe))
                    await ReceiveAsync();
                break;
            case ["@receive"]:
                await ReceiveAsync();
                break;
            case ["@block", .. var wait]:
                var isFirst = await StartOthersAsync(wait);
                if (isFirst)
                    _blocked.AddRange(_others.Select(other => other.Client.ReadAsync(stop).AsTask()));
                await Task.Delay(isFirst ? FirstBlockDelay : BlockDelay, stop);
                break;
            case ["@wake"]:
                await BlockAgainAsync(_blocked.IndexOf(await Task.WhenAny(_blocked)));
                break;
            case ["@wakeall"]:
                await Task.WhenAll(Enumerable.Range(0, _blocked.Count).Select(BlockAgainAsync));
                break;
            case ["@once", .. var command]:
                Verify(await main.ExecuteAsync(command, stop));
                break;
            default:
                foreach (var reply in await main.PipelineAsync(commands, stop))
                    Verify(reply);
                break;
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var connection in _connections)
            await connection.DisposeAsync();
        await Task.WhenAll(_blocked.Cast<Task>()).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static RespReply Verify(RespReply? reply) =>
        reply is { IsError: false } ? reply : throw new IOException(reply?.Text ?? "The server closed the connection.");

    private async Task<RespClient> ConnectAsync()
    {
        _connections.Add(await RespClient.ConnectAsync("127.0.0.1", port, null, stop));
        return _connections[^1];
    }

    private async Task IterateAsync(RespClient client, string[] scan)
    {
        var position = Array.IndexOf(scan, "CURSOR");
        scan[position] = "0";
        do scan[position] = Verify(await client.ExecuteAsync(scan, stop)).Items[0].Text;
        while (scan[position] != "0");
    }

    // Returns false if an earlier run of the row has started the clients.
    private async Task<bool> StartOthersAsync(string[] template)
    {
        if (_others.Count > 0)
            return false;
        for (var number = 0; number < otherClients; number++)
        {
            var command = Array.ConvertAll(template, word => word.Replace("EACH", $"{number}", StringComparison.Ordinal));
            var client = await ConnectAsync();
            await client.SendAsync(RespClient.EncodeCommand(command), stop);
            _others.Add((client, command));
        }
        return true;
    }

    private async Task ReceiveAsync()
    {
        foreach (var (client, _) in _others)
            Verify(await client.ReadAsync(stop));
    }

    private async Task BlockAgainAsync(int index)
    {
        var (client, command) = _others[index];
        var reply = Verify(await _blocked[index]);
        // XREAD continues after the entry that it has received.
        if (command[0] == "XREAD")
            command[^1] = reply.Items[0].Items[1].Items[^1].Items[0].Text;
        await client.SendAsync(RespClient.EncodeCommand(command), stop);
        _blocked[index] = client.ReadAsync(stop).AsTask();
    }
}
