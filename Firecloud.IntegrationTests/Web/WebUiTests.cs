// Tests the web UI in a real browser. Screenshots are saved in TestResults/page.
using Deque.AxeCore.Playwright;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Microsoft.Playwright;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

[Trait("Category", "Extended")]
public sealed class WebUiTests : IAsyncLifetime
{
    private static readonly string ScreenshotDirectory = Path.Combine(Command.Root, "TestResults", "page");

    private readonly WebNodes _nodes = new();
    private InProcessCluster _cluster = null!;
    private WebServer _server = null!;

    public async Task InitializeAsync()
    {
        await _nodes.InitializeAsync();
        (_cluster, _server) = (_nodes.Cluster, _nodes.Server);
    }

    public Task DisposeAsync() => _nodes.DisposeAsync();

    [ConditionalFact(Needs.Chromium)]
    public async Task Web_UI_edits_keys_and_shows_cluster_failures()
    {
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = Command.Find("chromium"), Args = ["--no-sandbox"] }
        );
        var page = await browser.NewPageAsync(new() { BaseURL = $"http://{_server.Address}", ColorScheme = ColorScheme.Light });
        await page.GotoAsync("/");
        await WaitForTextAsync(page, "#summary", "All 4 nodes are serving.");
        await CaptureAndCheckAccessibilityAsync(page, "light");
        await CaptureDesktopAndPhoneAsync(page, "healthy");

        await page.FillAsync("#key-name", "greeting");
        await page.FillAsync("#key-value", "hello");
        await page.ClickAsync("#key-save");
        await WaitForTextAsync(page, "#key-result", "Saved.");
        await WaitForValueAsync("hello");
        await page.FillAsync("#key-value", "good night");
        await page.ClickAsync("#key-save");
        await WaitForValueAsync("good night");
        await page.ClickAsync("#key-delete");
        await WaitForTextAsync(page, "#key-result", "to permanently delete");
        // Wait before the confirming click. Otherwise, the page would treat it as part of a double click and ignore it.
        await Task.Delay(1000);
        await page.ClickAsync("#key-delete");
        await WaitForValueAsync(null);

        await WaitForTextAsync(page, "#key-result", "Deleted");
        await using var client = FirecloudClient.For(_cluster.System(0));
        await client.HashSetAsync("hash", Enumerable.Range(0, 130).ToDictionary(i => $"{i}", _ => new string('x', 200)));
        await page.FillAsync("#key-name", "hash");
        await page.ClickAsync("#key-open");
        await WaitForTextAsync(page, "#key-facts", "Showing 100 of 130 elements.");
        await page.ClickAsync("#key-next");
        await WaitForTextAsync(page, "#key-facts", "Showing 30 of 130 elements.");
        Assert.False(await page.IsVisibleAsync("#key-next"));

        Assert.False(await page.IsVisibleAsync("#cells"));
        await _cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        await WaitForTextAsync(page, "#cells", "256");
        await WaitForTextAsync(page, "#cells", "healthy");
        await WaitForTextAsync(page, "#balancer", "Spares: none.");

        await _cluster.PartitionAsync([0], [2]);
        await page.Locator("#links [data-from='0'][data-to='2'][data-route='via']").WaitForAsync();
        await page.EmulateMediaAsync(new() { ColorScheme = ColorScheme.Dark });
        await CaptureAndCheckAccessibilityAsync(page, "dark-cut");
        await page.SetViewportSizeAsync(360, 740);
        await CaptureAndCheckAccessibilityAsync(page, "phone-cut");

        await _cluster.CrashAsync(1);
        await WaitForTextAsync(page, "#events", $"{_cluster.GetEndpoint(1)}");
        // One member is down, so the cluster would lose its quorum if the master also failed. The page must show a warning.
        await WaitForTextAsync(page, "#top[data-severity='warn'] #summary", "Another member failure could stop the cluster.");
        await CaptureDesktopAndPhoneAsync(page, "degraded");
        await _cluster.CrashAsync(2);
        await _cluster.CrashAsync(3);
        await WaitForTextAsync(page, "#summary", "quorum");
        await CaptureAndCheckAccessibilityAsync(page, "phone-no-quorum");
    }

    [ConditionalFact(Needs.Chromium)]
    public async Task Web_UI_previews_a_member_replacement_and_then_applies_it()
    {
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = Command.Find("chromium"), Args = ["--no-sandbox"] }
        );
        var page = await browser.NewPageAsync(new() { BaseURL = $"http://{_server.Address}" });
        await page.GotoAsync("/");
        await _cluster.CrashAsync(3);
        _cluster.StartSpare(4, 3);
        await page.FillAsync("#member-old", _cluster.GetEndpoint(3));
        await page.FillAsync("#member-new", _cluster.GetEndpoint(4));
        await page.ClickAsync("#member-plan");
        await WaitForTextAsync(page, "#member-result", $"{_cluster.GetEndpoint(4)}=1");
        Assert.Equal(1u, _cluster.Node(0).Configuration.Epoch);
        await page.ClickAsync("#member-do");
        await _cluster.UntilAsync(0, s => s.Members.Any(m => m.Address == _cluster.GetEndpoint(4) && m.Voting));
        await WaitForTextAsync(page, "#summary", "All 4 nodes are serving.");
    }

    [ConditionalFact(Needs.Chromium)]
    public async Task Web_UI_warns_of_a_zone_whose_loss_ends_the_quorum()
    {
        const string Settings = "firecloud.zone = east\nfirecloud.http.listen = \"127.0.0.1:0\"";
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var server = await cluster.StartWebServerAsync(0);
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = Command.Find("chromium"), Args = ["--no-sandbox"] }
        );
        var page = await browser.NewPageAsync();

        await page.GotoAsync($"http://{server.Address}");

        await WaitForTextAsync(page, "#top[data-severity='warn'] #summary", "No quorum remains if zone “east” fails.");
    }

    [ConditionalFact(Needs.Chromium)]
    public async Task Web_UI_shows_a_hot_key_and_a_slow_script()
    {
        const string Settings = "firecloud { http.listen = \"127.0.0.1:0\", resp.listen = \"127.0.0.1:0\" }";
        await using var cluster = await InProcessCluster.StartAsync([1], $"{Settings}\nfirecloud.slow-log-threshold = 1 ms");
        var server = await cluster.StartWebServerAsync(0);
        await cluster.StartRespServerAsync(0);
        await using var redis = await cluster.ConnectAsync();
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = Command.Find("chromium"), Args = ["--no-sandbox"] }
        );
        var page = await browser.NewPageAsync();
        await page.GotoAsync($"http://{server.Address}");

        await redis.ExecuteAsync("EVAL", "for i = 1, 5000000 do end", "1", $"report:{new string('x', 120)}");
        await Polling.UntilAsync(async () =>
        {
            await redis.ExecuteAsync("GET", "<b>hot</b>");
            return (await page.InnerTextAsync("#load-keys")).Contains("<b>hot</b>", StringComparison.Ordinal);
        });

        await WaitForTextAsync(page, "#load-users", "default");
        await WaitForTextAsync(page, "#slow-requests", "report");
        var name = await page.Locator("#slow-requests .name").Filter(new() { HasText = "report" }).BoundingBoxAsync();
        Assert.True(name!.Height < 25, "A long key must fit on one line.");
        await CaptureDesktopAndPhoneAsync(page, "load");
        await CaptureAndCheckAccessibilityAsync(page, "load");
    }

    private static Task WaitForTextAsync(IPage page, string selector, string text) =>
        page.Locator(selector).Filter(new() { HasText = text }).First.WaitForAsync();

    // Takes screenshots at desktop and phone widths, and asserts that the page needs no horizontal scrolling at either width.
    private static async Task CaptureDesktopAndPhoneAsync(IPage page, string name)
    {
        var original = page.ViewportSize!;
        foreach (var width in (int[])[1280, 390])
        {
            await page.SetViewportSizeAsync(width, 1400);
            await CaptureAsync(page, $"{name}-{width}");
            Assert.InRange(await page.EvaluateAsync<int>("document.documentElement.scrollWidth"), 1, width);
        }
        await page.SetViewportSizeAsync(original.Width, original.Height);
    }

    private static async Task CaptureAndCheckAccessibilityAsync(IPage page, string name)
    {
        await CaptureAsync(page, name);
        var axeResult = await page.RunAxe();
        Assert.True(
            axeResult.Violations.Length == 0,
            string.Join('\n', axeResult.Violations.Select(v => $"{name}: {v.Id}: {v.Help}"))
        );
    }

    // On a busy machine, Chromium can fail to produce a frame for the screenshot.
    private static Task CaptureAsync(IPage page, string name) =>
        Polling.UntilAsync(
            async () =>
            {
                try
                {
                    await page.ScreenshotAsync(
                        new() { Path = Path.Combine(ScreenshotDirectory, $"{name}.png"), FullPage = true }
                    );
                    return true;
                }
                catch (PlaywrightException e) when (e.Message.Contains("Unable to capture screenshot", StringComparison.Ordinal))
                {
                    return false;
                }
            },
            $"the screenshot {name}"
        );

    private async Task WaitForValueAsync(string? value)
    {
        await using var client = Firecloud.Client.FirecloudClient.For(_cluster.System(1));
        await Polling.UntilAsync(async () => (await client.GetAsync("greeting"))?.Text == value, $"the value is {value}");
    }
}
