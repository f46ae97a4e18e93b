using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Client;
using Firecloud.TestSupport.Clients;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Fills the queues and caches behind every listener of a cluster at the same time. Any request may fail.</summary>
/// <param name="stop">The token that ends the load.</param>
internal sealed class MixedMemoryLoad(CancellationToken stop)
{
    private const int ValueBytes = 1_000_000;
    private const int Keys = 64;
    private const int ClientsPerKind = 12;
    private const int IdleConnections = 500;
    private const int ErrorLength = 90;

    private static readonly string Text = Convert.ToBase64String(CreateRandomBytes(ValueBytes / 4 * 3));
    private static readonly byte[] Value = Encoding.ASCII.GetBytes(Text);

    /// <summary>Gets the number of successful requests of each kind.</summary>
    public ConcurrentDictionary<string, int> Successes { get; } = [];

    /// <summary>Gets the number of failed requests by their kind and the start of the error.</summary>
    public ConcurrentDictionary<string, int> Failures { get; } = [];

    public Task RunRedisAsync(int port)
    {
        var field = Text[..1000];
        var fields = Enumerable.Range(0, 900).SelectMany(i => new[] { $"f{i}", field });
        const string Script = "local t = {} for i = 1, 4000 do t[i] = string.rep('x', 1000) .. i end return #t";
        return Task.WhenAll([
            SendAsync("SET", port, i => [.. Enumerable.Range(i, 4).SelectMany(key => Encode("SET", $"v/{key % Keys}", Text))]),
            SendAsync("GET", port, i => Encode(["MGET", .. Enumerable.Range(i, 4).Select(key => $"v/{key % Keys}")])),
            SendAsync("HSET", port, i => [.. Encode(["HSET", $"h/{i % 4}", .. fields]), .. Encode("HGETALL", $"h/{i % 4}")]),
            SendAsync("EVAL", port, _ => Encode("EVAL", Script, "0")),
            SendAsync("PUBLISH", port, _ => Encode("PUBLISH", "news", Text[..100_000])),
            HoldAsync(port, ClientsPerKind, Encode("SUBSCRIBE", "news")),
            HoldAsync(port, ClientsPerKind, [.. Enumerable.Range(0, Keys).SelectMany(key => Encode("GET", $"v/{key}"))]),
            HoldAsync(port, IdleConnections, Encode("PING")),
        ]);
    }

    public async Task RunHttpAsync(int port)
    {
        using var http = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{port}/api/v1/") };
        http.DefaultRequestHeaders.Add("X-Firecloud", "1");
        await Task.WhenAll(
            RepeatAsync("HTTP put", i => RequestAsync(HttpMethod.Put, $"keys/v/{i % Keys}", new ByteArrayContent(Value))),
            RepeatAsync("HTTP get", i => RequestAsync(HttpMethod.Get, $"keys/v/{i % Keys}", null))
        );

        async Task RequestAsync(HttpMethod method, string path, HttpContent? content)
        {
            using var request = new HttpRequestMessage(method, path) { Content = content };
            using var response = await http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, stop);
            await response.EnsureSuccessStatusCode().Content.CopyToAsync(Stream.Null, stop);
        }
    }

    public async Task RunLibraryAsync(IReadOnlyList<string> addresses)
    {
        var clients = await Task.WhenAll(
            Enumerable.Range(0, ClientsPerKind).Select(_ => FirecloudClient.ConnectAsync(addresses))
        );
        var values = (int)((await clients[0].GetLimitsAsync()).MaxTransactionBytes / ValueBytes);
        await Task.WhenAll(
            RepeatAsync("Transaction", i => clients[i % clients.Length].ExecuteAsync(CreateTransaction(i), stop)),
            RepeatAsync("Put", i => clients[i % clients.Length].PutAsync($"v/{i % Keys}", Value, cancellationToken: stop)),
            RepeatAsync("Get", i => clients[i % clients.Length].GetAsync($"v/{i % Keys}", stop)),
            RepeatAsync("Listing", i => clients[i % clients.Length].EntriesAsync("v/").Take(4).CountAsync(stop).AsTask()),
            RepeatAsync("Watch", i => clients[i % clients.Length].WatchAsync("v/").Take(20).CountAsync(stop).AsTask())
        );
        foreach (var client in clients)
            await client.DisposeAsync();

        Txn CreateTransaction(int number) =>
            new Txn().Then([.. Enumerable.Range(0, values).Select(i => TxnOperation.Put($"t/{number % Keys}/{i}", Value))]);
    }

    private static byte[] CreateRandomBytes(int count)
    {
        var bytes = new byte[count];
        new Random(1).NextBytes(bytes);
        return bytes;
    }

    private static byte[] Encode(params string[] arguments) => RespClient.EncodeCommand(arguments);

    private Task SendAsync(string kind, int port, Func<int, byte[]> createCommands)
    {
        byte[][] commands = [.. Enumerable.Range(0, 8).Select(i => (byte[])[.. createCommands(8 * i), .. Encode("QUIT")])];
        return RepeatAsync(kind, async i =>
        {
            await using var stream = await ConnectAsync(port);
            await stream.WriteAsync(commands[i % commands.Length], stop);
            var first = new byte[ErrorLength];
            var length = await stream.ReadAtLeastAsync(first, 1, cancellationToken: stop);
            await stream.CopyToAsync(Stream.Null, stop);
            if (first[0] == '-')
                throw new IOException(Encoding.ASCII.GetString(first, 0, length));
        });
    }

    // Sends commands without reading the responses.
    private Task HoldAsync(int port, int connections, byte[] commands) =>
        RepeatAsync(
            "Slow reader",
            async _ =>
            {
                await using var stream = await ConnectAsync(port);
                await stream.WriteAsync(commands, stop);
                await Task.Delay(TimeSpan.FromSeconds(10), stop);
            },
            connections
        );

    private async Task<NetworkStream> ConnectAsync(int port)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(IPAddress.Loopback, port, stop);
        return new NetworkStream(socket, ownsSocket: true);
    }

    private Task RepeatAsync(string kind, Func<int, Task> request, int clients = ClientsPerKind)
    {
        Successes.TryAdd(kind, 0);
        return Task.WhenAll(Enumerable.Range(0, clients).Select(client => Task.Run(() => RunClientAsync(client))));

        async Task RunClientAsync(int client)
        {
            for (var number = client; !stop.IsCancellationRequested; number += clients)
            {
                try
                {
                    await request(number);
                    Successes.AddOrUpdate(kind, 1, (_, count) => count + 1);
                }
                catch (Exception e)
                    when (e
                            is FirecloudException
                                or IOException
                                or SocketException
                                or HttpRequestException
                                or OperationCanceledException
                    )
                {
                    var error = $"{kind}: {string.Concat(e.Message.Where(c => !char.IsDigit(c)).Take(ErrorLength))}";
                    Failures.AddOrUpdate(error, 1, (_, count) => count + 1);
                    await Task.Delay(100);
                }
            }
        }
    }
}
