using System.Collections.Concurrent;
using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Bulk;

/// <summary>
/// A store under test that is preloaded once. Each measurement starts new servers on a copy of the preloaded data.
/// </summary>
internal abstract class BulkStore(string directory, BulkOptions options) : IAsyncDisposable
{
    protected const string Prefix = "bulk:0";

    /// <summary>The ratio of preloaded keys to keys that are added during a measurement.</summary>
    protected const int KeysPerAddedKey = 5;

    protected static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    private const int SampledKeys = 500;
    private const double IdleCores = 0.4;

    private readonly ConcurrentQueue<ServerProcess> _servers = [];
    private ServerProcess? _command;
    private Task? _loading;

    protected BulkOptions Options => options;

    /// <summary>Gets the keys and values. Keys that are added later are evenly interleaved with the preloaded keys.</summary>
    protected Dataset Data { get; } =
        new(options.Bytes, Prefix)
        {
            HasDistinctValues = true,
            Numbering = key => key < options.Keys ? 2 * key : (2 * KeysPerAddedKey * (key - options.Keys)) + 1,
        };

    protected IEnumerable<ServerProcess> Servers => _servers;

    /// <summary>Gets the running servers' data directory, which is deleted after each measurement.</summary>
    protected string RunDirectory => Path.Combine(directory, "run");

    protected string BackupFile => Path.Combine(directory, "keys.backup");

    private string LoadedDirectory => Path.Combine(directory, "loaded");

    /// <summary>Measures how long a member that starts without data takes to become ready.</summary>
    public abstract Task<Sample> RecoverAsync();

    public abstract Task<Sample> DeletePrefixAsync();

    public async Task<Sample> BackUpAsync()
    {
        await CopyLoadedDataAsync();
        await StartAsync();
        // Use the full time limit even for the baseline build, because the restore benchmark needs a complete backup file.
        var sample = await MeasureAsync(options.Keys, options.Limit, _ => WriteBackupAsync());
        var (bytes, minBytes) = (new FileInfo(BackupFile).Length, (long)options.Keys * options.Bytes);
        Require(bytes >= minBytes, $"The backup has {bytes} bytes, but the values alone have {minBytes}.");
        return sample;
    }

    public async Task<Sample> RestoreAsync()
    {
        if (!File.Exists(BackupFile))
        {
            await BackUpAsync();
            await StopAsync();
        }
        var sample = await RestoreBackupAsync();
        if (!sample.IsPartial)
            await VerifyAsync(options.Keys);
        return sample;
    }

    /// <summary>Kills all processes and deletes their data.</summary>
    public async Task StopAsync()
    {
        await KillCommandAsync();
        await Task.WhenAll(_servers.Select(server => server.KillAsync()));
        _servers.Clear();
        if (Directory.Exists(RunDirectory))
            Directory.Delete(RunDirectory, recursive: true);
    }

    public async ValueTask DisposeAsync() => await StopAsync();

    protected static void Require(bool condition, string failure)
    {
        if (!condition)
            throw new InvalidOperationException(failure);
    }

    /// <summary>Starts all members on the data in <see cref="RunDirectory"/>, and waits until they serve and are idle.</summary>
    protected abstract Task StartAsync();

    /// <summary>Starts an empty cluster, and writes all keys to all members.</summary>
    protected abstract Task LoadAsync();

    protected abstract Task WriteBackupAsync();

    protected abstract Task<Sample> RestoreBackupAsync();

    protected abstract Task<long> CountKeysAsync();

    protected abstract Task<byte[]?> GetAsync(int key);

    protected void AddServer(ServerProcess server) => _servers.Enqueue(server);

    protected async Task CopyLoadedDataAsync()
    {
        await (_loading ??= LoadAndSaveAsync());
        // RocksDB never modifies table and blob files, so hard links suffice for them.
        await RunCommandAsync(Command.Program("cp", "-al", LoadedDirectory, RunDirectory));
        foreach (var file in Directory.GetFiles(RunDirectory, "*", SearchOption.AllDirectories))
        {
            if (Path.GetExtension(file) is ".sst" or ".blob")
                continue;
            File.Delete(file);
            File.Copy(Path.Combine(LoadedDirectory, Path.GetRelativePath(RunDirectory, file)), file);
        }
        await RunCommandAsync(Command.Program("sync", "-f", RunDirectory));
    }

