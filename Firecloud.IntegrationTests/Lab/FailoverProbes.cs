using System.Globalization;
using Firecloud.IntegrationTests.Docs;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Hangfire;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Runs each Redis library with the settings of docs/guides/redis-clients.md. Every library starts an operation or a job four
/// times per second, and logs the start and end times of those that succeed.
/// </summary>
public sealed class FailoverProbes : IAsyncDisposable
{
    private static readonly Lock FileLock = new();
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(250);

    private readonly WorkDirectory _directory = new();
    private readonly List<(string Name, ServerProcess Process)> _processes = [];
    private readonly Stack<IDisposable> _clients = [];
    private readonly List<string> _names = [];
    private volatile bool _isDisposed;

    internal static long NowMs => DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();

    /// <summary>Records a successful operation. Hangfire runs this method as a job.</summary>
    [AutomaticRetry(Attempts = 0)]
    public static void Log(string path, long startedMs)
    {
        lock (FileLock)
            File.AppendAllText(path, $"{startedMs} {NowMs}\n");
    }

    public async ValueTask DisposeAsync()
    {
        _isDisposed = true;
        foreach (var (_, process) in _processes)
            await process.DisposeAsync();
        while (_clients.TryPop(out var client))
            client.Dispose();
        _directory.Dispose();
    }

    /// <summary>Starts all libraries.</summary>
    /// <param name="route">Either "sentinel" or "proxy".</param>
    /// <param name="addresses">The addresses of the Sentinels or of the proxy.</param>
    internal async Task StartAsync(string route, string[] addresses)
    {
        Start(Prerequisites.SystemPython, "failover.py", "redis-py");
        Start(Prerequisites.SystemPython, "failover.py", "celery", "celery-worker");
        Start("node", "failover.mjs", "ioredis");
        Start("node", "failover.mjs", "node-redis");
        Start("ruby", "failover.rb", "sidekiq", "sidekiq-worker");
        var options = RedisClientSettings.Create(string.Join(',', addresses));
        if (route != "sentinel")
            options.ServiceName = null;
        var connection = await RedisClientSettings.ConnectAsync(options);
        _clients.Push(connection);
        Repeat($"StackExchange.Redis {route}", (path, startedMs) =>
        {
            connection.GetDatabase().StringIncrement("stackexchange");
            Log(path, startedMs);
        });
        var (storage, server) = RedisClientSettings.StartHangfire(connection, $"{route}:");
        _clients.Push(server);
        var jobs = new BackgroundJobClient(storage) { RetryAttempts = 0 };
        Repeat($"Hangfire {route}", (path, startedMs) => jobs.Enqueue(() => Log(path, startedMs)));

        void Start(string interpreter, string script, params string[] roles)
        {
            var name = $"{roles[0]} {route}";
            _names.Add(name);
            foreach (var role in roles)
            {
                string[] arguments =
                [
                    Path.Combine(Prerequisites.ClientsDirectory, script),
                    role,
                    route,
                    GetPath(name),
                    .. addresses,
                ];
                _processes.Add((name, ServerProcess.Start(Command.Program(interpreter, arguments))));
            }
        }
    }

    /// <summary>Returns the time until each library completes an operation that it has started after the given time.</summary>
    /// <returns>The times in milliseconds, with null for a library that has not recovered within the limit.</returns>
    internal async Task<Dictionary<string, long?>> MeasureAsync(long sinceMs, TimeSpan limit)
    {
        await Polling.UntilAsync(
            () => NowMs - sinceMs > limit.TotalMilliseconds || _names.TrueForAll(name => FindEnd(name, sinceMs) is not null),
            "The measurement did not end."
        );
        Assert.All(_processes, each => Assert.True(each.Process.IsRunning, $"{each.Name} has exited: {each.Process.LogTail}"));
        return _names.ToDictionary(name => name, name => FindEnd(name, sinceMs) - sinceMs);
    }

    internal string GetOutput(string name) =>
        string.Join('\n', _processes.Where(each => each.Name == name).Select(each => each.Process.LogTail));

    private string GetPath(string name) => Path.Combine(_directory.Path, name.Replace(' ', '-'));

    private long? FindEnd(string name, long sinceMs) =>
        (File.Exists(GetPath(name)) ? File.ReadAllText(GetPath(name)).Split('\n')[..^1] : [])
            .Select(line => Array.ConvertAll(line.Split(' '), text => long.Parse(text, CultureInfo.InvariantCulture)))
            .Where(times => times[0] > sinceMs)
            .Min(times => (long?)times[1]);

    private void Repeat(string name, Action<string, long> operation)
    {
        _names.Add(name);
        new Thread(() =>
        {
            for (; !_isDisposed; Thread.Sleep(Interval))
            {
                try
                {
                    operation(GetPath(name), NowMs);
                }
                catch (Exception e) when (e is RedisException or TimeoutException or BackgroundJobClientException || _isDisposed)
                {
                    // The log shows the failure as a gap.
                }
            }
        })
        {
            IsBackground = true,
        }.Start();
    }
}
