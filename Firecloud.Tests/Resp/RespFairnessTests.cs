// Tests how the Redis protocol server shares processor time and memory among its clients.
using System.Net.Sockets;
using Firecloud.Protocol.Fairness;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespFairnessTests
{
    internal const string EndlessScripts = "scripts { max-instructions = 2000000000, max-time = 60s }";

    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(30);

    [Fact]
    public async Task FairWorkQueue_alternates_principals_and_drops_closed_flows()
    {
        using var work = new FairWorkQueue(new(), TimeProvider.System) { Parallelism = 1 };
        var (order, closed) = (new List<string>(), new Flow("closed"));
        closed.Close();
        Task[] turns;
        using var spareThread = await OccupyAsync(work, Flow.Watches);
        using (await OccupyAsync(work, Flow.Internal))
        {
            turns = [.. Enumerable.Range(0, 5).Select(_ => RunAsync(new Flow("greedy"))), RunAsync(new Flow("other"))];
            await RunAsync(closed).WaitAsync(MaxWait);
        }
        await Task.WhenAll(turns).WaitAsync(MaxWait);
        Assert.Equal(["greedy", "other", "greedy", "greedy", "greedy", "greedy"], order);

        async Task RunAsync(Flow flow)
        {
            if (await work.TakeTurn(flow, TimeSpan.FromMilliseconds(1)))
                order.Add(flow.Principal);
        }
    }

    [Theory, InlineData("heavy", false), InlineData("light", true)]
    public async Task FairWorkQueue_pauses_only_while_another_user_sends_requests(string sender, bool pauses)
    {
        using var work = new FairWorkQueue(new(), new FakeTimeProvider()) { Parallelism = 1 };
        work.OnRequest(new Flow(sender));

        for (var i = 0; i < 3; i++)
            Assert.True(await work.TakeTurn(new Flow("heavy"), TimeSpan.Zero, spentElsewhere: TimeSpan.FromMilliseconds(1)));
        await Task.Yield();

        Assert.Equal(pauses, work.PausedTime > TimeSpan.Zero);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task FairWorkQueue_makes_a_heavy_user_yield_to_light_users_but_not_to_other_heavy_users(bool hasLightUser)
    {
        using var work = new FairWorkQueue(new(), new FakeTimeProvider()) { Parallelism = 1 };
        var (first, second) = (new Flow("first"), new Flow("second"));
        await RunAsync(first, TimeSpan.FromHours(1));
        await RunAsync(second, TimeSpan.FromHours(1));
        if (hasLightUser)
            work.OnRequest(new Flow("light"));
        work.OnRequest(first);
        work.OnRequest(second);

        await RunAsync(first, TimeSpan.FromMilliseconds(1));

        Assert.Equal(hasLightUser, work.PausedTime > TimeSpan.Zero);

        async Task RunAsync(Flow flow, TimeSpan duration)
        {
            for (var i = 0; i < 3; i++)
                Assert.True(await work.TakeTurn(flow, TimeSpan.Zero, spentElsewhere: duration));
        }
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task FairWorkQueue_extends_its_pause_period_only_for_connections_with_unqueued_work(bool followsSlice)
    {
        var time = new FakeTimeProvider();
        using var work = new FairWorkQueue(new(), time) { Parallelism = 1 };
        Task[] turns;
        using (await OccupyAsync(work))
        {
            turns = [.. Enumerable.Range(0, 30).Select(_ => RunAsync())];
            work.OnRequest(new Flow("light"));
            time.Advance(TimeSpan.FromMilliseconds(30));
            await Task.Delay(60); // The queue counts its connections every 50 ms.
        }
        await Task.WhenAll(turns).WaitAsync(MaxWait);

        Assert.Equal(followsSlice, work.PausedTime > TimeSpan.Zero);

        async Task RunAsync() =>
            await work.TakeTurn(new Flow("heavy"), TimeSpan.Zero, TimeSpan.FromMilliseconds(1), followsSlice: followsSlice);
    }

    [Theory, InlineData(1), InlineData(4)]
    public async Task FairWorkQueue_serves_only_other_principals_while_one_principal_uses_all_its_threads(int parallelism)
    {
        using var work = new FairWorkQueue(new(), TimeProvider.System) { Parallelism = parallelism };
        Task own;
        using (await OccupyAsync(work, [.. Enumerable.Repeat(Flow.Internal, parallelism)]))
        {
            own = RunAsync(new Flow(Flow.Internal.Principal));
            await Task.WhenAll(RunAsync(new Flow("other")), RunAsync(new Flow("other")));
            Assert.False(own.IsCompleted);
        }
        await own.WaitAsync(MaxWait);

        async Task RunAsync(Flow flow)
        {
            Assert.True(await work.TakeTurn(flow, TimeSpan.FromMilliseconds(1)) && work.IsCurrentThread);
            await Task.Yield();
        }
    }

    [Fact]
    public async Task Server_validates_the_patterns_of_one_subscription_in_separate_steps()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        var (work, pattern) = (cluster.Resp(0).Context.Work, $"__keye*[{new string('a', 490)}1]5__:expired");
        Task<string> response;
        using (await OccupyAsync(work))
        {
            response = client.ExecuteAsync(["PSUBSCRIBE", .. Enumerable.Repeat(pattern, 1000)]);
            await Polling.UntilAsync(() => work.Count > 0);
            Assert.False(response.IsCompleted);
        }
        Assert.Contains("psubscribe", await response, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Server_delays_only_long_pipelines_when_a_user_has_too_many_pending_commands()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("PING");
        var (pool, flow) = (
            cluster.Resp(0).Context.Memory.CommandReservations,
            cluster.Resp(0).Clients.Active.Single().Account.Flow
        );
        Assert.True(pool.TryAcquire(flow.Principal, pool.Capacity / 2));
        var longPipeline = client.PipelineAsync([.. Enumerable.Repeat<string[]>(["INCR", "n"], 100)]);
        await using var other = await cluster.ConnectAsync();
        Assert.All(await other.PipelineAsync([.. Enumerable.Repeat<string[]>(["GET", "n"], 32)]), n => Assert.Equal("nil", n));
        pool.Release(flow.Principal, pool.Capacity / 2);
        Assert.Equal(":100", (await longPipeline.WaitAsync(MaxWait))[^1]);
    }

    [Fact]
    public async Task Server_delays_only_commands_with_many_keys_when_a_user_has_too_many_keys_in_progress()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("PING");
        var pool = cluster.Resp(0).Context.Memory.KeyReservations;
        var account = cluster.Resp(0).Clients.Active.Single().Account;
        string[] words = [.. Enumerable.Repeat("k", 1000)];
        Assert.True(pool.TryAcquire(account.Flow.Principal, pool.Capacity / 2));

        var manyKeys = client.ExecuteAsync(["EXISTS", .. words]);

        await Polling.UntilAsync(() => account.Usage > 0);
        await using var other = await cluster.ConnectAsync();
        Assert.Equal(":1000", await other.ExecuteAsync(["RPUSH", "k", .. words]));
        pool.Release(account.Flow.Principal, pool.Capacity / 2);
        Assert.Equal(":1000", await manyKeys.WaitAsync(MaxWait));
        await Polling.UntilAsync(() => pool.Used == 0 && account.Usage == 0);
    }

    [Fact]
    public async Task Server_does_not_charge_a_blocked_client_for_requests_on_its_keys()
    {
        const int Keys = 200;
        const int BytesPerWaitingKey = 512;
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("PING");
        var connection = cluster.Resp(0).Clients.Active.Single();

        var popped = client.ExecuteAsync(["BLPOP", .. Enumerable.Range(0, Keys).Select(i => $"k{i}"), "0"]);

        await Polling.UntilAsync(() => connection.Session.IsBlocked);
        Assert.InRange(connection.Account.Usage, 0, Keys * (BytesPerWaitingKey + (RespRequest.EstimatedBytes / 2)));
        await using var producer = await cluster.ConnectAsync();
        await producer.ExecuteAsync("RPUSH", "k7", "job");
        Assert.Equal("[\"k7\", \"job\"]", await popped.WaitAsync(MaxWait));
    }

    [Fact]
    [Trait("Category", "Extended")]
    public async Task Slow_command_with_many_keys_loses_its_reservation()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(EndlessScripts, "", [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("PING");
        var pool = cluster.Resp(0).Context.Memory.KeyReservations;
        var account = cluster.Resp(0).Clients.Active.Single().Account;

        await client.SendAsync(
            RespClient.EncodeCommand(["EVAL_RO", "while true do end", "1000", .. Enumerable.Repeat("k", 1000)])
        );

        await Polling.UntilAsync(() => account.Reclaimable is ScriptRun && pool.Used == 0);
        Assert.InRange(account.Usage, 1000 * RespRequest.EstimatedBytes, long.MaxValue);
        account.Evict();
    }

    [Fact]
    public async Task Server_throttles_a_client_that_sends_blank_lines()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var client = await cluster.ConnectAsync();
        var work = cluster.Resp(0).Context.Work;
        Task<string?> response;
        using (await OccupyAsync(work))
        {
            await client.SendAsync([.. Enumerable.Repeat((byte)'\n', 4000), .. "GET k\r\n"u8]);
            response = client.ReadAsync();
            await Polling.UntilAsync(() => work.Count > 0);
            Assert.False(response.IsCompleted);
        }
        Assert.Equal("nil", await response);
    }

    [Fact]
    public async Task Server_throttles_clients_that_send_large_commands_instead_of_evicting_them()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "memory = 16 MiB",
            "firecloud.request-timeout = 60 s",
            [1]
        );
        var value = new string('x', 1_000_000);
        await Task.WhenAll(
            Enumerable
                .Range(0, 40)
                .Select(async i =>
                {
                    await using var client = await cluster.ConnectAsync();
                    Assert.Equal("+OK", await client.ExecuteAsync("SET", $"k{i}", value));
                    var values = await client.PipelineAsync(["GET", $"k{i}"], ["GET", $"k{i}"]);
                    Assert.All(values, read => Assert.Equal(value.Length + 2, read.Length));
                })
        );
        Assert.Equal(0, cluster.Resp(0).Context.Counters.Evicted);
    }

    [Fact]
    public async Task Server_refuses_a_large_command_and_keeps_the_connection_when_no_memory_becomes_free()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 500 ms", [1]);
        await using var client = await cluster.ConnectAsync();
        var (server, value) = (cluster.Resp(0), new string('x', 1_000_000));
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", value));
        var flow = server.Clients.Active.Single().Account.Flow;
        foreach (var pool in new[] { server.Context.Memory.InputReservations, server.Context.Budget.Pool })
            Assert.True(await pool.TryAcquireAsync(flow, pool.Capacity / 2, MaxWait, CancellationToken.None));
        Assert.StartsWith("-BUSY Other large", await client.ExecuteAsync("SET", "new", value, "NX"), StringComparison.Ordinal);
        Assert.StartsWith("-BUSY GET: Other large", await client.ExecuteAsync("GET", "k"), StringComparison.Ordinal);
        Assert.Equal(":0", await client.ExecuteAsync("EXISTS", "new"));
    }

    [Fact]
    public async Task Server_stops_slow_reads_when_the_client_disconnects()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 60 s", [1]);
        await using var halfClosed = await cluster.ConnectAsync();
        await using var reset = await cluster.ConnectAsync();
        Assert.Equal(["+PONG", "+PONG"], [await halfClosed.ExecuteAsync("PING"), await reset.ExecuteAsync("PING")]);
        var server = cluster.Resp(0);
        var connections = server.Clients.Active.ToArray();
        using (await OccupyAsync(server.Context.Work))
        {
            await reset.SendAsync(RespClient.EncodeCommand("LCS", "a", "b"));
            await halfClosed.SendAsync("LCS a b\r\nINFO keyspace\r\nSET k v\r\n"u8.ToArray());
            await Polling.UntilAsync(() => server.Context.Work.Count == 2);
            reset.Socket.Close(timeout: 0);
            halfClosed.Socket.Shutdown(SocketShutdown.Send);
            await Polling.UntilAsync(() => connections.All(c => c.Account.ReadsStopped.IsCancellationRequested));
        }
        Assert.StartsWith("-ERR LCS was stopped", await halfClosed.ReadAsync(), StringComparison.Ordinal);
        Assert.StartsWith("-ERR INFO was stopped", await halfClosed.ReadAsync(), StringComparison.Ordinal);
        Assert.Equal("+OK", await halfClosed.ReadAsync());
        await Polling.UntilAsync(() => server.Clients.Count == 0 && server.Context.Work.Count == 0);
    }

    [Fact]
    public async Task Server_stops_read_only_scripts_but_not_writes_when_the_client_disconnects()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 60 s", [1]);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        var server = cluster.Resp(0);
        var connection = Assert.Single(server.Clients.Active);
        using (await OccupyAsync(server.Context.Work))
        {
            await client.SendAsync("LCS a b\r\n"u8.ToArray());
            await Polling.UntilAsync(() => server.Context.Work.Count == 1);
            await client.SendAsync("EVAL_RO return 0\r\nEVAL return 0\r\n"u8.ToArray());
            client.Socket.Shutdown(SocketShutdown.Send);
            await Polling.UntilAsync(() => connection.Account.ReadsStopped.IsCancellationRequested);
        }
        await client.ReadAsync();
        Assert.Contains("The script was stopped", await client.ReadAsync(), StringComparison.Ordinal);
        Assert.Equal("nil", await client.ReadAsync());
    }

    [Fact]
    public async Task Server_rejects_oversized_names_and_patterns()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        var (name, pattern) = (new string('a', 1025), "*" + new string('a', 512));
        var responses = await client.PipelineAsync(
            ["CLIENT", "SETNAME", name],
            ["CLIENT", "SETINFO", "LIB-VER", name],
            ["HELLO", "2", "SETNAME", name],
            ["KEYS", pattern],
            ["SCAN", "0", "MATCH", pattern],
            ["HSCAN", "h", "0", "MATCH", pattern],
            ["CONFIG", "GET", pattern],
            ["COMMAND", "LIST", "FILTERBY", "PATTERN", pattern],
            ["INFO", new string('a', 65537)]
        );
        Assert.All(responses, response => Assert.Matches("^-ERR .* but the limit is \\d+\\. Use a shorter", response));
        Assert.Equal(":1", await client.ExecuteAsync("HSET", "h", new string('a', 100_000), "v"));
        Assert.Contains(
            "too long to match",
            await client.ExecuteAsync("HSCAN", "h", "0", "MATCH", pattern[..500] + "b"),
            StringComparison.Ordinal
        );
    }

    // Blocks all threads of the work queue until the returned object is disposed.
    internal static Task<IDisposable> OccupyAsync(FairWorkQueue work) =>
        OccupyAsync(work, [.. Enumerable.Repeat(Flow.Internal, work.Parallelism), Flow.Watches]);

    // Blocks one thread of the work queue for each flow until the returned object is disposed.
    private static async Task<IDisposable> OccupyAsync(FairWorkQueue work, params Flow[] flows)
    {
        var occupation = new Occupation();
        foreach (var flow in flows)
        {
            var started = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            work.TakeTurn(flow, TimeSpan.Zero)
                .OnCompleted(() =>
                {
                    started.SetResult();
                    occupation.Ended.Task.Wait(MaxWait);
                });
            await started.Task.WaitAsync(MaxWait);
        }
        return occupation;
    }

    private sealed class Occupation : IDisposable
    {
        public TaskCompletionSource Ended { get; } = new();

        public void Dispose() => Ended.SetResult();
    }
}
