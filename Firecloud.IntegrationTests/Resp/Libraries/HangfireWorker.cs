using System.Globalization;
using Hangfire;
using Hangfire.Logging;
using Hangfire.Redis.StackExchange;
using StackExchange.Redis;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>
/// A Hangfire server that is the test assembly's entry point, so that a test can run it as a separate process and kill it.
/// </summary>
public static class HangfireWorker
{
    internal const string HangingMessage = "A job is hanging.";

    private static readonly Lock FileLock = new();
    private static string _file = "";
    private static bool _hangs;

    /// <summary>Processes jobs until the process is killed.</summary>
    /// <param name="arguments">The file for completed jobs, whether the first job hangs, and the ports of the nodes.</param>
    public static void Main(string[] arguments)
    {
        (_file, _hangs) = (arguments[0], bool.Parse(arguments[1]));
        var ports = Array.ConvertAll(arguments[2..], port => int.Parse(port, CultureInfo.InvariantCulture));
        GlobalConfiguration.Configuration.UseColouredConsoleLogProvider(LogLevel.Warn);
        using var connection = ConnectionMultiplexer.Connect(RedisOrFirecloud.GetFailoverOptions(ports));
        var second = TimeSpan.FromSeconds(1);
        using var server = new BackgroundJobServer(
            new BackgroundJobServerOptions { WorkerCount = _hangs ? 8 : 128, SchedulePollingInterval = second },
            new RedisStorage(connection, new RedisStorageOptions { FetchTimeout = second })
        );
        Thread.Sleep(Timeout.Infinite);
    }

    /// <summary>The job, which appends its number to the worker's file.</summary>
    [AutomaticRetry(DelaysInSeconds = [1])]
    public static void Run(int number)
    {
        if (Interlocked.Exchange(ref _hangs, false))
        {
            Console.WriteLine(HangingMessage);
            Thread.Sleep(Timeout.Infinite);
        }
        lock (FileLock)
            File.AppendAllText(_file, $"{number}\n");
    }
}
