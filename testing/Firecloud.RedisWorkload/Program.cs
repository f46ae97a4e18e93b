// Usage: Firecloud.RedisWorkload LIBRARY/(sentinel|cluster) FILE CA PASSWORD HOST:PORT...
//
// Runs the workload that DefaultClient.cs describes. It is a separate program, because the test process has already loaded
// another version of StackExchange.Redis.
using System.Security.Cryptography.X509Certificates;
using StackExchange.Redis;

var logFile = args[1];
var fileLock = new Lock();
var options = ConfigurationOptions.Parse($"{string.Join(',', args[4..])},ssl=true,user=app,password={args[3]}");
options.ServiceName = args[0].EndsWith("/sentinel", StringComparison.Ordinal) ? "firecloud" : null;
options.SslClientAuthenticationOptions = host =>
    new()
    {
        TargetHost = host,
        CertificateChainPolicy = new()
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            CustomTrustStore = { X509CertificateLoader.LoadCertificateFromFile(args[2]) },
            RevocationMode = X509RevocationMode.NoCheck,
        },
    };
await using var connection = await ConnectionMultiplexer.ConnectAsync(options);
var database = connection.GetDatabase();
await Task.WhenAll([
    .. "abcd".Select(counter => RepeatAsync($"{counter}", 20, _ => database.StringIncrementAsync($"app:{counter}"))),
    RepeatAsync("push", 50, PushAsync),
    RepeatAsync("pop", 10, async _ => (long)await database.ListRightPopAsync("app:jobs")),
]);

async Task<long> PushAsync(long job)
{
    await database.ListLeftPushAsync("app:jobs", job);
    return job;
}

async Task RepeatAsync(string worker, int pauseMs, Func<long, Task<long>> operation)
{
    for (var step = 1; ; step++)
    {
        var startMs = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        string result;
        try
        {
            result = $"{await operation(step)}";
        }
        catch (Exception e)
        {
            result = $"error {e.Message.ReplaceLineEndings(" ")}";
        }
        lock (fileLock)
            File.AppendAllText(logFile, $"{worker} {startMs} {DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()} {result}\n");
        await Task.Delay(pauseMs);
    }
}
