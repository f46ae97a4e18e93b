using System.Globalization;
using Firecloud.Client;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests a rolling upgrade from an old build. Only scripts/upgrade-test.sh runs it, which supplies that build.</summary>
[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Upgrade")]
public sealed class RollingUpgradeTests(ITestOutputHelper output) : IAsyncLifetime
{
    private const int Accounts = 5;
    private const int BatchSize = 20;
    private const int WipedNode = 2;

    private static readonly string NewBuild = Command.HostDll;

    private readonly int[] _respPorts = FreePorts.Tcp(4);
    private readonly List<int> _acknowledgedBatches = [];
    private ProcessCluster _cluster = null!;
    private int _lastBatch;
    private int _toolIncrements;
    private int _transfers;
    private int _lockHolders;
    private string _lastToken = "";
    private volatile bool _isStopping;

    private static string OldBuild =>
        Environment.GetEnvironmentVariable("FIRECLOUD_DLL_BEFORE")
        ?? throw new InvalidOperationException("FIRECLOUD_DLL_BEFORE is not set. Run scripts/upgrade-test.sh.");

    private FirecloudClient Client => _cluster.Client.WithTimeout(TimeSpan.FromSeconds(15));

    private string SecretFile => Path.Combine(_cluster.RootDirectory, "secret");

    public Task InitializeAsync()
    {
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                OnDisk = true,
                RespPorts = _respPorts,
                ClientSecret = TestSecrets.Members,
                Settings = $"firecloud.security {{ secrets = [\"{TestSecrets.Members}\"], anonymous-access = write }}",
            }
        );
        return TestSecrets.WriteAsync(SecretFile, TestSecrets.Members);
    }

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    [Fact]
    public async Task Cluster_serves_correctly_during_a_rolling_upgrade_and_a_rollback()
    {
        for (var node = 0; node < _cluster.Count; node++)
            _cluster.Start(node, OldBuild);
        await UntilReadyAsync();
        await using var held = await Client.LockAsync("held", new LockOptions { Lease = TimeSpan.FromSeconds(30) });
        var strings = new CheckedLoad(_cluster.Addresses, keys: 200, Random.Shared.Next(), clients: 3, TestSecrets.Members)
        {
            ThinkTime = TimeSpan.FromMilliseconds(5),
        };
        Func<Task>[] steps = [TransferAsync, TransferAsync, LockAsync, LockAsync, AppendAsync, ReadInPipelineAsync];
        var completed = new int[steps.Length];
        Task[] workers = [.. Enumerable.Range(0, steps.Length).Select(i => Task.Run(() => RepeatAsync(i)))];

        var result = await strings.RunAsync(async () =>
        {
            try
            {
                await CheckAsync("Started the old build");
                await RollAsync(NewBuild, "Upgraded", otherBuild: OldBuild);
                await BackUpAsync(OldBuild, "upgraded");
                await RollAsync(OldBuild, "Rolled back", otherBuild: NewBuild);
                await BackUpAsync(NewBuild, "rolled-back");
            }
            finally
            {
                _isStopping = true;
                await Task.WhenAll(workers);
            }
        });

        Assert.Equal(0, result.Refused);
        Assert.True(held.IsHeld);
        await TransferAsync();
        await CheckCollectionsAsync();
        await BackUpAsync(OldBuild, "idle");
        for (var node = 0; node < _cluster.Count; node++)
            await _cluster.UntilAsync(node, status => status.Members.All(member => member.DifferingShards == 0));
        output.WriteLine($"Strings: {result}");
        output.WriteLine(
            $"{_transfers} transfers, {completed[2] + completed[3]} locks, {completed[4] * BatchSize} elements per collection"
        );

        async Task RollAsync(string build, string verb, string otherBuild)
        {
            // Restart the master last, so that the test covers an old master with new members and the reverse.
            for (var node = _cluster.Count - 1; node >= 0; node--)
            {
                Assert.Equal(0, (await _cluster.Node(node).TerminateAsync()).ExitCode);
                await Polling.UntilOperationsAsync(strings, 50);
                // The old build cannot open the new storage format, so it recovers from the other members.
                if (node == WipedNode || build == OldBuild)
                    Directory.Delete(_cluster.GetDataDirectory(node), recursive: true);
                _cluster.Start(node, build);
                await UntilReadyAsync();
                await CheckAsync($"{verb} node {node}");
            }
            await RunToolAsync(otherBuild, "status", "--timeout", "30000");
        }

        async Task CheckAsync(string stage)
        {
            var targets = Array.ConvertAll(completed, count => count + 5);
            foreach (var tool in new[] { OldBuild, NewBuild })
                Assert.Equal($"{++_toolIncrements}", await RunToolAsync(tool, "incr", "tools", "--timeout", "30000"));
            await Polling.UntilOperationsAsync(strings, 100);
            await Polling.UntilAsync(
                () => workers.Any(worker => worker.IsFaulted) || completed.Zip(targets).All(pair => pair.First >= pair.Second),
                $"{stage}, and the load has stalled."
            );
            await Task.WhenAll(workers.Where(worker => worker.IsFaulted));
            Assert.Null(await Client.TryLockAsync("held"));
            var statuses = await Task.WhenAll(_cluster.RunningNodes.Select(_cluster.StatusAsync));
            foreach (var status in statuses)
            {
                Assert.Equal((0L, 0L), (status.Counters["divergent"], status.Counters["badFrames"]));
                Assert.Empty(status.Store!.MovedAsideDirectories);
            }
            output.WriteLine($"{stage}: {string.Join(", ", statuses.Select(status => status.Version))}");
        }

        async Task RepeatAsync(int worker)
        {
            for (; !_isStopping; await Task.Delay(50))
            {
                try
                {
                    await steps[worker]();
                    Interlocked.Increment(ref completed[worker]);
                }
                catch (Exception e) when (e is FirecloudException or IOException or System.Net.Sockets.SocketException)
                {
                    // Requests are expected to fail while a node restarts. CheckAsync verifies that each worker succeeds again
                    // afterwards.
                }
            }
        }
    }

    private static long ToNumber(Entry? entry) => long.Parse(entry?.Text ?? "0", CultureInfo.InvariantCulture);

    private static string[] GetElements(int batch) =>
        [.. Enumerable.Range(0, BatchSize).Select(i => $"{batch:D6}.{i:D2}".PadRight(200, '.'))];

    private async Task UntilReadyAsync()
    {
        var ready = _cluster.UntilReadyAsync();
        do
        {
            await ready.EndsWithinAsync(TimeSpan.FromMilliseconds(100));
            var error = Array.Find(_cluster.Logs.Split('\n'), line =>
                line.Contains("supports protocol version", StringComparison.Ordinal)
                || line.Contains("has storage format", StringComparison.Ordinal)
            );
            Assert.True(error is null, $"The builds are incompatible: {error}");
        } while (!ready.IsCompleted);
        await ready;
    }

    private async Task<string> RunToolAsync(string build, params string[] arguments)
    {
        var command = Command.Dotnet(build, arguments);
        command.Environment["FIRECLOUD_NODES"] = string.Join(' ', _cluster.Addresses);
        command.Environment["FIRECLOUD_SECRET_FILE"] = SecretFile;
        var result = await Command.RunAsync(command);
        Assert.True(result.ExitCode == 0, $"'{arguments[0]}' failed with {build}: {result}");
        return result.Output.Trim();
    }

    private async Task BackUpAsync(string build, string name)
    {
        var file = Path.Combine(_cluster.RootDirectory, $"{name}.backup");
        await RunToolAsync(build, "backup", file);
        await RunToolAsync(NewBuild, "backup", "verify", file);
    }

    private async Task TransferAsync()
    {
        var from = Random.Shared.Next(Accounts);
        (string Key, int Change)[] changes = [($"account{from}", -7), ($"account{(from + 1) % Accounts}", 7), ("transfers", 1)];
        await Client.TransactAsync(async transaction =>
        {
            foreach (var (key, change) in changes)
                transaction.Put(key, $"{ToNumber(await transaction.GetAsync(key)) + change}");
        });
        var acknowledged = Interlocked.Increment(ref _transfers);
        var entries = await Client.SnapshotAsync(Enumerable.Range(0, Accounts).Select(i => $"account{i}").Append("transfers"));
        Assert.Equal(0, entries.Take(Accounts).Sum(ToNumber));
        Assert.True(ToNumber(entries[Accounts]) >= acknowledged, "An acknowledged transfer was lost.");
    }

    private async Task ReadInPipelineAsync()
    {
        var acknowledged = Volatile.Read(ref _transfers);
        await using var redis = await RespClient.ConnectAsync("127.0.0.1", _respPorts[Random.Shared.Next(_respPorts.Length)]);
        string[] balances = ["MGET", .. Enumerable.Range(0, Accounts).Select(i => $"account{i}")];
        var responses = await redis.PipelineAsync([balances, ["GET", "transfers"]], CancellationToken.None);
        if (responses.Any(response => response.IsError))
            throw new IOException(string.Join(", ", responses));
        Assert.Equal(0, responses[0].Items.Sum(balance => balance.IsNull ? 0 : balance.Number));
        Assert.True(acknowledged == 0 || responses[1].Number >= acknowledged, "A pipelined read returned a stale value.");
    }

    private async Task LockAsync()
    {
        await using var acquired = await Client.LockAsync("contended", new LockOptions { Wait = TimeSpan.FromSeconds(30) });
        Assert.Equal(1, Interlocked.Increment(ref _lockHolders));
        Assert.True(string.CompareOrdinal(acquired.FencingToken, _lastToken) > 0, "A fencing token did not increase.");
        _lastToken = acquired.FencingToken;
        await Task.Delay(20);
        Interlocked.Decrement(ref _lockHolders);
    }

    // Rotates through the nodes, so that each build modifies collections that the other build has written.
    private async Task AppendAsync()
    {
        var batch = ++_lastBatch;
        var elements = GetElements(batch);
        await using var redis = await RespTestClient.ConnectAsync(_respPorts[batch % _respPorts.Length]);
        var responses = await redis.PipelineAsync(
            ["MULTI"],
            ["RPUSH", "list", .. elements],
            ["SADD", "set", .. elements],
            ["HSET", "hash", .. elements.SelectMany(element => new[] { element, "1" })],
            ["ZADD", "sorted", .. elements.SelectMany(element => new[] { "1", element })],
            ["EXEC"]
        );
        if (!responses[^1].StartsWith('['))
            throw new IOException(responses[^1]);
        Assert.EndsWith($", :{BatchSize}, :{BatchSize}, :{BatchSize}]", responses[^1], StringComparison.Ordinal);
        _acknowledgedBatches.Add(batch);
    }

    private async Task CheckCollectionsAsync()
    {
        var list = await ReadAsync("LRANGE", "list", "0", "-1");
        int[] batches = [.. list.Select(element => int.Parse(element.AsSpan(0, 6), CultureInfo.InvariantCulture)).Distinct()];
        Assert.Equal(batches.SelectMany(GetElements), list);
        Assert.Equal(_acknowledgedBatches, batches.Where(_acknowledgedBatches.Contains));
        string[][] reads =
        [
            ["SMEMBERS", "set"],
            ["HKEYS", "hash"],
            ["ZRANGE", "sorted", "0", "-1"],
        ];
        foreach (var read in reads)
            Assert.Equal(list.Order(StringComparer.Ordinal), (await ReadAsync(read)).Order(StringComparer.Ordinal));

        async Task<string[]> ReadAsync(params string[] command) =>
            [.. (await RespClient.ExecuteOnceAsync(_respPorts[0], command)).Items.Select(item => item.Text)];
    }
}
