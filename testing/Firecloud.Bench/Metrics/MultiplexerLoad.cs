using Firecloud.Bench.Stores;
using StackExchange.Redis;

namespace Firecloud.Bench.Metrics;

/// <summary>Callers that share one StackExchange.Redis connection. Each caller has one SET or GET in flight.</summary>
/// <param name="title">The display name.</param>
/// <param name="user">The user that logs in.</param>
/// <param name="writes">True to send SET, or false to send GET.</param>
internal sealed class MultiplexerLoad(string title, User user, bool writes) : RequestLoad(title)
{
    protected override async Task<double> RunAsync(int[] ports, TimeSpan time)
    {
        var options = new ConfigurationOptions
        {
            EndPoints = { { "127.0.0.1", ports[0] } },
            User = user.Name,
            Password = user.Password,
            ConnectTimeout = 30_000,
            AsyncTimeout = 30_000,
        };
        await using var connection = await ConnectionMultiplexer.ConnectAsync(options);
        return await MeasureAsync(Enumerable.Repeat(connection.GetDatabase(), Callers), time, SendAsync);
    }

    private async ValueTask SendAsync(IDatabase database)
    {
        var key = Random.Shared.Next(Keys);
        try
        {
            var isDone = writes
                ? await database.StringSetAsync(Data.Key(key), Data.Value(key))
                : (await database.StringGetAsync(Data.Key(key))).HasValue;
            Count(isDone ? null : "nil");
        }
        catch (Exception e) when (e is RedisException or RedisTimeoutException)
        {
            Count(e.Message);
        }
    }
}
