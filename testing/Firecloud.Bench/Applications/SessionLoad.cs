using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using StackExchange.Redis;

namespace Firecloud.Bench.Applications;

/// <summary>
/// Makes the same calls as ASP.NET Core's session middleware. Each request loads its session, and then either stores the changed
/// session or refreshes the expiration of the unchanged one.
/// </summary>
internal static class SessionLoad
{
    private const int Callers = 64;
    private const int SessionsPerCaller = 16;
    private const int SessionBytes = 500;

    private static readonly DistributedCacheEntryOptions IdleTimeout = new() { SlidingExpiration = TimeSpan.FromMinutes(20) };

    /// <summary>
    /// Creates a metric that measures the throughput of session reads against a server without TLS or authentication.
    /// </summary>
    public static Metric CreateMetric(Contender contender) =>
        Metric.Create<IRespStore>("requests that read a session", contender, (store, time) =>
            MeasureAsync(
                ConfigurationOptions.Parse($"127.0.0.1:{store.Ports[0]}"),
                WorkMeter.ForMaster(store),
                time,
                changes: false
            )
        );

    public static Task<Sample> MeasureAsync(SecureEndpoint endpoint, WorkMeter meter, TimeSpan time, bool changes) =>
        MeasureAsync(endpoint.CreateOptions(), meter, time, changes);

    private static async Task<Sample> MeasureAsync(ConfigurationOptions options, WorkMeter meter, TimeSpan time, bool changes)
    {
        using var cache = new RedisCache(new RedisCacheOptions { ConfigurationOptions = options });
        var callers = await Task.WhenAll(Enumerable.Range(0, Callers).Select(CreateSessionsAsync));
        return await meter.MeasureAsync(async () => (await Task.WhenAll(callers.Select(SendRequestsAsync))).Sum());

        async Task<Session[]> CreateSessionsAsync(int caller)
        {
            Session[] sessions = [.. Enumerable.Range(0, SessionsPerCaller).Select(i => new Session($"session-{caller}-{i}"))];
            foreach (var session in sessions)
                await StoreAsync(session);
            return sessions;
        }

        async Task<long> SendRequestsAsync(Session[] sessions)
        {
            long requests = 0;
            for (var clock = Stopwatch.StartNew(); clock.Elapsed < time; requests++)
            {
                var session = sessions[requests % SessionsPerCaller];
                var loaded = await cache.GetAsync(session.Key);
                if (!session.Data.AsSpan().SequenceEqual(loaded))
                    throw new InvalidDataException($"{session.Key} does not have the data that was stored last.");
                await (changes ? StoreAsync(session) : cache.RefreshAsync(session.Key));
            }
            return requests;
        }

        Task StoreAsync(Session session)
        {
            Random.Shared.NextBytes(session.Data);
            return cache.SetAsync(session.Key, session.Data, IdleTimeout);
        }
    }

    private sealed record Session(string Key)
    {
        public byte[] Data { get; } = new byte[SessionBytes];
    }
}
