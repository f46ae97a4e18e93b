using System.Text;
using Firecloud.Actors.Load;
using Firecloud.Host.Commands.Data;
using Firecloud.Protocol.Cluster;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Node;

public sealed class LoadMonitorTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly LoadMonitor _load;

    public LoadMonitorTests() => _load = new LoadMonitor(TimeSpan.FromMilliseconds(25), _time);

    [Fact]
    public async Task Status_ranks_the_noisy_user_and_the_hot_key_first()
    {
        for (var i = 0; i < 10_000; i++)
        {
            Record("noisy", "get", "hot");
            Record(i % 2 == 0 ? "noisy" : "quiet", "set", $"key-{i}");
        }

        await EndIntervalAsync();

        Assert.Equal([("noisy", 3000), ("quiet", 1000)], _load.Status.Users.Select(user => (user.Name, user.PerSecond)));
        Assert.Equal("hot", _load.Status.Keys[0].Name);
        Assert.InRange(_load.Status.Keys[0].PerSecond, 1300, 2700);
        await EndIntervalAsync();
        Assert.Empty(_load.Status.Users);
    }

    [Fact]
    public async Task Status_includes_a_rare_command_that_takes_much_time()
    {
        for (var i = 0; i < 400; i++)
            Record("app", $"command-{i % 20}", "key");
        Record("app", "eval", "key", durationMs: 900);

        await EndIntervalAsync();

        Assert.Contains(_load.Status.Commands, command => command.Name == "eval");
        Assert.Equal("eval", Assert.Single(_load.Status.SlowRequests).Command);
    }

    [Fact]
    public async Task Status_keeps_the_slowest_request_for_five_minutes_even_if_the_slow_log_overflows()
    {
        Record("app", "eval", "cause", durationMs: 16_000);
        _time.Advance(TimeSpan.FromMinutes(4));
        Record("app", "eval", "later", durationMs: 900);
        for (var i = 0; i < 3000; i++)
            Record("app", "set", "delayed", durationMs: 25);

        await EndIntervalAsync();
        Assert.Equal(["cause", "delayed"], _load.Status.SlowRequests.Select(request => request.Key));

        _time.Advance(TimeSpan.FromMinutes(1));
        await EndIntervalAsync();
        Assert.Equal(["later", "delayed"], _load.Status.SlowRequests.Select(request => request.Key));

        _load.SlowLog.Clear("app");
        Assert.Empty(_load.SlowLog.GetSlowest());
    }

    [Fact]
    public async Task Status_is_computed_outside_the_thread_that_starts_the_update()
    {
        var clock = new ObservedClock();
        var load = new LoadMonitor(TimeSpan.FromMilliseconds(25), clock);
        clock.Advance(TimeSpan.FromSeconds(5));
        var update = Task.CompletedTask;
        var caller = new Thread(() => update = load.UpdateIfDueAsync());

        caller.Start();
        caller.Join();
        await update;

        Assert.NotSame(LoadStatus.Empty, load.Status);
        Assert.NotSame(caller, clock.LastReader);
    }

    [Fact]
    public void SlowLog_keeps_the_entries_of_a_user_while_another_floods_it()
    {
        Record("quiet", "get", "key", durationMs: 25);
        for (var i = 0; i < 1000; i++)
            Record("noisy", "get", "key", durationMs: 25);

        Assert.Single(_load.SlowLog.GetEntries("quiet"));
        Assert.Equal(1 + SlowLog.MaxEntriesPerUser, _load.SlowLog.GetEntries(user: null).Length);
    }

    [Theory]
    [InlineData("a\nb", @"a\nb")]
    [InlineData("\0db\03\0name", "name (database 3)")]
    [InlineData("\0firecloud\0lock\0name", "name")]
    [InlineData("\0firecloud\0other", null)]
    public void SlowLog_shows_the_escaped_name_of_a_key_but_no_internal_key(string key, string? expected)
    {
        Record("app", "get", key, durationMs: 25);

        Assert.Equal(expected, Assert.Single(_load.SlowLog.GetEntries("app")).Key);
    }

    [Fact]
    public void SpaceUsage_groups_keys_by_the_part_after_the_common_prefix()
    {
        var usage = new SpaceUsage(commonLength: "app:".Length);

        foreach (
            var (key, bytes) in new[]
            {
                ("app:a:1", 93),
                ("app:a:2", 93),
                ("app:b", 5),
                ("app:c/1", 993),
                ("\0db\01\0app:c/1", 13),
            }
        )
            usage.Add(Encoding.UTF8.GetBytes(key), bytes);

        Assert.Equal(
            [
                new("app:c/*", 0, 1000, 1),
                new("app:a:*", 0, 200, 2),
                new("app:c/*", 1, 20, 1),
                new UsageEntry("(other keys)", 0, 10, 1),
            ],
            usage.Prefixes
        );
        Assert.Equal("app:c/1", usage.Keys.First().Name);
    }

    private void Record(string user, string command, string key, int durationMs = 1) =>
        _load.Record(
            new ServedRequest(user, command, Encoding.UTF8.GetBytes(key), "client", TimeSpan.FromMilliseconds(durationMs))
        );

    private Task EndIntervalAsync()
    {
        _time.Advance(TimeSpan.FromSeconds(5));
        return _load.UpdateIfDueAsync();
    }

    private sealed class ObservedClock : FakeTimeProvider
    {
        public Thread? LastReader { get; private set; }

        public override DateTimeOffset GetUtcNow()
        {
            LastReader = Thread.CurrentThread;
            return base.GetUtcNow();
        }
    }
}
