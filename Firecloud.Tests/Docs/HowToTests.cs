using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Threading.Channels;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Tests.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Verifies that the code samples in the how-to guides match HowTo.cs and work against a running cluster.</summary>
public sealed class HowToTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _store = fixture.Remote;

    [Fact]
    public void Pages_hold_the_code_that_is_run_and_no_other()
    {
        var lines = File.ReadAllLines(Path.Combine(Command.Root, "Firecloud.Tests", "Docs", "HowTo.cs"));
        foreach (var path in Directory.GetFiles(Path.Combine(Command.Root, "docs", "how-to"), "*.md"))
        {
            var (name, blocks, isInside) = (Path.GetFileName(path), new List<string>(), false);
            foreach (var line in lines)
            {
                if (line.EndsWith($"// {name} begins", StringComparison.Ordinal))
                    (isInside, blocks) = (true, [.. blocks, ""]);
                else if (line.EndsWith($"// {name} ends", StringComparison.Ordinal))
                    isInside = false;
                else if (isInside)
                    blocks[^1] += $"{(line.Length > 8 ? line[8..] : "")}\n";
            }
            var shown = File.ReadAllText(path).Split("```csharp\n").Skip(1).Select(b => b.Split("```")[0]);
            Assert.NotEmpty(blocks);
            Assert.Equal(blocks, shown);
        }
    }

    [Fact]
    public async Task Cache()
    {
        var loaded = 0;
        for (var instance = 0; instance < 2; instance++)
        {
            Assert.Equal(
                "page 7",
                await HowTo.CacheAsync(AtOurNodes(new ServiceCollection()), id => Task.FromResult($"page {id + loaded++}"))
            );
        }
        Assert.Equal(1, loaded);
    }

    [Fact]
    public async Task NodeEvents()
    {
        var lines = Channel.CreateUnbounded<string>();
        var system = fixture.Cluster.System(0);
        var listener = HowTo.FollowNodeEvents(system, line => lines.Writer.TryWrite(line));
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(60));
        Assert.True(await lines.Reader.ReadAllAsync(timeout.Token).ContainsAsync("serving"));
        system.Stop(listener);
    }

    [Fact]
    public async Task Counter()
    {
        var first = await HowTo.CountAsync(_store);
        Assert.StartsWith("visit ", first, StringComparison.Ordinal);
        Assert.NotEqual(first, await HowTo.CountAsync(_store));
    }

    [Fact]
    public async Task Watch()
    {
        using var stop = new CancellationTokenSource();
        var settings = new ConcurrentDictionary<string, string>();
        var following = HowTo.FollowAsync(_store, settings, stop.Token);
        await _store.PutAsync("settings:watched", "1");
        for (var clock = Stopwatch.StartNew(); !settings.ContainsKey("settings:watched"); await Task.Delay(10))
            Assert.True(clock.Elapsed < TimeSpan.FromSeconds(20), "The watch did not report the change within 20 seconds.");
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => following);
    }

    [Fact]
    public async Task Lock_and_leader()
    {
        var tokens = new List<string>();
        for (var i = 0; i < 2; i++)
        {
            await HowTo.LockAsync(_store, (token, lost) =>
            {
                Assert.False(lost.IsCancellationRequested);
                tokens.Add(token);
                return Task.CompletedTask;
            });
        }
        Assert.True(string.CompareOrdinal(tokens[0], tokens[1]) < 0);

        using var stop = new CancellationTokenSource();
        var (leaders, most) = (0, 0);
        Task LeadAsync(FirecloudClient store) =>
            HowTo.LeadAsync(
                store,
                async either =>
                {
                    most = Math.Max(most, Interlocked.Increment(ref leaders));
                    await Task.Delay(100, either).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    Interlocked.Decrement(ref leaders);
                },
                stop.Token
            );
        var both = Task.WhenAll(LeadAsync(_store), LeadAsync(fixture.Local));
        await Task.Delay(1000);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => both);
        Assert.Equal(1, most);
    }

    [Fact]
    public async Task Configuration()
    {
        Assert.Equal("green", await HowTo.ConfigureAsync(_store));
        Assert.Equal("blue", await HowTo.ConfigureAsync(_store));
    }

    [Fact]
    public async Task Sessions_and_the_keys_of_data_protection()
    {
        var cookies = new CookieContainer();
        for (var instance = 1; instance <= 2; instance++)
        {
            var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
            builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
            AtOurNodes(builder.Services).AddRouting();
            await using var app = HowTo.Web(builder);
            await app.StartAsync();
            using var handler = new HttpClientHandler { CookieContainer = cookies };
            using var browser = new HttpClient(handler);
            // Cookies are not scoped to a port, so the second instance receives the same session cookie.
            Assert.Equal($"{instance}", await browser.GetStringAsync($"{app.Urls.First()}/basket"));
            await app.StopAsync();
        }
    }

    // The samples use the port of launch.sh, so this method replaces their node address with that of the test cluster.
    private IServiceCollection AtOurNodes(IServiceCollection services) =>
        services.PostConfigure<FirecloudOptions>(o =>
        {
            o.Nodes.Clear();
            o.Nodes.Add(fixture.Cluster.NameOf(0));
        });
}
