using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>The files to which workers append the number of each job that they have run, one for each line.</summary>
internal sealed class JobLog : IDisposable
{
    // The limit exceeds the delays with which libraries retry, and does not depend on the throughput of the machine.
    private static readonly TimeSpan MaxStall = TimeSpan.FromMinutes(2);

    private readonly WorkDirectory _directory = new();

    public string NewFile() => Path.Combine(_directory.Path, $"{Guid.NewGuid():N}");

    /// <summary>Returns one number for each run. An incomplete last line is ignored.</summary>
    public List<int> Read() =>
        [
            .. Directory
                .GetFiles(_directory.Path)
                .SelectMany(file => File.ReadAllText(file).Split('\n')[..^1])
                .Select(line => int.Parse(line, CultureInfo.InvariantCulture)),
        ];

    /// <summary>Waits until the jobs that have run satisfy a condition. Fails if a worker exits or no further job runs.</summary>
    public async Task UntilAsync(Predicate<HashSet<int>> condition, params ServerProcess[] workers)
    {
        var (count, stall) = (0, Stopwatch.StartNew());
        for (HashSet<int> jobs; !condition(jobs = [.. Read()]); await Task.Delay(200))
        {
            if (jobs.Count > count)
                (count, stall) = (jobs.Count, Stopwatch.StartNew());
            if (stall.Elapsed > MaxStall || !Array.TrueForAll(workers, worker => worker.IsRunning))
                Assert.Fail($"Only {count} jobs have run.\n{string.Join('\n', workers.Select(worker => worker.LogTail))}");
        }
    }

    public void Dispose() => _directory.Dispose();
}
