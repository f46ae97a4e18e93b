// Tests the atomicity, order and limits of Redis commands and transactions with several keys. The responses to individual
// commands are tested in scenario.txt.
using System.Globalization;
using Firecloud.Actors.Settings;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class MultiKeyTransactionTests
{
    [Fact]
    public async Task MGET_sees_a_constant_total_when_clients_transfer_with_WATCH_and_EXEC()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var auditor = await cluster.ConnectAsync();
        var (accounts, expected) = (Keys(4), new[] { 100, 100, 100, 100 });
        Assert.Equal("+OK", await auditor.ExecuteAsync(["MSET", .. accounts.SelectMany(key => new[] { key, "100" })]));
        var transfers = Task.WhenAll(Enumerable.Range(0, 6).Select(TransferAsync));
        while (!transfers.IsCompleted)
            Assert.Equal(400, ParseNumbers(await auditor.ExecuteAsync(["MGET", .. accounts])).Sum());
        await transfers;
        Assert.Equal(expected, ParseNumbers(await auditor.ExecuteAsync(["MGET", .. accounts])));

        async Task TransferAsync(int id)
        {
            await using var client = await cluster.ConnectAsync(id % 3);
            for (var done = 0; done < 8; )
            {
                var (from, to, amount) = ((id + done) % 4, (id + done + 1 + (id % 3)) % 4, id + 1);
                var read = await client.PipelineAsync(
                    ["WATCH", accounts[from], accounts[to]],
                    ["MGET", accounts[from], accounts[to]]
                );
                var balances = ParseNumbers(read[1]);
                var responses = await client.PipelineAsync(
                    ["MULTI"],
                    ["SET", accounts[from], $"{balances[0] - amount}"],
                    ["SET", accounts[to], $"{balances[1] + amount}"],
                    ["EXEC"]
                );
                if (responses[^1] == "nil")
                    continue;
                Assert.Equal("[+OK, +OK]", responses[^1]);
                Interlocked.Add(ref expected[from], -amount);
                Interlocked.Add(ref expected[to], amount);
                done++;
            }
        }
    }

    [Fact]
    public async Task MSET_and_RENAME_are_never_partially_visible()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var reader = await cluster.ConnectAsync();
        var keys = Keys(8);
        await reader.PipelineAsync(MSet(keys, "0"), ["SET", "left", "token"]);
        var writers = Task.WhenAll(Enumerable.Range(0, 3).Select(WriteAsync));
        while (!writers.IsCompleted)
        {
            Assert.Single(ParseNumbers(await reader.ExecuteAsync(["MGET", .. keys])).Distinct());
            Assert.Equal(":1", await reader.ExecuteAsync("EXISTS", "left", "right"));
        }
        await writers;

        async Task WriteAsync(int id)
        {
            await using var client = await cluster.ConnectAsync(id);
            for (var round = 0; round < 15; round++)
            {
                Assert.Equal("+OK", await client.ExecuteAsync(MSet(keys, $"{(100 * id) + round}")));
                var renamed = await client.ExecuteAsync(
                    round % 2 == 0 ? ["RENAME", "left", "right"] : ["RENAME", "right", "left"]
                );
                Assert.Matches("^(\\+OK|-ERR no such key)$", renamed);
            }
        }
    }

    [Fact]
    public async Task Pipeline_keeps_the_order_of_commands_that_share_a_key()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        (string Command, string Response)[] steps =
        [
            ("SET a 0", "+OK"),
            ("MSET a 1 b 1", "+OK"),
            ("SET other 1", "+OK"),
            ("MSET b 2 c", "-ERR wrong number of arguments for 'mset' command"),
            ("MSET b 2 c 2", "+OK"),
            ("INCR b", ":3"),
            ("MGET a b", "[\"1\", \"3\"]"),
            ("MGET c other", "[\"2\", \"1\"]"),
            ("DEL c c", ":1"),
            ("RENAME a c", "+OK"),
            ("RENAME c d", "+OK"),
            ("DEL a d", ":1"),
            ("DEL d b", ":1"),
            ("MSETNX a 1 b 1", ":1"),
            ("MSETNX b 2 c 2", ":0"),
            ("EXISTS a b c d", ":2"),
        ];
        var responses = await client.PipelineAsync([.. steps.Select(step => step.Command.Split(' '))]);
        Assert.Equal(steps.Select(step => step.Response), responses);
        responses = await client.PipelineAsync([
            .. Enumerable.Range(0, 1000).Select(i => MSet(["a", $"k{i}"], $"{i}")),
            ["GET", "a"],
        ]);
        Assert.Equal([.. Enumerable.Repeat("+OK", 1000), "\"999\""], responses);
    }

    // BullMQ adds a parent job and its children in one transaction, and the script for each child job declares the same queue
    // keys.
    [Fact, Trait("Category", "Extended")]
    public async Task Transaction_counts_a_repeated_key_once_toward_its_key_limit()
    {
        const string Add = "redis.call('HSET', KEYS[1] .. ARGV[1], 'data', ARGV[2]) return redis.call('LPUSH', KEYS[2], ARGV[1])";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        var keys = Keys(9);
        var hash = (await client.ExecuteAsync("SCRIPT", "LOAD", Add)).Trim('"');
        var data = new string('x', 1500);
        await client.PipelineAsync([
            ["WATCH", .. Enumerable.Repeat(keys[0], 8193)],
            ["MULTI"],
            .. Enumerable.Range(0, 8000).Select(i => (string[])["EVALSHA", hash, "9", .. keys, $":{i}", data]),
        ]);
        Assert.EndsWith(":8000]", await client.ExecuteAsync("EXEC"), StringComparison.Ordinal);

        await client.PipelineAsync([
            ["MULTI"],
            .. Enumerable.Repeat<string[]>(["EXISTS", .. keys], 4000),
        ]);
        Assert.EndsWith(":1]", await client.ExecuteAsync("EXEC"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Transaction_writes_nothing_when_it_exceeds_a_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "max-output = 1MiB",
            "firecloud.limits.transaction = 2 MiB",
            [1]
        );
        await using var client = await cluster.ConnectAsync();
        var (keys, large) = (Keys(8192), new string('x', 800_000));
        var responses = await client.PipelineAsync(["WATCH", .. keys], ["MULTI"], ["SET", "a", "1"], ["EXEC"]);
        Assert.Matches("^-EXECABORT .* The transaction has 8193 keys, but the limit is 8192", responses[^1]);
        responses = await client.PipelineAsync(["WATCH", .. keys], ["WATCH", "a"], ["MULTI"], ["SET", "a", "1"], ["EXEC"]);
        Assert.Matches("^-ERR WATCH would watch 8193 keys, but the limit is 8192", responses[1]);
        Assert.Matches("^-EXECABORT ", responses[^1]);
        responses = await client.PipelineAsync([
            ["MULTI"],
            .. Enumerable.Range(0, 5).Select(i => (string[])["MGET", .. keys.Select(key => $"{i}:{key}")]),
            ["EXEC"],
        ]);
        Assert.Matches("^-ERR .* 40960 keys, but the limit is 8192", responses[^2]);
        responses = await client.PipelineAsync([
            ["MULTI"],
            .. Enumerable.Repeat<string[]>(["MGET", .. keys], 10),
            ["EXEC"],
        ]);
        Assert.Matches("^-ERR .*max-query-buffer", responses[^2]);
        Assert.Matches(
            "^-ERR MSET: The transaction writes 2400003 bytes",
            await client.ExecuteAsync(MSet(["a", "b", "c"], large))
        );
        responses = await client.PipelineAsync([
            ["MULTI"],
            .. keys[..100].Select(k => new[] { "SETRANGE", k, "999999", "x" }),
            ["EXEC"],
        ]);
        Assert.Matches("^-EXECABORT .* The transaction writes 3000\\d{3} bytes", responses[^1]);
        Assert.Equal(":0", await client.ExecuteAsync(["EXISTS", "a", "b", "c", .. keys[..100]]));

        Assert.Equal("+OK", await client.ExecuteAsync(MSet(["a", "b"], large)));
        Assert.Matches("^-ERR DEL: The key is empty", await client.ExecuteAsync("DEL", "a", ""));
        Assert.Matches("^-ERR MGET: The command would read at least 1600000 bytes", await client.ExecuteAsync("MGET", "a", "b"));
        // Commands that ignore the values are not limited by their size.
        Assert.Equal([":2", ":2"], await client.PipelineAsync(["EXISTS", "a", "b"], ["DEL", "a", "b"]));

        // The server does not know these value sizes in advance, so the first MGET needs more memory than was reserved for it.
        var medium = new string('x', 8000);
        Assert.Equal("+OK", await client.ExecuteAsync(MSet(keys[..200], medium)));
        Assert.Equal(20, (await client.ExecuteAsync(["MGET", .. keys[..20]])).Split(", ").Count(v => v.Length > 8000));
        Assert.Matches(
            "^-ERR MGET: The command would read at least 1056000 bytes",
            await client.ExecuteAsync(["MGET", .. keys[..1024]])
        );
        Assert.Equal("+OK", await client.ExecuteAsync(MSet(keys[..1024], "1")));
    }

    [Fact]
    public async Task EXEC_is_applied_once_or_refused_when_its_responses_must_wait_for_memory()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 1 s", [1]);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", new string('x', 8000)));
        var (pool, flow) = (cluster.Resp(0).Context.Budget.Pool, cluster.Resp(0).Clients.Active.Single().Account.Flow);
        string[][] transaction =
        [
            ["MULTI"],
            ["INCR", "n"],
            .. Enumerable.Repeat<string[]>(["GET", "k"], 20),
            ["EXEC"],
        ];

        Assert.True(await pool.TryAcquireAsync(flow, pool.Capacity / 2, TimeSpan.Zero, CancellationToken.None));
        Assert.Matches("^-BUSY EXEC: .*firecloud.resp.memory", (await client.PipelineAsync(transaction))[^1]);
        pool.Release(flow.Principal, pool.Capacity / 2);
        Assert.Matches("^\\[:1, ", (await client.PipelineAsync(transaction))[^1]);
        Assert.Equal("\"1\"", await client.ExecuteAsync("GET", "n"));
    }

    [Fact]
    public async Task EXEC_aborts_when_its_client_has_seen_a_watched_key_that_was_created_and_deleted_again()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await using var other = await cluster.ConnectAsync();
        foreach (var (read, written) in new[] { ("GET job", "job"), ("MGET job x", "claimed"), ("EXISTS job", "claimed") })
        {
            await client.ExecuteAsync("WATCH", "job");
            await other.ExecuteAsync("SET", "job", "1");
            await client.ExecuteAsync(read.Split(' '));
            await other.ExecuteAsync("DEL", "job");
            Assert.Equal("nil", await RunAsync($"MULTI, SET {written} 1, EXEC"));
        }
        Assert.Equal("nil", await RunAsync("WATCH job, SET job 1, DEL job, MULTI, SET x 1, EXEC"));
        Assert.Equal("[+OK]", await RunAsync("SET job 1, DEL job, WATCH job, GET job, DEL job, MULTI, SET x 1, EXEC"));
        Assert.Equal("[+OK]", await RunAsync("WATCH job, SET job 1, UNWATCH, MULTI, SET x 1, EXEC"));
        Assert.Equal("[+OK]", await RunAsync("WATCH job, SET job 2, RESET, MULTI, SET x 1, EXEC"));

        async Task<string> RunAsync(string commands) =>
            (await client.PipelineAsync([.. commands.Split(", ").Select(command => command.Split(' '))]))[^1];
    }

    [Fact]
    public async Task Contended_read_only_transaction_locks_keys_only_if_the_user_has_write_permission()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"reader {hash} read\", \"writer {hash} write\"]",
            "firecloud.http.listen = \"127.0.0.1:0\"",
            [1]
        );
        using var browser = new HttpClient { BaseAddress = new Uri($"http://{(await cluster.StartWebServerAsync(0)).Address}") };
        browser.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String("reader:sesame"u8));
        browser.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        await using var client = await cluster.ConnectAsync();

        // The record count reveals whether keys were locked, because a transaction stores a commit slot before it locks a key.
        await client.ExecuteAsync("AUTH", "reader", "sesame");
        Assert.Equal(1, await CountRecordsAfterConflictsAsync(MGetAsync));
        Assert.Equal(1, await CountRecordsAfterConflictsAsync(PostAsync));
        await client.ExecuteAsync("AUTH", "writer", "sesame");
        Assert.NotEqual(1, await CountRecordsAfterConflictsAsync(MGetAsync));

        // Wrap MGET in MULTI/EXEC, because a plain MGET runs as an atomic read and never conflicts.
        async Task MGetAsync()
        {
            var responses = await client.PipelineAsync(["MULTI"], ["MGET", "hot", "b"], ["EXEC"]);
            Assert.StartsWith("[[", responses[^1], StringComparison.Ordinal);
        }

        async Task PostAsync()
        {
            using var body = new StringContent("""{"then":[{"op":"get","key":"hot"},{"op":"get","key":"b"}]}""");
            using var response = await browser.PostAsync(TxnEndpoint.Path, body);
            response.EnsureSuccessStatusCode();
        }

        async Task<long> CountRecordsAfterConflictsAsync(Func<Task> read)
        {
            var counters = cluster.Node(0).Counters.Transactions;
            var target = counters.Conflicts + 5;
            var reading = ReadAsync();
            while (counters.Conflicts < target && !reading.IsCompleted)
                await cluster.PutAsync(0, "hot", "v");
            await reading;
            Assert.True(counters.Conflicts >= target, "The reads had too few conflicts.");
            return cluster.Node(0).Counters.Keys;

            async Task ReadAsync()
            {
                using var deadline = new CancellationTokenSource(TimeSpan.FromMinutes(1));
                while (counters.Conflicts < target && !deadline.IsCancellationRequested)
                    await read();
            }
        }
    }

    private static string[] Keys(int count) => [.. Enumerable.Range(0, count).Select(i => $"k{i}")];

    private static string[] MSet(string[] keys, string value) => ["MSET", .. keys.SelectMany(key => new[] { key, value })];

    private static int[] ParseNumbers(string response) =>
        [.. response.Trim('[', ']').Split(", ").Select(value => int.Parse(value.Trim('"'), CultureInfo.InvariantCulture))];
}
