using System.Collections.Concurrent;
using System.Security.Cryptography;
using Firecloud.Client;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Stores;

namespace Firecloud.Lab.Health;

/// <summary>Runs the common commands of an application at every node and through the .NET client, and times them.</summary>
internal sealed class MixedLoad(FirecloudStore store, FirecloudClient library, int[] memberOfNode, TimeSpan timeout)
{
    private const int Keys = 2000;
    private const int ValueBytes = 2000;
    private const int Sessions = 1000;
    private const int KeysPerBatch = 500;

    // Each command has one placeholder for a random key and one for the name of the client.
    private static readonly (string Name, string[] Commands)[] RedisOperations =
    [
        ("get", ["GET data/{key}"]),
        ("put", ["SET put/{client} value"]),
        ("transaction", ["MULTI", "SET data/{key} {client}", "INCR count/{client}", "EXEC"]),
        ("queue", ["RPUSH queue/{client} job", "LPOP queue/{client}"]),
        ("scan", ["SCAN 0 MATCH data/{key}* COUNT 10"]),
    ];

    private readonly ConcurrentQueue<(string Operation, Sample Sample)> _samples = new();

    /// <summary>Gets the completed operations. The client index is that of a <see cref="Sample"/>.</summary>
    public IEnumerable<(string Operation, Sample Sample)> Samples => _samples;

    private static IEnumerable<StoreKey> SessionKeys => Enumerable.Range(0, Sessions).Select(i => (StoreKey)$"session/{i}");

    /// <summary>Writes 4 MB of data, and sessions that expire in an hour.</summary>
    public async Task PrepareAsync()
    {
        var patient = library.WithTimeout(TimeSpan.FromMinutes(1));
        foreach (var batch in Enumerable.Range(0, Keys).Chunk(KeysPerBatch))
            await Task.WhenAll(batch.Select(i => patient.PutAsync($"data/{i}", RandomNumberGenerator.GetBytes(ValueBytes))));
        await Task.WhenAll(SessionKeys.Select(key => patient.PutAsync(key, "session", TimeSpan.FromHours(1))));
    }

    public async Task<int> CountExpiredSessionsAsync() => (await library.GetManyAsync(SessionKeys)).Count(entry => entry is null);

    /// <summary>Runs the clients until the token is canceled.</summary>
    /// <param name="clientsPerNode">The number of Redis clients at each node.</param>
    /// <param name="pause">The pause after each operation of a client.</param>
    /// <param name="nowUs">A function that returns the time since the start of the scenario, in microseconds.</param>
    /// <param name="stop">A token that stops the clients.</param>
    public Task RunAsync(int clientsPerNode, TimeSpan pause, Func<long> nowUs, CancellationToken stop)
    {
        var nodes = memberOfNode.Length;
        return Task.WhenAll([RunLibraryAsync(), .. Enumerable.Range(0, nodes * clientsPerNode).Select(RunRedisAsync)]);

        async Task RunRedisAsync(int number)
        {
            await using var client = store.CreateNodeClient(memberOfNode[number % nodes]);
            await RepeatAsync(
                number % nodes,
                [
                    .. RedisOperations.Select(each =>
                        CreateOperation(each.Name, execute => SendAsync(execute, each.Commands, number))
                    ),
                    CreateOperation("expiration", execute => CheckTimeToLiveAsync(execute, $"expiring/{number}")),
                ]
            );

            Operation CreateOperation(string name, Func<RespLabClient.Execute, Task<LabResult>> commands) =>
                new(name, () => client.RunAsync(commands, timeout));
        }

        Task RunLibraryAsync()
        {
            var client = library.WithTimeout(timeout);
            return RepeatAsync(
                nodes,
                [
                    new(".NET get", () => LabResult.OfAsync(() => client.GetAsync($"data/{Random.Shared.Next(Keys)}"))),
                    new(".NET put", () => LabResult.OfAsync(() => client.PutAsync("put/library", "value"))),
                    new(".NET batch", () =>
                        LabResult.OfAsync(() => client.PutManyAsync([new("pair/0", "a"), new("pair/1", "b")]))
                    ),
                ]
            );
        }

        async Task RepeatAsync(int client, Operation[] operations)
        {
            for (; !stop.IsCancellationRequested; await Task.Delay(pause, CancellationToken.None))
            {
                var operation = operations[Random.Shared.Next(operations.Length)];
                var callUs = nowUs();
                var result = await operation.RunAsync();
                _samples.Enqueue((operation.Name, new Sample(client, callUs, nowUs(), result.Error, false, result.Text)));
            }
        }
    }

    private static async Task<LabResult> SendAsync(RespLabClient.Execute execute, string[] commands, int client)
    {
        var key = Random.Shared.Next(Keys);
        foreach (var command in commands)
        {
            var reply = await execute(command.Replace("{key}", $"{key}").Replace("{client}", $"{client}").Split(' '));
            if (reply.IsError)
                return RespLabClient.ToFailure(reply);
        }
        return LabResult.Done(TestSupport.Checker.Response.Written());
    }

    // The expiration time is compared with this process's clock, which is always correct.
    private async Task<LabResult> CheckTimeToLiveAsync(RespLabClient.Execute execute, string key)
    {
        const int Seconds = 20;
        var earliest = DateTimeOffset.UtcNow.ToUnixTimeSeconds() + Seconds - 1;
        var reply = await execute("SET", key, "value", "EX", $"{Seconds}");
        if (!reply.IsError)
            reply = await execute("EXPIRETIME", key);
        if (reply.IsError)
            return RespLabClient.ToFailure(reply);
        return reply.Number >= earliest && reply.Number <= earliest + timeout.TotalSeconds + 3
            ? LabResult.Done(TestSupport.Checker.Response.Written())
            : LabResult.Refused("wrong expiration", $"The key expires at {reply.Number} instead of {earliest + 1}.");
    }

    private sealed record Operation(string Name, Func<Task<LabResult>> RunAsync);
}
