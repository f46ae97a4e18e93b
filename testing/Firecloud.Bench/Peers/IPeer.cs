using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Testing;

namespace Firecloud.Bench.Peers;

/// <summary>A store that runs, and how clients reach it.</summary>
internal interface IPeer : IAsyncDisposable
{
    /// <summary>The processes that serve; none where they are threads of this one.</summary>
    IReadOnlyList<ServerProcess> Servers { get; }

    /// <summary>Puts under way while the store is filled.</summary>
    int FillDepth => 1024;

    /// <summary>Opens connections, which are closed together.</summary>
    Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data);
}

/// <summary>A store that any client of Redis can ask.</summary>
internal interface IRespPeer : IPeer
{
    /// <summary>Ports on this machine over which its clients are spread.</summary>
    int[] Ports { get; }
}

internal static class Patience
{
    private static readonly TimeSpan Most = TimeSpan.FromSeconds(60);

    /// <summary>Waits until servers are ready.</summary>
    /// <exception cref="SetupException">One has ended, or it takes more than a minute.</exception>
    public static async Task UntilAsync(string what, IEnumerable<ServerProcess> servers, Func<Task<bool>> ready)
    {
        var clock = Stopwatch.StartNew();
        while (true)
        {
            try
            {
                if (await ready())
                    return;
            }
            catch (Exception e) when (e is not SetupException && clock.Elapsed < Most)
            {
                // Not yet.
            }
            if (servers.FirstOrDefault(s => !s.IsRunning) is { } ended)
                throw new SetupException($"{what}: a server has ended.\n{ended.LastWords}");
            if (clock.Elapsed > Most)
                throw new SetupException(
                    $"{what}: not ready within {Most.TotalSeconds} s.\n{servers.FirstOrDefault()?.LastWords}"
                );
            await Task.Delay(50);
        }
    }
}
