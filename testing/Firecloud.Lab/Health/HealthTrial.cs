using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Processes;
using static System.FormattableString;

namespace Firecloud.Lab.Health;

/// <summary>
/// Runs a <see cref="MixedLoad"/>, a backup and <c>firecloud doctor</c> during a scenario, and checks that an unhealthy node is
/// diagnosed and does not affect the clients of other nodes.
/// </summary>
internal sealed class HealthTrial : IAsyncDisposable
{
    private const double MaxSlowdown = 2;
    private const long MaxDiagnosisMs = 10_000;
    private const long DoctorStartUs = 2_000_000;
    private static readonly TimeSpan ClientPause = TimeSpan.FromMilliseconds(100);

    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentQueue<string> _missedTargets = new();
    private readonly ConcurrentQueue<string> _summary = new();
    private readonly FirecloudStore _store;
    private readonly FirecloudClient _library;
    private readonly Scenario _scenario;
    private readonly int[] _memberOfNode;
    private readonly MixedLoad _load;
    private Func<long> _nowUs = () => 0;
    private Task _running = Task.CompletedTask;

    private HealthTrial(FirecloudStore store, FirecloudClient library, Scenario scenario, int[] memberOfNode, TimeSpan timeout)
    {
        _store = store;
        _library = library;
        _scenario = scenario;
        _memberOfNode = memberOfNode;
        _load = new MixedLoad(store, library, memberOfNode, timeout);
    }

    public static async Task<HealthTrial> CreateAsync(
        FirecloudStore store,
        Scenario scenario,
        int[] memberOfNode,
        TimeSpan timeout
    )
    {
        var trial = new HealthTrial(store, await store.ConnectAsync(), scenario, memberOfNode, timeout);
        try
        {
            await trial._load.PrepareAsync();
            await trial.TakeBackupAsync(); // The first backup compiles code in this process and in the nodes.
            return trial;
        }
        catch (FirecloudException e)
        {
            await trial.DisposeAsync();
            throw new InvalidOperationException($"The data could not be loaded: {e.Message}", e);
        }
    }

    /// <param name="nowUs">A function that returns the time since the start of the scenario, in microseconds.</param>
    public void Start(Func<long> nowUs)
    {
        _nowUs = nowUs;
        var clients = _scenario.SaturatingClients;
        var load = Task.Run(() =>
            _load.RunAsync(Math.Max(1, clients), clients > 0 ? TimeSpan.Zero : ClientPause, nowUs, _stop.Token)
        );
        _running = Task.WhenAll([load, .. FaultPeriod.FindAll(_scenario).Select(ObserveAsync)]);
    }

    /// <summary>Stops the load and evaluates it.</summary>
    public async Task<(string Summary, string[] Problems, string[] MissedTargets)> StopAsync()
    {
        await _stop.CancelAsync();
        await _running;
        var periods = FaultPeriod.FindAll(_scenario);
        periods.ForEach(CheckOperations);
        if (periods.Count == 0)
            _summary.Enqueue($"{_load.Samples.Count(each => each.Sample.IsDone)} mixed operations");
        var expired = await _load.CountExpiredSessionsAsync();
        var wrong = _load.Samples.Where(each => each.Sample.Error == "wrong expiration").Take(1);
        string[] problems =
        [
            .. wrong.Select(each => each.Sample.Text),
            .. expired > 0 ? [$"{expired} sessions expired early"] : Array.Empty<string>(),
        ];
        return (string.Join(", ", _summary), problems, [.. _missedTargets]);
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _library.DisposeAsync();
        _stop.Dispose();
    }

    // Both intervals contain the same commands, so that their latencies are comparable.
    private Task ObserveAsync(FaultPeriod period) =>
        Task.WhenAll(
            CheckDoctorAsync(period.Node, period.Faulty, findings =>
                findings.Contains(_scenario.Diagnosis!, StringComparison.Ordinal)
            ),
            CheckBackupAsync(period.Faulty),
            CheckDoctorAsync(period.Node, period.Recovered, findings => findings.Length == 0),
            CheckBackupAsync(period.Recovered)
        );

    // The command starts before the interval, because its start takes the CPU from the nodes.
    private async Task CheckDoctorAsync(int node, Interval interval, Predicate<string> isExpected)
    {
        await DelayUntilAsync(interval.FromUs - DoctorStartUs);
        var deadlineUs = interval.FromUs + ((MaxDiagnosisMs - FaultPeriod.GraceMs) * 1000);
        string findings;
        do
        {
            findings = await _store.RunDoctorAsync(_memberOfNode[node]);
        } while (!isExpected(findings) && _nowUs() < deadlineUs);
        if (_nowUs() >= deadlineUs)
            _missedTargets.Enqueue($"doctor reported '{findings}' for node {Scenario.NodeNames[node]} at {_nowUs() / 1000} ms");
    }

    // The backup must end within the interval, because it could otherwise succeed by outlasting the fault.
    private async Task CheckBackupAsync(Interval interval)
    {
        await DelayUntilAsync(interval.FromUs);
        var result = await TakeBackupAsync();
        if (result.Error is not null || _nowUs() > interval.ToUs)
            _missedTargets.Enqueue(
                $"the backup that had to succeed by {interval.ToUs / 1000} ms ended at {_nowUs() / 1000} ms: {result.Error ?? "done"} {result.Text}"
            );
    }

    private async Task<LabResult> TakeBackupAsync()
    {
        using var directory = new WorkDirectory();
        return await LabResult.OfAsync(() => FirecloudBackup.BackupAsync(_library, Path.Combine(directory.Path, "backup")));
    }

    private void CheckOperations(FaultPeriod period)
    {
        var name = Scenario.NodeNames[period.Node];
        var worst = 0.0;
        var ofHealthyNodes = _load.Samples.Where(each => each.Sample.Client != period.Node);
        foreach (var group in ofHealthyNodes.GroupBy(each => each.Operation, each => each.Sample))
        {
            var faulty = StartedIn(group, period.Faulty);
            var recovered = StartedIn(group, period.Recovered);
            if (faulty.Concat(recovered).FirstOrDefault(sample => !sample.IsDone) is { } failed)
                _missedTargets.Enqueue($"a {group.Key} failed at {failed.CallUs / 1000} ms: {failed.Error} {failed.Text}");
            var slowdown = GetMedianMs(faulty) / GetMedianMs(recovered);
            if (slowdown is double.NaN or > MaxSlowdown)
                _missedTargets.Enqueue(
                    Invariant(
                        $"the median {group.Key} took {GetMedianMs(faulty):0.0} ms instead of {GetMedianMs(recovered):0.0} ms while node {name} was unhealthy"
                    )
                );
            worst = Math.Max(worst, slowdown);
        }
        _summary.Enqueue(Invariant($"worst median {worst:0.00}× with {name} unhealthy"));
    }

    private static List<Sample> StartedIn(IEnumerable<Sample> samples, Interval interval) =>
        [.. samples.Where(sample => sample.CallUs >= interval.FromUs && sample.CallUs < interval.ToUs)];

    private static double GetMedianMs(List<Sample> samples) =>
        samples.Count == 0
            ? double.NaN
            : samples.Select(s => s.ReturnUs - s.CallUs).Order().ElementAt(samples.Count / 2) / 1000.0;

    private Task DelayUntilAsync(long us) => Task.Delay(TimeSpan.FromMicroseconds(Math.Max(0, us - _nowUs())), _stop.Token);
}
