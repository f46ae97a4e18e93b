using Firecloud.Bench.Load;
using StackExchange.Redis;

namespace Firecloud.Bench.Metrics;

/// <summary>Callers that share StackExchange.Redis connections, and send SET and GET.</summary>
/// <param name="title">The display name.</param>
/// <param name="readFraction">The fraction of the commands that are GET, from 0 to 1.</param>
internal sealed class MultiplexerLoad(string title, double readFraction) : RequestLoad(title)
{
    public int Connections { get; init; } = 1;

    protected override async Task<double> RunAsync(IRespStore store, TimeSpan time)
    {
        var (host, port) = store.GetEndpoint(0);
        var options = new ConfigurationOptions
        {
            EndPoints = { { host, port } },
            ConnectTimeout = 30_000,
            AsyncTimeout = 30_000,
        };
        var connections = await Task.WhenAll(
            Enumerable.Range(0, Connections).Select(_ => ConnectionMultiplexer.ConnectAsync(options))
        );
        try
        {
            return await MeasureAsync(
                Enumerable.Range(0, Callers).Select(i => connections[i % Connections].GetDatabase()),
                time,
                SendAsync
            );
        }
        finally
        {
            foreach (var connection in connections)
                await connection.DisposeAsync();
        }
    }

    private async ValueTask SendAsync(IDatabase database)
    {
        var key = Random.Shared.Next(Keys);
        try
        {
            var isDone =
                Random.Shared.NextDouble() < readFraction
                    ? (await database.StringGetAsync(Data.Key(key))).HasValue
                    : await database.StringSetAsync(Data.Key(key), Data.Value(key));
            Count(isDone ? null : "nil");
        }
        catch (Exception e) when (e is RedisException or RedisTimeoutException)
        {
            Count(e.Message);
        }
    }
}
