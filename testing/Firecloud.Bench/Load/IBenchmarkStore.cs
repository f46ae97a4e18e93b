using System.Diagnostics;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Load;

/// <summary>The running servers of a store.</summary>
internal interface IServerGroup : IAsyncDisposable
{
    /// <summary>Gets the server processes. The list is empty if a script has started the servers.</summary>
    IReadOnlyList<ServerProcess> Servers { get; }
}

/// <summary>A running store under test, together with the client used to access it.</summary>
internal interface IBenchmarkStore : IServerGroup
{
    /// <summary>Opens the given number of client connections.</summary>
    Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data);
}

/// <summary>Running servers that support the Redis protocol.</summary>
internal interface IRespServers : IServerGroup
{
    /// <summary>Gets the ports over which client connections are distributed.</summary>
    int[] Ports { get; }

    /// <summary>Gets the options with which redis-benchmark connects and logs in.</summary>
    string[] RedisBenchmarkOptions => [];
}

/// <summary>A store under test that supports the Redis protocol.</summary>
internal interface IRespStore : IBenchmarkStore, IRespServers
{
    /// <summary>Returns the address for the connection with the given number.</summary>
    (string Host, int Port) GetEndpoint(int connection) => ("127.0.0.1", Ports[connection % Ports.Length]);
}

internal static class Readiness
{
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(60);

    /// <summary>Polls a readiness check until it returns true.</summary>
    /// <exception cref="SetupException">A server exited, or the servers were not ready within one minute.</exception>
    public static async Task WaitAsync(string storeName, IEnumerable<ServerProcess> servers, Func<Task<bool>> ready)
    {
        var clock = Stopwatch.StartNew();
        Exception? lastError = null;
        while (true)
        {
            try
            {
                if (await ready())
                    return;
            }
            catch (Exception e) when (e is not SetupException)
            {
                // Errors are expected while the servers start, so the check is retried.
                lastError = e;
            }
            if (servers.FirstOrDefault(s => !s.IsRunning) is { } exited)
                throw new SetupException($"{storeName}: a server process exited.\n{exited.LogTail}");
            if (clock.Elapsed > MaxWait)
                throw new SetupException(
                    $"{storeName}: the servers were not ready within {MaxWait.TotalSeconds} s. {lastError?.Message}\n"
                        + servers.FirstOrDefault()?.LogTail
                );
            await Task.Delay(50);
        }
    }
}
