using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Tests that reads and deletes work whatever clients have sent to a full cluster.</summary>
public sealed class ReserveTests(ITestOutputHelper output) : IAsyncLifetime
{
    private const int MemoryLimitBytes = 5 << 20;
    private const int MemoryReserveBytes = 6 << 20;
    private const int Clients = 8;
    private const string Settings = """
        firecloud.resp.listen = "127.0.0.1:0"
        firecloud.storage.memory-limit = 5 MiB
        firecloud.advanced.storage.write-buffer = 1 MiB
        """;

    private readonly SmallDisks _disks = new();
    private InProcessCluster _cluster = null!;

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        if (_cluster is not null)
            await _cluster.DisposeAsync();
        _disks.Dispose();
    }

    [Fact, Trait("Category", "Extended")]
    public Task Random_requests_cannot_use_up_the_reserve_in_memory() => RunWorkloadAsync(onDisk: false, [1], seed: 1, steps: 50);

    [ConditionalFact(Needs.Mount), Trait("Category", "Extended")]
    public Task Random_requests_cannot_use_up_the_reserve_on_disk() => RunWorkloadAsync(onDisk: true, [1], seed: 1, steps: 50);

    [ConditionalTheory(Needs.Mount), Trait("Category", "Soak"), InlineData(false), InlineData(true)]
    public Task Random_requests_cannot_use_up_the_reserves_of_a_cluster(bool onDisk) =>
        RunWorkloadAsync(onDisk, [2, 1, 1, 1], Random.Shared.Next(), steps: 200);

    [ConditionalFact(Needs.Mount), Trait("Category", "Extended")]
    public async Task Expire_commands_cannot_use_up_the_reserve_on_disk()
    {
        const int Keys = 500;
        await StartFullAsync(onDisk: true, [1], Keys);
        await using var redis = await _cluster.ConnectAsync();

        // The skipped keys keep every blob file alive.
        foreach (var i in Enumerable.Range(0, Keys).Where(i => i % 10 != 0))
            Assert.Matches(i == 1 ? "^:1" : "^(:1|-DISKFULL )", await redis.ExecuteAsync("EXPIRE", $"key-{i}", "3600"));

        await AssertReserveRemainsAsync();
        await AssertReadsAndDeletesAsync(firstKey: 0);
    }

    [ConditionalTheory(Needs.Mount), Trait("Category", "Extended")]
    [InlineData(false, 1), InlineData(true, 1), InlineData(false, 4), InlineData(true, 4)]
    public async Task Deliveries_invalidations_and_named_locks_leave_a_budget_for_removals(bool onDisk, int nodes)
    {
        const string Deliver = """
            for _, consumer in ipairs(ARGV) do
              redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], 'g', consumer)
              redis.call('XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', 1, 'STREAMS', KEYS[1], '>')
            end
            """;
        // Use a large disk reserve, because each class of writes gets only a sixteenth of it. That share must exceed the write
        // buffer size, or a single flush could use it up.
        await StartFullAsync(onDisk, nodes == 1 ? [1] : [2, 1, 1, 1], reserveMebibytes: 24);
        await using var redis = await _cluster.ConnectAsync(nodes - 1);
        var random = new Random(1);
        var invalidation = Operation.Put([2]) with { FreesSpace = true };

        await RepeatUntilRefusedAsync(() =>
            redis.ExecuteAsync(["EVAL", Deliver, "1", "s", .. Enumerable.Range(0, 40).Select(_ => CreateName())])
        );
        await RepeatUntilRefusedAsync(async () => $"-{(await _cluster.RunAsync(0, CreateName(), invalidation)).Reason}");
        Assert.DoesNotMatch("^-", await redis.ExecuteAsync("FIRECLOUD.LOCK", "leader", "a", "600000"));
        await RepeatUntilRefusedAsync(() => redis.ExecuteAsync("FIRECLOUD.LOCK", CreateName(), CreateName(), "600000"));

        const string Accepted =
            "FIRECLOUD.RENEW leader a 600000;XACK s g 1;XDEL s 2;LPOP list;XTRIM s MAXLEN 0;XGROUP DESTROY s g";
        foreach (var command in Accepted.Split(';'))
            Assert.DoesNotMatch("^-", await redis.ExecuteAsync(command.Split(' ')));
        await AssertReserveRemainsAsync();

        string CreateName() => ReserveWorkload.CreateText(random, 500);
    }

    [ConditionalFact(Needs.Mount), Trait("Category", "Extended")]
    public async Task Node_serves_reads_when_another_program_has_taken_its_reserve()
    {
        await StartFullAsync(onDisk: true, [1]);
        _disks.All[0].FillAllBut(0);
        await _cluster.UntilAsync(0, status => status.Store!.Exhausted);
        await using (var redis = await _cluster.ConnectAsync())
            Assert.DoesNotMatch("^-", await redis.ExecuteAsync("MGET", "key-0", "key-1"));

        _disks.All[0].FillAllBut(1800 << 10);
        await RestartAsync();

        await AssertReadsAndDeletesAsync(firstKey: 0);
    }

    // Garbage collection returns some space after the first refusals.
    private static async Task RepeatUntilRefusedAsync(Func<Task<string>> send)
    {
        const int MaxRequests = 20_000;
        var refusals = 0;
        for (var i = 0; refusals < 200; i++)
        {
            Assert.True(i < MaxRequests, "The store has no limit for this request.");
            if ((await send()).StartsWith("-DISKFULL", StringComparison.OrdinalIgnoreCase))
                refusals++;
        }
    }

    private async Task RunWorkloadAsync(bool onDisk, int[] votes, int seed, int steps)
    {
        output.WriteLine($"Seed: {seed}");
        await StartFullAsync(onDisk, votes);
        await using (var client = await FirecloudClient.ConnectAsync(_cluster.GetEndpoint(0)))
            await Task.WhenAll(Enumerable.Range(0, Clients).Select(index => RunClientAsync(client, index)));

        await AssertReserveRemainsAsync();
        await AssertReadsAndDeletesAsync(firstKey: 0);
        if (!onDisk && votes.Length == 1)
            return;
        await RestartAsync();
        await AssertReadsAndDeletesAsync(firstKey: 50);

        async Task RunClientAsync(FirecloudClient client, int index)
        {
            await using var redis = await _cluster.ConnectAsync(index % votes.Length);
            var workload = new ReserveWorkload(new Random(seed ^ index), redis, client);
            for (var i = 0; i < steps; i++)
                await workload.RunStepAsync();
        }
    }

    private async Task StartFullAsync(bool onDisk, int[] votes, int keys = ReserveWorkload.KeyCount, int reserveMebibytes = 12)
    {
        var settings = $"{Settings}\nfirecloud.advanced.storage.reserve = {reserveMebibytes} MiB";
        _cluster = await InProcessCluster.StartAsync(votes, settings, directory: onDisk ? _disks.Mount(votes.Length, 48) : null);
        foreach (var node in _cluster.RunningNodes)
            await _cluster.StartRespServerAsync(node);
        await using var redis = await _cluster.ConnectAsync();
        var random = new Random(0);
        await redis.ExecuteAsync(["RPUSH", "list", .. Enumerable.Range(0, 3000).Select(i => $"{i:D100}")]);
        await redis.ExecuteAsync("EVAL", "for i = 1, 3000 do redis.call('XADD', 's', i, 'n', i) end", "0");
        await redis.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0");
        for (var i = 0; i < keys; i++)
        {
            var result = await _cluster.PutAsync(0, $"key-{i}", ReserveWorkload.CreateText(random));
            Assert.True(result.Kind == ResultKind.Done, $"Put {i} ended as {result.Kind}: {result.Message}");
        }
        if (!onDisk)
            await _cluster.PutAsync(0, "filler", new string('v', 1 << 20));
        _disks.All.ForEach(disk => disk.FillAllBut(1500 << 10));
        foreach (var node in _cluster.RunningNodes)
            await _cluster.UntilAsync(node, status => status.Members.All(member => member.Full));
    }

    private async Task RestartAsync()
    {
        await _cluster.CrashAsync(0);
        _cluster.StartNode(0);
        await _cluster.UntilAsync(0, status => status.Serving && status.Members.All(member => member.Voting));
        await _cluster.StartRespServerAsync(0);
    }

    private async Task AssertReserveRemainsAsync()
    {
        foreach (var node in _cluster.RunningNodes)
        {
            var store = (await _cluster.Node(node).StatusAsync(Polling.Timeout)).Store!;
            output.WriteLine($"{store}");
            Assert.False(store.Exhausted);
            if (!_cluster.IsOnDisk)
                Assert.InRange(store.SizeBytes, MemoryLimitBytes, MemoryLimitBytes + MemoryReserveBytes + (1 << 20));
        }
    }

    private async Task AssertReadsAndDeletesAsync(int firstKey)
    {
        foreach (var node in _cluster.RunningNodes)
        {
            await using var redis = await _cluster.ConnectAsync(node);
            string[] keys = [.. Enumerable.Range(firstKey + (3 * node), 3).Select(i => $"key-{i}")];
            Assert.DoesNotMatch("^-", await redis.ExecuteAsync("GET", keys[0]));
            Assert.DoesNotMatch("^-", await redis.ExecuteAsync("LRANGE", "list", "0", "9"));
            Assert.Equal(":1", await redis.ExecuteAsync("DEL", keys[0]));
            Assert.Equal(":2", await redis.ExecuteAsync(["DEL", .. keys]));
            Assert.Matches("^:", await redis.ExecuteAsync("DEL", "list"));
        }
    }
}