    /// <summary>Waits for a limited time until the servers have finished their compactions and JIT compilation.</summary>
    protected async Task SettleAsync(int maxSeconds = 10)
    {
        var interval = TimeSpan.FromSeconds(0.5);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed.TotalSeconds < maxSeconds; )
        {
            var before = GetCpuSeconds();
            await Task.Delay(interval);
            if (GetCpuSeconds() - before < IdleCores * interval.TotalSeconds)
                return;
        }
    }

    protected double GetCpuSeconds() => _servers.Sum(server => server.CpuSeconds);

    protected async Task RunCommandAsync(ProcessStartInfo info)
    {
        var command = _command = ServerProcess.Start(info);
        var exitCode = (await command.Exited).ExitCode;
        Require(
            exitCode == 0,
            $"{info.FileName} {string.Join(' ', info.ArgumentList)} exited with {exitCode}:\n{command.LogTail}"
        );
    }

    protected Task KillCommandAsync() => _command?.KillAsync() ?? Task.CompletedTask;

    /// <summary>Measures the speed and the peak memory of an operation.</summary>
    /// <param name="keys">The number of keys that the operation processes.</param>
    /// <param name="limit">The time after which the operation is stopped and its duration is extrapolated.</param>
    /// <param name="run">The operation.</param>
    /// <param name="countDone">A function that counts the processed keys, or null if reaching the limit is an error.</param>
    /// <param name="countsAtRest">True if the keys can be counted only after the operation has stopped.</param>
    protected async Task<Sample> MeasureAsync(
        long keys,
        TimeSpan limit,
        Func<CancellationToken, Task> run,
        Func<Task<long>>? countDone = null,
        bool countsAtRest = false
    )
    {
        using var stop = new CancellationTokenSource();
        var (sample, clock) = (new Sample(), Stopwatch.StartNew());
        var operation = run(stop.Token);
        // If the operation reaches the time limit, its rate is taken from the second half of the run, which excludes the startup
        // time and any initial burst.
        var halfway = (Seconds: 0.0, Done: 0L);
        double seconds;
        try
        {
            do
            {
                RecordMemory(sample);
                if (countDone is not null && !countsAtRest && halfway.Seconds == 0 && clock.Elapsed >= limit / 2)
                    halfway = (clock.Elapsed.TotalSeconds, await countDone());
            } while (!await operation.EndsWithinAsync(PollInterval) && clock.Elapsed < limit);
            (seconds, sample.IsPartial) = (clock.Elapsed.TotalSeconds, !operation.IsCompleted);
        }
        finally
        {
            await stop.CancelAsync();
            await KillCommandAsync();
        }
        if (sample.IsPartial)
        {
            var done = countDone is null ? 0 : Math.Min(keys, await countDone());
            Require(done > halfway.Done, $"No progress is measurable at the limit of {limit.TotalSeconds} s. Raise the limit.");
            sample[Quantities.KeysAtLimit] = done;
            seconds += (keys - done) * (seconds - halfway.Seconds) / (done - halfway.Done);
        }
        await operation.ConfigureAwait(sample.IsPartial ? ConfigureAwaitOptions.SuppressThrowing : ConfigureAwaitOptions.None);
        (sample[Quantities.Duration], sample[Quantities.KeyRate]) = (seconds, keys / seconds);
        return sample;
    }

    /// <summary>Updates the sample's peak memory values if the current usage is higher.</summary>
    /// <exception cref="InvalidOperationException">A server has exited.</exception>
    protected void RecordMemory(Sample sample)
    {
        foreach (var server in _servers)
        {
            if (!server.IsRunning)
                throw new InvalidOperationException($"A server has exited:\n{server.LogTail}");
            Record(Quantities.ServerMemory, server);
        }
        if (_command is { IsRunning: true } command)
            Record(Quantities.CommandMemory, command);

        void Record(string quantity, ServerProcess process)
        {
            try
            {
                sample[quantity] = Math.Max(sample.GetValueOrDefault(quantity), process.ResidentBytes / 1e6);
            }
            catch (Exception e) when (e is IOException or InvalidOperationException)
            {
                // The process has just exited.
            }
        }
    }

    /// <summary>Checks the number of keys, and the values of a random sample of the written keys.</summary>
    protected async Task VerifyAsync(int written, Func<int, bool>? isDeleted = null)
    {
        isDeleted ??= _ => false;
        var expected = written - Enumerable.Range(0, written).Count(isDeleted);
        var actual = await CountKeysAsync();
        Require(actual == expected, $"The store has {actual} keys instead of {expected}.");
        for (var i = 0; i < SampledKeys; i++)
        {
            var key = Random.Shared.Next(written);
            var value = await GetAsync(key);
            var isCorrect = isDeleted(key) ? value is null : value.AsSpan().SequenceEqual(Data.Value(key));
            Require(isCorrect, $"The key {Data.KeyText(key)} has a wrong value.");
        }
    }

    private async Task LoadAndSaveAsync()
    {
        var clock = Stopwatch.StartNew();
        await LoadAsync();
        await SettleAsync(maxSeconds: 60);
        await Task.WhenAll(_servers.Select(server => server.TerminateAsync()));
        _servers.Clear();
        Directory.Move(RunDirectory, LoadedDirectory);
        await Console.Error.WriteLineAsync($"      Loaded {options.Keys:n0} keys in {clock.Elapsed.TotalSeconds:f0} s");
    }
}
