using System.Collections.Concurrent;
using System.Net;
using System.Threading.Channels;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Verifies that the code samples in the guides match their source files, and runs the samples in HowTo.cs.</summary>
public sealed class HowToTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public void HowTo_pages_contain_exactly_the_tested_code_samples()
    {
        foreach (var path in Directory.GetFiles(Path.Combine(Command.Root, "docs", "guides"), "*.md"))
        {
            // These guides quote excerpts from samples, so check only that each code block appears in the sample.
            if (
                Path.GetFileName(path) switch
                {
                    "akka.md" => "shop",
                    "aspire.md" => "aspire",
                    "move-from-etcd.md" => "move-from-etcd",
                    "hangfire.md" or "move-from-redis.md" => "move-from-redis",
                    _ => null,
                } is
                { } sample
            )
            {
                var files = Directory.GetFiles(
                    Path.Combine(Command.Root, "samples", sample),
                    "*.cs",
                    SearchOption.AllDirectories
                );
                var source = Unindent(string.Concat(files.Select(File.ReadAllText)));
                Assert.All(CodeSamples.ReadMarkdown(path), block =>
                    Assert.Contains(Unindent(block), source, StringComparison.Ordinal)
                );
                continue;
            }
            var project = Path.GetFileName(path) == "redis-clients.md" ? "Firecloud.IntegrationTests" : "Firecloud.Tests";
            var blocks = CodeSamples.ReadMarked(project, Path.GetFileName(path));
            Assert.True(blocks.Count > 0, $"No source file in {project}/Docs has a code sample for {path}.");
            Assert.Equal(blocks, CodeSamples.ReadMarkdown(path));
        }
    }

    [Fact]
    public async Task Setup_sample_registers_a_health_check_that_reports_a_healthy_cluster()
    {
        var services = UseTestCluster(new ServiceCollection().AddLogging());
        HowTo.AddClient(services);
        await using var provider = services.BuildServiceProvider();
        await provider.GetRequiredService<IFirecloudClient>().GetAsync("connect");
        var report = await provider.GetRequiredService<HealthCheckService>().CheckHealthAsync();
        Assert.Equal(HealthStatus.Healthy, report.Entries["firecloud"].Status);
    }

    [Fact]
    public async Task Cache_sample_loads_a_value_only_once_when_two_application_instances_request_it()
    {
        var loaded = 0;
        for (var instance = 0; instance < 2; instance++)
        {
            Assert.Equal(
                "page 7",
                await HowTo.CacheAsync(UseTestCluster(new ServiceCollection()), id => Task.FromResult($"page {id + loaded++}"))
            );
        }
        Assert.Equal(1, loaded);
    }

    [Fact]
    public async Task Node_events_sample_logs_that_the_node_is_serving()
    {
        var lines = Channel.CreateUnbounded<string>();
        var system = fixture.Cluster.System(0);
        var listener = HowTo.SubscribeToNodeEvents(system, line => lines.Writer.TryWrite(line));
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(60));
        Assert.True(await lines.Reader.ReadAllAsync(timeout.Token).ContainsAsync("serving"));
        system.Stop(listener);
    }

    [Fact]
    public async Task Embedded_servers_sample_serves_until_the_actor_system_terminates()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            "firecloud { resp.listen = \"127.0.0.1:0\", http.listen = \"127.0.0.1:0\" }"
        );
        var line = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        var serving = HowTo.ServeAsync(cluster.System(0), line.SetResult);
        Assert.Matches(@"at 127\.0\.0\.1:\d+, HTTP at 127\.0\.0\.1:\d+$", await line.Task.WaitAsync(TimeSpan.FromSeconds(60)));
        Assert.False(serving.IsCompleted);
        await cluster.CrashAsync(0);
        await serving.WaitAsync(TimeSpan.FromSeconds(60));
    }

    [Fact]
    public async Task Counter_sample_increments_on_each_call()
    {
        Assert.Equal(1, await HowTo.CountAsync(_client));
        Assert.Equal(2, await HowTo.CountAsync(_client));
    }

    [Fact]
    public async Task Watch_samples_receive_a_changed_setting_a_session_and_a_resumed_change()
    {
        using var cancellation = new CancellationTokenSource();
        var (lines, tokens) = (new ConcurrentQueue<string?>(), new ConcurrentQueue<string>());
        List<Task> watches =
        [
            HowTo.WatchSettingsAsync(_client, lines.Enqueue, cancellation.Token),
            HowTo.WatchSessionsAsync(_client, lines.Enqueue, cancellation.Token),
            HowTo.ResumeWatchAsync(_client, null, _ => { }, tokens.Enqueue, cancellation.Token),
        ];
        await Polling.UntilAsync(() => !tokens.IsEmpty);
        await _client.PutManyAsync([new("settings:colour", "green"), new("sessions:a", "ann"), new("prices:a", "7")]);
        watches.Add(
            HowTo.ResumeWatchAsync(_client, tokens.First(), e => lines.Enqueue(e.Entry?.Text), _ => { }, cancellation.Token)
        );
        await Polling.UntilAsync(() => lines.Contains("green") && lines.Contains("sessions:a is ann") && lines.Contains("7"));
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.WhenAll(watches));
    }

    [Fact]
    public async Task Lock_and_leader_samples_issue_increasing_tokens_and_elect_one_leader_at_a_time()
    {
        var tokens = new List<string>();
        for (var i = 0; i < 2; i++)
        {
            await HowTo.LockAsync(_client, (token, lost) =>
            {
                Assert.False(lost.IsCancellationRequested);
                tokens.Add(token);
                return Task.CompletedTask;
            });
        }
        Assert.True(string.CompareOrdinal(tokens[0], tokens[1]) < 0);

        using var cancellation = new CancellationTokenSource();
        var (leaders, maxLeaders) = (0, 0);
        var terms = new ConcurrentQueue<FirecloudClient>();
        Task LeadAsync(FirecloudClient client) =>
            HowTo.LeadAsync(
                client,
                async leadershipToken =>
                {
                    maxLeaders = Math.Max(maxLeaders, Interlocked.Increment(ref leaders));
                    await Task.Delay(100, leadershipToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    Interlocked.Decrement(ref leaders);
                    terms.Enqueue(client);
                },
                cancellation.Token
            );
        var both = Task.WhenAll(LeadAsync(_client), LeadAsync(fixture.Local));
        await Polling.UntilAsync(
            () => terms.CountBy(client => client).Count(each => each.Value >= 2) == 2,
            "both have led twice"
        );
        await cancellation.CancelAsync();
        // A loop throws only if it is waiting for the lock. Between two terms, neither is.
        Assert.True(await Record.ExceptionAsync(() => both) is null or OperationCanceledException);
        Assert.Equal(1, maxLeaders);
    }

    [Fact]
    public async Task Configuration_sample_updates_and_reads_a_setting()
    {
        await HowTo.ConfigureAsync(_client);
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        using var configuration = builder.Configuration;
        configuration["ConnectionStrings:Firecloud"] = fixture.Cluster.GetEndpoint(0);
        HowTo.AddConfigurationSource(builder);
        Assert.Equal(("Warning", "587"), (configuration["Logging:LogLevel:Default"], configuration["Mail:Port"]));
    }

    [Fact]
    public async Task Session_and_data_protection_samples_share_a_session_between_two_instances()
    {
        var cookies = new CookieContainer();
        for (var instance = 1; instance <= 2; instance++)
        {
            var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
            builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
            UseTestCluster(builder.Services).AddRouting();
            await using var app = HowTo.BuildWebApplication(builder);
            await app.StartAsync();
            using var handler = new HttpClientHandler { CookieContainer = cookies };
            using var browser = new HttpClient(handler);
            // Cookies are not scoped to a port, so the second instance receives the same session cookie.
            Assert.Equal($"{instance}", await browser.GetStringAsync($"{app.Urls.First()}/basket"));
            await app.StopAsync();
        }
    }

    private static string Unindent(string code) => string.Join('\n', code.Split('\n').Select(line => line.TrimStart()));

    // The documentation samples take their address from the configuration. This method supplies that of the test cluster.
    private IServiceCollection UseTestCluster(IServiceCollection services) =>
        services.PostConfigure<FirecloudOptions>(o =>
        {
            o.Nodes.Clear();
            o.Nodes.Add(fixture.Cluster.GetEndpoint(0));
        });
}
