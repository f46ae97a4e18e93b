// Tests the web UI in a real browser. Screenshots are saved in TestResults/page.
using Deque.AxeCore.Playwright;
using Firecloud.Host.Web;
using Firecloud.IntegrationTests.Resp;
using Microsoft.Playwright;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

/// <summary>Marks a test that needs the browser from the Debian package chromium.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class ChromiumFactAttribute : FactAttribute
{
    public const string Program = "/usr/bin/chromium";

    private static readonly string? Missing = Programs.WhyNot(Program, "--version") is { } why
        ? $"Chromium is not installed. Install the Debian package chromium, or run scripts/test.sh. {why}"
        : null;

    public ChromiumFactAttribute() => Skip = Missing;
}

public sealed class PageTests : IAsyncLifetime
{
    private static readonly string Pictures = Path.Combine(Command.Root, "TestResults", "page");

    private readonly WebNodes _nodes = new();
    private InProcessCluster _cluster = null!;
    private WebServer _server = null!;

    public async Task InitializeAsync()
    {
        await _nodes.InitializeAsync();
        (_cluster, _server) = (_nodes.Cluster, _nodes.Server);
    }

    public Task DisposeAsync() => _nodes.DisposeAsync();

    [ChromiumFact]
    public async Task An_operator_sees_what_is_wrong_and_can_change_keys()
    {
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = ChromiumFactAttribute.Program, Args = ["--no-sandbox"] }
        );
        var page = await browser.NewPageAsync(new() { BaseURL = $"http://{_server.Address}", ColorScheme = ColorScheme.Light });
        await page.GotoAsync("/");
        await SaysAsync(page, "#summary", "All 4 nodes are serving.");
        await CheckAsync(page, "light");

        await page.FillAsync("#key-name", "greeting");
        await page.FillAsync("#key-value", "hello");
        await page.ClickAsync("#key-save");
        await SaysAsync(page, "#key-answer", "Saved.");
        await UntilValueAsync("hello");
        await page.FillAsync("#key-value", "good night");
        await page.ClickAsync("#key-save");
        await UntilValueAsync("good night");
        await page.ClickAsync("#key-delete");
        await SaysAsync(page, "#key-answer", "to permanently delete");
        await Task.Delay(1000); // Wait, because the page ignores the second click of a double click.
        await page.ClickAsync("#key-delete");
        await UntilValueAsync(null);

        await _cluster.CutAsync([0], [2]);
        await page.Locator("#links [data-from='0'][data-to='2'][data-route='via']").WaitForAsync();
        await page.EmulateMediaAsync(new() { ColorScheme = ColorScheme.Dark });
        await CheckAsync(page, "dark-cut");
        await page.SetViewportSizeAsync(360, 740);
        await CheckAsync(page, "phone-cut");

        await _cluster.CrashAsync(1);
        await SaysAsync(page, "#events", $"{_cluster.NameOf(1)}");
        // With one member down, losing the master would lose the quorum, so the page must show a warning.
        await SaysAsync(page, "#top[data-severity='warn'] #summary", "Another member failure could stop the cluster.");
        await _cluster.CrashAsync(2);
        await _cluster.CrashAsync(3);
        await SaysAsync(page, "#summary", "quorum");
        await CheckAsync(page, "phone-no-quorum");
    }

    [ChromiumFact]
    public async Task A_member_is_replaced_by_the_page_which_shows_its_plan_first()
    {
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await playwright.Chromium.LaunchAsync(
            new() { ExecutablePath = ChromiumFactAttribute.Program, Args = ["--no-sandbox"] }
        );
        var page = await browser.NewPageAsync(new() { BaseURL = $"http://{_server.Address}" });
        await page.GotoAsync("/");
        await _cluster.CrashAsync(3);
        _cluster.StartSpare(4, 3);
        await page.FillAsync("#member-old", _cluster.NameOf(3));
        await page.FillAsync("#member-new", _cluster.NameOf(4));
        await page.ClickAsync("#member-plan");
        await SaysAsync(page, "#member-answer", $"{_cluster.NameOf(4)}=1");
        Assert.Equal(1u, _cluster.Node(0).Configuration.Epoch);
        await page.ClickAsync("#member-do");
        await _cluster.UntilAsync(0, s => s.Members.Any(m => m.Address == _cluster.NameOf(4) && m.Voting));
        await SaysAsync(page, "#summary", "All 4 nodes are serving.");
    }

    private static Task SaysAsync(IPage page, string where, string what) =>
        page.Locator(where).Filter(new() { HasText = what }).First.WaitForAsync();

    private static async Task CheckAsync(IPage page, string name)
    {
        await page.ScreenshotAsync(new() { Path = Path.Combine(Pictures, $"{name}.png"), FullPage = true });
        var found = await page.RunAxe();
        Assert.True(found.Violations.Length == 0, string.Join('\n', found.Violations.Select(v => $"{name}: {v.Id}: {v.Help}")));
    }

    private async Task UntilValueAsync(string? value)
    {
        await using var client = Firecloud.Client.FirecloudClient.For(_cluster.System(1));
        for (var i = 0; i < 500 && (await client.GetAsync("greeting")).Result?.Text != value; i++)
            await Task.Delay(20);
        Assert.Equal(value, (await client.GetAsync("greeting")).Result?.Text);
    }
}
