using System.Globalization;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using StackExchange.Redis;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>An operation of a <see cref="DefaultClient"/>.</summary>
/// <param name="Worker">The name of a counter, "push" or "pop".</param>
/// <param name="StartMs">The start time in Unix milliseconds.</param>
/// <param name="EndMs">The end time in Unix milliseconds.</param>
/// <param name="Result">The value of the counter, the number of the job, 0 for an empty queue, or an error message.</param>
internal sealed record ClientOperation(string Worker, long StartMs, long EndMs, string Result)
{
    /// <summary>Gets the result as a number, or null if the operation failed.</summary>
    public long? Value { get; } = long.TryParse(Result, CultureInfo.InvariantCulture, out var value) ? value : null;
}

/// <summary>The servers to which a <see cref="DefaultClient"/> connects.</summary>
/// <param name="IsCluster">True for Redis Cluster listeners, and false for Sentinels.</param>
/// <param name="Addresses">The listeners, as host:port.</param>
/// <param name="Password">The password of the user "app".</param>
/// <param name="Pki">The issuer of the servers' certificates.</param>
internal sealed record ClientTarget(bool IsCluster, string[] Addresses, string Password, TestPki Pki);

/// <summary>
/// Runs a Redis library with no settings other than the addresses, a login and TLS. Four workers increment a counter each, one
/// pushes numbered jobs, and one pops them. Each appends its operations to a file, one <see cref="ClientOperation"/> per line.
/// </summary>
internal sealed class DefaultClient : IAsyncDisposable
{
    public static readonly string[] Counters = ["a", "b", "c", "d"];

    private static readonly string WorkloadDll = Path.Combine(
        Command.Root,
        "testing/Firecloud.RedisWorkload",
        Path.GetRelativePath(Path.Combine(Command.Root, "Firecloud.IntegrationTests"), AppContext.BaseDirectory),
        "Firecloud.RedisWorkload.dll"
    );

    private readonly WorkDirectory _directory = new();
    private readonly Lock _fileLock = new();
    private IAsyncDisposable? _library;
    private volatile bool _isDisposed;

    private string LogFile => Path.Combine(_directory.Path, "operations");

    public static async Task<DefaultClient> StartAsync(string library, ClientTarget target)
    {
        var client = new DefaultClient();
        await File.WriteAllTextAsync(client.LogFile, "");
        client._library = library switch
        {
            "StackExchange.Redis" => await client.StartStackExchangeAsync(target),
            "StackExchange.Redis 2.7" => StartScript("dotnet", WorkloadDll),
            // In cluster mode, the redis-py 4.3 of Debian 12 cannot reload the topology while its first startup node is down.
            "redis-py" when target.IsCluster => StartScript(Prerequisites.CondaPython, "defaults.py"),
            "redis-py" => StartScript(Prerequisites.SystemPython, "defaults.py"),
            "redis-rb" => StartScript("ruby", "defaults.rb"),
            _ => StartScript("node", "defaults.mjs"),
        };
        return client;

        ServerProcess StartScript(string interpreter, string script)
        {
            var path = Path.Combine(Prerequisites.ClientsDirectory, script);
            var mode = target.IsCluster ? "cluster" : "sentinel";
            string[] arguments =
            [
                path,
                $"{library}/{mode}",
                client.LogFile,
                target.Pki.RootFile,
                target.Password,
                .. target.Addresses,
            ];
            return ServerProcess.Start(Command.Program(interpreter, arguments));
        }
    }

    public ClientOperation[] ReadOperations() =>
        [.. File.ReadAllText(LogFile).Split('\n')[..^1].Select(line => line.Split(' ', 4)).Select(Parse)];

    /// <summary>Waits until every worker has completed an operation that it has started after the given time.</summary>
    /// <returns>The time that this took in milliseconds, or null if it took longer than the limit.</returns>
    public async Task<long?> MeasureRecoveryAsync(long sinceMs, TimeSpan limit)
    {
        while (FailoverProbes.NowMs - sinceMs < limit.TotalMilliseconds)
        {
            await Task.Delay(500);
            var first = ReadOperations()
                .Where(each => each.StartMs > sinceMs && each.Value is not null)
                .DistinctBy(each => each.Worker)
                .ToList();
            if (first.Count == Counters.Length + 2)
                return first.Max(each => each.EndMs) - sinceMs;
        }
        return null;
    }

    /// <summary>Lists the keys of a Redis Cluster. A script does so when it finds a request file.</summary>
    public async Task<string[]> ScanAsync()
    {
        if (_library is ConnectionMultiplexer connection)
        {
            var primaries = connection.GetServers().Where(server => server is { IsConnected: true, IsReplica: false });
            return await primaries
                .ToAsyncEnumerable()
                .SelectMany(server => server.KeysAsync())
                .Select(key => key.ToString())
                .ToArrayAsync();
        }
        await File.WriteAllTextAsync($"{LogFile}.scan", "");
        await Polling.UntilAsync(() => !File.Exists($"{LogFile}.scan"), ToString);
        return await File.ReadAllLinesAsync($"{LogFile}.keys");
    }

    public override string ToString() => $"{ReadOperations().LastOrDefault()}\n{(_library as ServerProcess)?.LogTail}";

    public async ValueTask DisposeAsync()
    {
        lock (_fileLock)
            _isDisposed = true;
        await _library!.DisposeAsync();
        _directory.Dispose();
    }

    private static ClientOperation Parse(string[] fields) =>
        new(
            fields[0],
            long.Parse(fields[1], CultureInfo.InvariantCulture),
            long.Parse(fields[2], CultureInfo.InvariantCulture),
            fields[3]
        );

    private async Task<IAsyncDisposable> StartStackExchangeAsync(ClientTarget target)
    {
        var options = ConfigurationOptions.Parse(
            $"{string.Join(',', target.Addresses)},ssl=true,user=app,password={target.Password}"
        );
        options.ServiceName = target.IsCluster ? null : "firecloud";
        options.SslClientAuthenticationOptions = _ => target.Pki.CreateClientOptions();
        var connection = await ConnectionMultiplexer.ConnectAsync(options);
        var database = connection.GetDatabase();
        foreach (var counter in Counters)
            Repeat(counter, 20, _ => database.StringIncrementAsync($"app:{counter}"));
        Repeat("push", 50, async job =>
        {
            await database.ListLeftPushAsync("app:jobs", job);
            return job;
        });
        Repeat("pop", 10, async _ => (long)await database.ListRightPopAsync("app:jobs"));
        return connection;
    }

    private void Repeat(string worker, int pauseMs, Func<long, Task<long>> operation) =>
        _ = Task.Run(async () =>
        {
            for (var step = 1; !_isDisposed; step++)
            {
                var startMs = FailoverProbes.NowMs;
                try
                {
                    Log(worker, startMs, $"{await operation(step)}");
                }
                catch (Exception e)
                {
                    Log(worker, startMs, $"error {e.Message.ReplaceLineEndings(" ")}");
                }
                await Task.Delay(pauseMs);
            }
        });

    private void Log(string worker, long startMs, string result)
    {
        lock (_fileLock)
        {
            if (!_isDisposed)
                File.AppendAllText(LogFile, $"{worker} {startMs} {FailoverProbes.NowMs} {result}\n");
        }
    }
}
