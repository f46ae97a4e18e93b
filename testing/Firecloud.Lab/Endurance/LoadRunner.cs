using Firecloud.Client;
using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Lab.Endurance;

/// <summary>Paces the workloads, and records the latency or the error of each of their operations.</summary>
/// <param name="cluster">The cluster.</param>
/// <param name="client">The .NET client that lives as long as the run.</param>
/// <param name="log">The log of the run.</param>
/// <param name="rate">The total number of steps per second across all workloads.</param>
/// <param name="end">A token that is canceled when the load ends.</param>
internal sealed class LoadRunner(SecureCluster cluster, FirecloudClient client, RunLog log, int rate, CancellationToken end)
{
    /// <summary>The timeout of an operation. It exceeds the request timeout, so that a node can report its own error.</summary>
    public static readonly TimeSpan Timeout = TimeSpan.FromSeconds(8);

    private static readonly TimeSpan ErrorBackoff = TimeSpan.FromMilliseconds(500);

    private readonly List<(string Workload, double Ms)> _latencies = [];

    public SecureCluster Cluster => cluster;

    public FirecloudClient Client => client;

    public RunLog Log => log;

    public CancellationToken End => end;

    /// <summary>Returns the time between the steps of a client that has the given percentage of the load.</summary>
    public TimeSpan GetInterval(double percent) => TimeSpan.FromSeconds(100 / (percent * rate));

    /// <summary>Waits for the specified time, or until the load ends.</summary>
    public async Task DelayAsync(TimeSpan time) =>
        await Task.Delay(time, end).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    /// <summary>
    /// Repeats a step until the load ends. A client does not make up for the steps that it misses during a fault.
    /// </summary>
    public async Task RepeatAsync(string workload, TimeSpan interval, Func<Task> step)
    {
        using var timer = new PeriodicTimer(interval);
        await using var registration = end.Register(timer.Dispose);
        do
        {
            if (!await log.TryAsync(workload, step))
                await DelayAsync(Timeout);
        } while (await timer.WaitForNextTickAsync(CancellationToken.None));
    }

    /// <summary>Runs and records an operation.</summary>
    /// <param name="workload">The name of the workload.</param>
    /// <param name="node">The node of a Redis client, or null for a .NET client.</param>
    /// <param name="operation">The operation.</param>
    /// <param name="isTimed">False for an operation that waits by design, such as a blocking pop.</param>
    public async Task<LabResult> RunAsync(string workload, int? node, Func<Task<LabResult>> operation, bool isTimed = true)
    {
        var from = DateTime.UtcNow;
        var result = await operation();
        if (result.Error is not (null or LabResult.Conflict))
        {
            var kind = result.Response.Outcome == Outcome.Unknown ? EventKind.Unknown : EventKind.Refused;
            // An idle client notices a closed connection only with its next operation, which can start after the fault has ended.
            from = result.LastConnectedAt ?? from;
            log.Add(
                new(from, DateTime.UtcNow, kind, workload, $"{result.Error}: {result.Text}") { Nodes = node is { } n ? [n] : [] }
            );
            await Task.Delay(ErrorBackoff, CancellationToken.None);
        }
        else if (isTimed)
        {
            lock (_latencies)
                _latencies.Add((workload, (DateTime.UtcNow - from).TotalMilliseconds));
        }
        return result;
    }

    /// <summary>Runs .NET client calls and records their outcome, but excludes them from the latency statistics.</summary>
    /// <returns>True if the calls have succeeded.</returns>
    public async Task<bool> CallAsync(string workload, Func<Task> calls) =>
        (await RunAsync(workload, null, () => LabResult.OfAsync(calls), isTimed: false)).Error is null;

    /// <summary>Returns and forgets the latencies of the operations that have succeeded since the last call.</summary>
    public (string Workload, double Ms)[] DrainLatencies()
    {
        lock (_latencies)
        {
            var latencies = _latencies.ToArray();
            _latencies.Clear();
            return latencies;
        }
    }

    /// <summary>
    /// Creates a Redis client for the member with the given index. For an index beyond the members, uses the shared .NET client.
    /// </summary>
    public RecordedClient CreateClient(string workload, int index) =>
        index < SecureCluster.Members
            ? new(this, workload, index, cluster.CreateRedisClient(index))
            : new(this, workload, null, new LibraryLabClient(client));

    /// <summary>
    /// A client whose operations are recorded. It closes a Redis connection, but does not dispose a .NET client.
    /// </summary>
    public sealed class RecordedClient(LoadRunner load, string workload, int? node, ILabClient inner) : ILabClient
    {
        public Task<LabResult> RunAsync(Operation operation, TimeSpan timeout) =>
            load.RunAsync(workload, node, () => inner.RunAsync(operation, timeout));

        /// <summary>Runs a Redis command. The reply is null unless the outcome is done.</summary>
        public async Task<(Outcome Outcome, RespReply? Reply)> ExecuteAsync(params string[] command)
        {
            RespReply? reply = null;
            var isBlocking = command[0] == "BLMOVE" || command.Contains("BLOCK");
            var recorded = await load.RunAsync(workload, node, SendAsync, isTimed: !isBlocking);
            return (recorded.Response.Outcome, reply);

            async Task<LabResult> SendAsync()
            {
                (var result, reply) = await ((RespLabClient)inner).ExecuteAsync(command, Timeout);
                return result;
            }
        }

        public ValueTask DisposeAsync() => node is null ? ValueTask.CompletedTask : inner.DisposeAsync();
    }
}
