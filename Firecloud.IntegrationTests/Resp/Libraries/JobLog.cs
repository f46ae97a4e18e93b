using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>
/// Tracks completed jobs. Each worker appends the number of every job that it runs to a file, one number per line.
/// </summary>
internal sealed class JobLog : IDisposable
{
    // The maximum time to wait for one more job to complete. It is longer than the retry delays of the job libraries.
    private static readonly TimeSpan MaxStall = TimeSpan.FromMinutes(2);

    private readonly WorkDirectory _directory = new();

    public string NewFile() => Path.Combine(_directory.Path, $"{Guid.NewGuid():N}");

    /// <summary>
    /// Returns the job number of every recorded execution, including duplicates. An incomplete last line is ignored.
    /// </summary>
    public List<int> Read() =>
        [
            .. Directory
                .GetFiles(_directory.Path)
                .SelectMany(file => File.ReadAllText(file).Split('\n')[..^1])
                .Select(line => int.Parse(line, CultureInfo.InvariantCulture)),
        ];

    /// <summary>
    /// Waits until the set of completed jobs satisfies a condition. Fails if a worker exits or progress stalls.
    /// </summary>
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
