using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs the checks in Clients/libraries.mjs, each of which uses one npm package on all nodes.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class NpmPackagesTests(SharedRedisServers servers)
{
    [ConditionalTheory(Needs.NpmPackages)]
    [OnFirecloud("rate-limiter-flexible"), OnRedis("rate-limiter-flexible")]
    [OnFirecloud("rate-limit-redis"), OnRedis("rate-limit-redis")]
    [OnFirecloud("redlock"), OnRedis("redlock")]
    [OnFirecloud("redis-semaphore"), OnRedis("redis-semaphore")]
    public Task Npm_package_enforces_its_limit_when_clients_on_all_nodes_compete(string server, string package) =>
        CheckAsync(server, package);

    [ConditionalTheory(Needs.NpmPackages), OnFirecloud, OnRedis]
    public Task BullMQ_runs_delayed_retried_and_dependent_jobs_and_reports_their_events(string server) =>
        CheckAsync(server, "bullmq");

    private async Task CheckAsync(string server, string package)
    {
        var redis = await servers.GetAsync(server);
        var script = Path.Combine(Prerequisites.ClientsDirectory, "libraries.mjs");

        var run = await Command.RunAsync(Command.Program("node", [script, package, .. redis.Ports.Select(port => $"{port}")]));

        Assert.True(run.ExitCode == 0 && run.Output.Trim() == $"{package} passed", $"{run}");
    }
}
