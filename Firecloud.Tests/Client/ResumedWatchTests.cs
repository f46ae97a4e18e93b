using Firecloud.Client;
using Firecloud.Tests.Cells;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests the resume tokens of watches, and the events of a watch that resumes from one.</summary>
public sealed class ResumedWatchTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _client = fixture.Remote;

    [Theory, InlineData(true), InlineData(false)]
    public async Task Resumed_watch_reports_the_missed_changes_and_then_CaughtUp(bool hasChanged)
    {
        var prefix = $"flags-{hasChanged}/";
        var token = (await ReadUntilCaughtUpAsync(prefix, token: null))[^1].ResumeToken;
        if (hasChanged)
            await _client.PutAsync($"{prefix}a", "off");

        var events = await ReadUntilCaughtUpAsync(prefix, token);

        Assert.Equal(hasChanged ? ["Set off", "CaughtUp "] : ["CaughtUp "], events.Select(e => $"{e.Kind} {e.Entry}"));
        Assert.NotNull(events[^1].ResumeToken);
    }

    [Fact]
    public async Task Watch_refuses_the_token_of_another_prefix_or_key()
    {
        var options = new WatchOptions { ResumeAfter = (await ReadUntilCaughtUpAsync("own/", token: null))[^1].ResumeToken };

        foreach (var watch in new[] { _client.WatchAsync("other/", options), _client.WatchKeyAsync("own/", options) })
        {
            var refusal = await Assert.ThrowsAsync<ArgumentException>(() => watch.FirstAsync().AsTask());
            Assert.Contains("another key or prefix", refusal.Message, StringComparison.Ordinal);
        }
    }

    // These tokens have the two formats of version 1.2.0: for one cell, and for several cells.
    [Theory, InlineData("AQAKAAAAAAAAAAM"), InlineData("fwEBAQAAAAAAAAABAAoAAAAAAAAAAw")]
    public async Task Watch_resumes_with_a_gap_from_a_token_that_does_not_identify_its_keys(string token)
    {
        await _client.PutAsync($"{token}/a", "1");

        var events = await ReadUntilCaughtUpAsync($"{token}/", token);

        Assert.Equal([WatchEventKind.Gap, WatchEventKind.Set, WatchEventKind.CaughtUp], events.Select(e => e.Kind));
    }

    // The writes overflow the change logs, so the first token is useless afterwards.
    [Fact, Trait("Category", "Extended")]
    public async Task Quiet_watch_keeps_its_token_current_only_if_the_application_resumes()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await using var resumable = new RecordedWatch(client.WatchAsync("quiet/", new WatchOptions { ResumeAfter = null }));
        await using var plain = new RecordedWatch(client.WatchAsync("quiet/"));
        await Task.WhenAll(resumable.UntilCaughtUpAsync(), plain.UntilCaughtUpAsync());

        foreach (var chunk in Enumerable.Range(0, 70_000).Chunk(500))
            await client.PutManyAsync(chunk.Select(i => KeyValuePair.Create($"other/{i}", "x")));

        await Polling.UntilAsync(async () => await ResumeAsync(resumable.Events.Last()) == WatchEventKind.CaughtUp);
        Assert.All(resumable.Events, e => Assert.Equal(WatchEventKind.CaughtUp, e.Kind));
        Assert.Equal(WatchEventKind.Gap, await ResumeAsync(Assert.Single(plain.Events)));

        async Task<WatchEventKind> ResumeAsync(WatchEvent last) =>
            (await client.WatchAsync("quiet/", new WatchOptions { ResumeAfter = last.ResumeToken }).FirstAsync()).Kind;
    }

    [Fact]
    public async Task Deleted_event_reports_whether_the_key_has_expired()
    {
        await _client.PutAsync("cause/deleted", "1");
        await using var watch = new RecordedWatch(_client.WatchAsync("cause/"));
        await watch.UntilCaughtUpAsync();

        await _client.DeleteAsync("cause/deleted");
        await _client.PutAsync("cause/expired", "1", Expiry.After(TimeSpan.FromMilliseconds(1)));
        await Polling.UntilAsync(async () => await _client.GetAsync("cause/expired") is null);

        await watch.UntilAsync(() => GetDeletions().Count >= 2, "both deletions");
        Assert.Equal(["cause/deleted False", "cause/expired True"], GetDeletions());

        SortedSet<string> GetDeletions() =>
            [.. watch.Events.Where(e => e.Kind == WatchEventKind.Deleted).Select(e => $"{e.Key} {e.HasExpired}")];
    }

    private async Task<List<WatchEvent>> ReadUntilCaughtUpAsync(string prefix, string? token)
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        var events = new List<WatchEvent>();
        await foreach (var next in _client.WatchAsync(prefix, new WatchOptions { ResumeAfter = token }, timeout.Token))
        {
            events.Add(next);
            if (next.Kind == WatchEventKind.CaughtUp)
                break;
        }
        return events;
    }
}
