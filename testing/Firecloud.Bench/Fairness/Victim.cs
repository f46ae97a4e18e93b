using System.Diagnostics;
using System.Threading.Channels;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Fairness;

/// <summary>
/// Simulates the victim of an attack by sending one kind of request at a fixed rate. If all sessions are busy, a request waits
/// and its latency includes that wait, so a stall counts once for every request that it delays.
/// </summary>
internal sealed class Victim : IAsyncDisposable
{
    private const int Sessions = 4;

    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(10);

    // This timeout exceeds the nodes' request timeout, so that the report shows a node's error rather than a client timeout.
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(6);

    private readonly Channel<VictimSession> _idle = Channel.CreateUnbounded<VictimSession>();
    private readonly Probe _probe;

    /// <param name="cluster">The cluster that receives the requests.</param>
    /// <param name="probe">The request to send.</param>
    /// <param name="index">The index of the probe within its attack, which selects the keys.</param>
    public Victim(MultiUserCluster cluster, Probe probe, int index)
    {
        _probe = probe;
        for (var session = 0; session < Sessions; session++)
            _idle.Writer.TryWrite(new VictimSession(cluster, GetKey(index, session)));
    }

    /// <summary>Returns the commands that preload the victim's keys for the given number of probes.</summary>
    public static IEnumerable<string[]> Preload(int probes) =>
        from probe in Enumerable.Range(0, probes)
        from session in Enumerable.Range(0, Sessions)
        select new[] { "SET", GetKey(probe, session), new string('v', 100) };

    /// <summary>Sends requests for the given time, and waits until all of them have completed or timed out.</summary>
    /// <returns>The 99th percentile of the latency in milliseconds, including failed requests, and the failures.</returns>
    public async Task<(double P99, OutcomeCounts Failures)> MeasureAsync(TimeSpan time)
    {
        var (requests, failures) = (new List<Task<double>>(), new OutcomeCounts());
        using var timer = new PeriodicTimer(Interval);
        var clock = Stopwatch.StartNew();
        do
        {
            requests.Add(SendAsync(failures));
        } while (await timer.WaitForNextTickAsync() && clock.Elapsed < time);
        return (Spread.Percentile(await Task.WhenAll(requests), 99), failures);
    }

    public async ValueTask DisposeAsync()
    {
        while (_idle.Reader.TryRead(out var session))
            await session.DisposeAsync();
    }

    private static string GetKey(int probe, int session) => $"victim:{probe}:{session}";

    private async Task<double> SendAsync(OutcomeCounts failures)
    {
        var start = Stopwatch.GetTimestamp();
        using var timeout = new CancellationTokenSource(Timeout);
        VictimSession? session = null;
        string outcome;
        try
        {
            session = await _idle.Reader.ReadAsync(timeout.Token);
            outcome = await _probe.SendAsync(session, timeout.Token);
        }
        catch (Exception e) when (e is OperationCanceledException || Attacker.GetOutcome(e) is not null)
        {
            outcome = Attacker.GetOutcome(e) ?? "timeout";
            if (session is not null)
                await session.DisposeAsync();
        }
        var latency = Stopwatch.GetElapsedTime(start);
        if (session is not null)
            _idle.Writer.TryWrite(session);
        if (outcome != OutcomeCounts.Ok)
            failures.Add(outcome);
        return latency.TotalMilliseconds;
    }
}
