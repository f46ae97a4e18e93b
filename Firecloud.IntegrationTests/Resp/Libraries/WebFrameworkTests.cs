using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs the caches and queues of Python and PHP frameworks with the configuration of their own quick starts.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Soak")]
public sealed class WebFrameworkTests(SharedRedisServers servers)
{
    private const string EnablePhpAssertions = "-dzend.assertions=1";

    [ConditionalTheory(Needs.CondaPython), OnFirecloud, OnRedis]
    public Task RQ_runs_its_jobs_after_django_redis_has_cleared_its_cache(string server) =>
        CheckAsync(server, "django_rq.py", Prerequisites.CondaPython, "-I");

    [ConditionalTheory(Needs.PhpPackages), OnFirecloud, OnRedis]
    public Task Laravel_runs_its_jobs_after_it_has_cleared_its_cache(string server) =>
        CheckAsync(server, "laravel.php", "php", EnablePhpAssertions);

    [ConditionalTheory(Needs.PhpPackages), OnFirecloud, OnRedis]
    public Task Symfony_Messenger_delivers_each_message_until_it_is_acknowledged_or_rejected(string server) =>
        CheckAsync(server, "messenger.php", "php", EnablePhpAssertions);

    private async Task CheckAsync(string server, string script, string interpreter, string option)
    {
        var redis = await servers.GetAsync(server);
        var path = Path.Combine(Prerequisites.ClientsDirectory, script);

        var run = await Command.RunAsync(Command.Program(interpreter, option, path, $"{redis.Ports[1]}"));

        Assert.True(run.ExitCode == 0 && run.Output.EndsWith("passed\n", StringComparison.Ordinal), $"{run}");
    }
}
