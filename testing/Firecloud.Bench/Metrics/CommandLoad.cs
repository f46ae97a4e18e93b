using Firecloud.Bench.Load;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Metrics;

/// <summary>A closed loop in which each connection sends a pipeline of requests and waits for all replies.</summary>
/// <param name="title">The display name.</param>
/// <param name="createRequest">A function that returns the commands of one request, given a random key number.</param>
internal sealed class CommandLoad(string title, Func<int, string[][]> createRequest) : RequestLoad(title)
{
    public static readonly string Value = new('v', Workload.DefaultBytes);

    // Pipelines are encoded in advance, because the nodes share the processor with the benchmark.
    private byte[][]? _pipelines;

    public int Connections { get; init; } = Callers;

    /// <summary>Gets the number of requests in a pipeline.</summary>
    public int Depth { get; init; } = 1;

    /// <summary>
    /// Gets a value indicating whether each request is generated when it is sent, instead of being taken from a pre-encoded set.
    /// </summary>
    public bool EncodesEachRequest { get; init; }

    /// <summary>Creates a load in which each connection has one two-key transaction in flight.</summary>
    public static CommandLoad CreateExec()
    {
        return new CommandLoad("EXEC, 1 per connection", CreateTransaction);

        static string[][] CreateTransaction(int key) =>
            [
                ["MULTI"],
                ["SET", $"left:{key}", Value],
                ["SET", $"right:{key}", Value],
                ["EXEC"],
            ];
    }

    /// <summary>Creates an MSET of ten consecutive keys.</summary>
    public static string[][] CreateMset(int first) =>
        [
            ["MSET", .. Enumerable.Range(first, 10).SelectMany(key => (string[])[Data.KeyText(key % Keys), Value])],
        ];

    protected override async Task<double> RunAsync(IRespStore store, TimeSpan time)
    {
        _pipelines ??= [.. Enumerable.Range(0, Keys / Depth).Select(_ => EncodePipeline())];
        var replies = createRequest(0).Length;
        var clients = new List<RespClient>();
        try
        {
            for (var i = 0; i < Connections; i++)
            {
                var (host, port) = store.GetEndpoint(i);
                clients.Add(await RespClient.ConnectAsync(host, port));
            }
            return await MeasureAsync(clients, time, client => SendPipelineAsync(client, replies));
        }
        finally
        {
            foreach (var client in clients)
                await client.DisposeAsync();
        }
    }

    private byte[] EncodePipeline() =>
        [
            .. Enumerable
                .Range(0, Depth)
                .SelectMany(_ => createRequest(Random.Shared.Next(Keys)))
                .SelectMany(RespClient.EncodeCommand),
        ];

    private async ValueTask SendPipelineAsync(RespClient client, int repliesPerRequest)
    {
        var pipeline = EncodesEachRequest ? EncodePipeline() : _pipelines![Random.Shared.Next(_pipelines.Length)];
        await client.SendAsync(pipeline, CancellationToken.None);
        for (var request = 0; request < Depth; request++)
        {
            var reply = (await client.ReadAsync(repliesPerRequest, CancellationToken.None))[^1];
            Count(reply.IsError || reply.IsNull || reply.Items.Any(item => item.IsError) ? reply.ToString() : null);
        }
    }
}
