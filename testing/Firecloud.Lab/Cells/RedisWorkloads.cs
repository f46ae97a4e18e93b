using System.Collections.Concurrent;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Endurance;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit.Sdk;

namespace Firecloud.Lab.Cells;

/// <summary>
/// Runs two Redis workloads against cell 0: a job queue, and pipelines of transactions and scripts. Verifies that each
/// acknowledged job is delivered exactly once and that the pipeline history is strictly serializable.
/// </summary>
internal sealed class RedisWorkloads(LabNetwork network, int seed, TimeSpan timeout)
{
    private const int RoundMs = 2000;
    private const int MinPipelines = 10;
    private static readonly TimeSpan PushInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan WorkInterval = TimeSpan.FromMilliseconds(100);

    private readonly ConcurrentQueue<string> _violations = [];
    private volatile bool _isStopped;
    private int _jobs;

    public IEnumerable<string> Violations => _violations;

    /// <summary>Runs the workloads while the given trials execute, and then verifies the workloads' results.</summary>
    public async Task RunAsync(Func<Task> trials)
    {
        var queue = new ListWorkload(ShardGroups.GetKeyOfLastShard("jobs"));
        var clients = Task.WhenAll(PushAsync(queue, node: 1), WorkAsync(queue, node: 2), WorkAsync(queue, node: 3));
        var pipelines = new MixedPipelineLoad(_ => FirecloudStore.RespPort, ProcessCells.CellSize, seed)
        {
            GetHost = network.Address,
            RoundMs = RoundMs,
        };
        try
        {
            var result = await pipelines.RunAsync(() => pipelines.BurstAsync(MinPipelines, trials));
            Console.WriteLine(
                $"Strictly serializable: {result.Done} requests done, {result.Refused} refused, {result.Unknown} unknown."
            );
        }
        catch (XunitException e)
        {
            Report(e.Message);
        }
        finally
        {
            _isStopped = true;
            await clients;
        }
        Report(_jobs == 0 ? "no job was delivered" : queue.Checker.CheckDelivered(DateTime.UtcNow));
        Console.WriteLine($"The queue delivered {_jobs} jobs.");
    }

    private void OnDelivered(string? violation)
    {
        Interlocked.Increment(ref _jobs);
        Report(violation);
    }

    private void Report(string? violation)
    {
        if (violation is not null)
            _violations.Enqueue(violation);
    }

    private async Task PushAsync(ListWorkload queue, int node)
    {
        await using var client = new RespLabClient(network.Address(node), FirecloudStore.RespPort);
        for (var execute = Wrap(client); !_isStopped; await Task.Delay(PushInterval))
            Report(await queue.PushAsync(execute));
    }

    private async Task WorkAsync(ListWorkload queue, int node)
    {
        await using var client = new RespLabClient(network.Address(node), FirecloudStore.RespPort);
        var work = queue.CreateWorker(Wrap(client), node, OnDelivered);
        for (; !_isStopped; await Task.Delay(WorkInterval))
            await work();
        await ListWorkload.DrainAsync(queue.Checker, work);
    }

    private StreamWorkload.Execute Wrap(RespLabClient client) =>
        async command =>
        {
            var (result, reply) = await client.ExecuteAsync(command, timeout);
            return (result.Response.Outcome, reply);
        };
}
