using System.Diagnostics;
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Tests the job queues whose workers wait for jobs with blocking pops.</summary>
[Collection(nameof(SharedCluster))]
[Trait("Category", "Soak")]
public sealed class JobQueueTests(SharedCluster shared)
{
    private const int Jobs = 2000;

    [ConditionalFact(Needs.NpmPackages)]
    public Task Bull_runs_every_job_once_when_the_master_is_killed() => RunAsync("node", "bull_jobs.mjs");

    [ConditionalFact(Needs.Celery)]
    public Task Celery_runs_every_job_once_when_the_master_is_killed() => RunAsync(Prerequisites.SystemPython, "celery_jobs.py");

    [ConditionalFact(Needs.Sidekiq)]
    public Task Sidekiq_runs_every_job_once_when_the_master_is_killed() => RunAsync("ruby", "sidekiq_jobs.rb");

    // Clients connect only to nodes that the test does not kill, because a job is lost if the response to its BRPOP is lost.
    private async Task RunAsync(string interpreter, string script)
    {
        var cluster = await shared.HealthyAsync();
        using var log = new JobLog();
        await using var first = ServerProcess.Start(CreateCommand(1, "work", log.NewFile()));
        await using var second = ServerProcess.Start(CreateCommand(2, "work", log.NewFile()));
        // The producer enqueues its last job as a delayed job.
        var producer = Command.RunAsync(CreateCommand(3, "enqueue", $"{Jobs}"), maxDuration: TimeSpan.FromMinutes(5));

        await log.UntilAsync(jobs => jobs.Count >= Jobs / 4, first, second);
        await cluster.Node(0).KillAsync();

        var produced = await producer;
        Assert.True(produced.ExitCode == 0, $"{produced}");
        await log.UntilAsync(jobs => jobs.Count == Jobs, first, second);
        Assert.Equal(Enumerable.Range(1, Jobs), log.Read().Order());

        ProcessStartInfo CreateCommand(int node, string role, string argument) =>
            Command.Program(
                interpreter,
                [Path.Combine(Prerequisites.ClientsDirectory, script), $"{shared.RespPorts[node]}", role, argument]
            );
    }
}
