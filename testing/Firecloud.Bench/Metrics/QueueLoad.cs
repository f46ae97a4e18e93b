using System.Security.Cryptography;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Metrics;

/// <summary>A closed loop in which each connection alternately pushes a random job to its own queue and pops one.</summary>
/// <param name="backlog">The number of jobs that stay in each queue.</param>
internal sealed class QueueLoad(int backlog) : RequestLoad($"{Queues} queues, backlog of {backlog}")
{
    private const int Queues = 50;
    private const int JobCharacters = 40;

    protected override async Task<double> RunAsync(IRespStore store, TimeSpan time)
    {
        var queues = new List<(RespClient Client, string Key)>();
        try
        {
            for (var i = 0; i < Queues; i++)
            {
                var (host, port) = store.GetEndpoint(i);
                queues.Add((await RespClient.ConnectAsync(host, port), $"queue:{backlog}:{i}"));
                await FillAsync(queues[i].Client, queues[i].Key);
            }
            return await MeasureAsync(queues, time, queue => PushAndPopAsync(queue.Client, queue.Key));
        }
        finally
        {
            foreach (var (client, _) in queues)
                await client.DisposeAsync();
        }
    }

    private static string[] CreatePush(string key, long jobs) =>
        ["RPUSH", key, .. Enumerable.Range(0, (int)jobs).Select(_ => RandomNumberGenerator.GetHexString(JobCharacters))];

    private async Task FillAsync(RespClient client, string key)
    {
        var missing = backlog - (await client.ExecuteAsync(["LLEN", key], CancellationToken.None)).Number;
        if (missing > 0)
            await SendAsync(client, CreatePush(key, missing));
    }

    private async ValueTask PushAndPopAsync(RespClient client, string key)
    {
        await SendAsync(client, CreatePush(key, 1));
        await SendAsync(client, ["LPOP", key]);
    }

    private async Task SendAsync(RespClient client, string[] command)
    {
        var reply = await client.ExecuteAsync(command, CancellationToken.None);
        Count(reply.IsError || reply.IsNull ? reply.ToString() : null);
    }
}
