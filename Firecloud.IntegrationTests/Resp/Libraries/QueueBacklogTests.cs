using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Lets the backlog of a job queue build up, and works it off with the library's default settings.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Soak")]
public sealed class QueueBacklogTests(SharedRedisServers servers)
{
    [ConditionalTheory(Needs.NpmPackages)]
    [OnFirecloud("due 5000 10000"), OnFirecloud("trim 5000 100"), OnFirecloud("drain 5000 100")]
    public Task BullMQ_works_off_a_backlog_with_a_worker_on_every_node(string server, string scenario) =>
        RunBullMqAsync(server, scenario);

    [ConditionalTheory(Needs.NpmPackages), OnFirecloud]
    public Task BullMQ_loses_no_job_when_an_operator_promotes_a_backlog_that_exceeds_the_limits(string server) =>
        RunBullMqAsync(server, "rescue 1000 20000");

    [ConditionalTheory(Needs.PhpPackages), OnFirecloud]
    public async Task Laravel_works_off_a_backlog_of_due_jobs(string server)
    {
        var redis = await servers.GetAsync(server);
        var script = Path.Combine(Prerequisites.ClientsDirectory, "laravel_backlog.php");
        await RunAsync("php", ["-dzend.assertions=1", script, $"{redis.Ports[1]}"]);
    }

    private async Task RunBullMqAsync(string server, string scenario)
    {
        var redis = await servers.GetAsync(server);
        var script = Path.Combine(Prerequisites.ClientsDirectory, "bullmq_backlog.mjs");
        await RunAsync("node", [script, .. scenario.Split(' '), .. redis.Ports.Select(port => $"{port}")]);
    }

    private static async Task RunAsync(string program, string[] arguments)
    {
        var run = await Command.RunAsync(Command.Program(program, arguments), maxDuration: TimeSpan.FromMinutes(10));
        Assert.True(run.ExitCode == 0 && run.Output.EndsWith("passed\n", StringComparison.Ordinal), $"{run}");
    }
}
