using Firecloud.Host.Doctor;
using Firecloud.Tests.Transport.Sealing;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Runs scripts that process a backlog in the way that BullMQ and Laravel do, under the default size limits.</summary>
public sealed class ScriptBacklogTests : IAsyncLifetime
{
    private const string Promote = """
        local ids = redis.call('ZRANGE', KEYS[1], 0, 999)
        for _, id in ipairs(ids) do
            redis.call('ZREM', KEYS[1], id)
            redis.call('HSET', KEYS[1] .. id, 'delay', 0)
            redis.call('LPUSH', KEYS[2], id)
        end
        return #ids
        """;

    private const string Trim = """
        for _, id in ipairs(redis.call('ZREVRANGE', KEYS[1], 100, -1)) do
            local job = KEYS[1] .. id
            redis.call('DEL', job, job .. ':a', job .. ':b', job .. ':c', job .. ':d', job .. ':e')
        end
        return redis.call('ZREMRANGEBYRANK', KEYS[1], 0, -101)
        """;

    private const string Migrate = """
        local due = redis.call('ZRANGE', KEYS[1], 0, -1)
        redis.call('ZREMRANGEBYRANK', KEYS[1], 0, -1)
        for first = 1, #due, 100 do redis.call('RPUSH', KEYS[2], unpack(due, first, first + 99)) end
        return due
        """;

    private readonly CapturedLog _log = new();
    private InProcessCluster _cluster = null!;
    private RespTestClient _client = null!;

    // The time limits are high, so that the result does not depend on the speed of the machine.
    public async Task InitializeAsync()
    {
        var settings = $"{_log.Config}akka.loglevel = WARNING\nfirecloud.request-timeout = 60 s\n";
        _cluster = await InProcessCluster.StartWithRespAsync("scripts.max-time = 60 s", settings, [1]);
        _client = await _cluster.ConnectAsync();
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task Script_changes_jobs_whose_total_size_exceeds_the_commit_log()
    {
        await AddJobsAsync(count: 300, bytes: 8000);

        Assert.Equal(":300", await _client.EvalAsync(Promote, "jobs", "waiting"));

        Assert.Equal([":300", "\"0\""], await _client.PipelineAsync(["LLEN", "waiting"], ["HGET", "jobs299", "delay"]));
    }

    [Fact]
    public async Task Script_runs_again_only_if_another_command_has_changed_its_undeclared_key()
    {
        const string Script = "return redis.call('HINCRBY', 'job', 'attempts', 1)";
        var counters = _cluster.Resp(0).Context.Counters;
        for (var call = 1; call <= 20; call++)
            Assert.Equal($":{call}", await _client.EvalAsync(Script, "queue"));
        // On a slow machine, the timestamp of a guess can become too old, which also causes a second run.
        Assert.InRange(counters.ScriptRuns, 20, 30);

        await _client.ExecuteAsync("HSET", "job", "attempts", "100");
        var runs = counters.ScriptRuns;
        Assert.Equal(":101", await _client.EvalAsync(Script, "queue"));
        Assert.Equal(runs + 2, counters.ScriptRuns);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Outdated_guess_does_not_make_a_script_exceed_the_limit_on_reads()
    {
        const string Sum = """
            local sum = 0
            for i = 1, redis.call('GET', 'count') or 0 do sum = sum + redis.call('STRLEN', 'large' .. i) end
            return sum
            """;
        for (var i = 1; i <= 70; i++)
            await _client.ExecuteAsync("SETRANGE", $"large{i}", "999999", "x");
        await _client.ExecuteAsync("SET", "count", "70");
        await _client.EvalAsync("return redis.call('GET', 'count')");
        await _client.ExecuteAsync("SET", "count", "1");

        Assert.Equal(":1000000", await _client.EvalAsync(Sum));
    }

    [Fact]
    public Task Script_deletes_more_absent_keys_than_a_transaction_may_write() => TrimAsync(1500);

    [Fact, Trait("Category", "Soak")]
    public Task Script_deletes_more_absent_keys_than_a_logged_commit_may_read() => TrimAsync(8000);

    [Fact, Trait("Category", "Extended")]
    public async Task Script_moves_and_returns_ten_megabytes_of_jobs()
    {
        await _client.PipelineAsync([.. Enumerable.Range(0, 10_000).Select(i => new[] { "ZADD", "jobs", $"{i}", $"{i:D1000}" })]);

        var response = await _client.EvalAsync(Migrate, "jobs", "waiting");

        Assert.Equal($"[{string.Join(", ", Enumerable.Range(0, 10_000).Select(i => $"\"{i:D1000}\""))}]", response);
        Assert.Equal([":10000", ":0"], await _client.PipelineAsync(["LLEN", "waiting"], ["EXISTS", "jobs"]));
    }

    [Theory, Trait("Category", "Extended")]
    [InlineData("for i = 1, 8193 do redis.call('SET', i, 1) end", "writes more than the limit of 8192 keys")]
    [InlineData("for i = 1, 65537 do redis.call('GET', i) end", "uses more than the limit of 65536 keys")]
    public async Task Script_is_stopped_and_writes_nothing_when_it_uses_too_many_keys(string script, string error)
    {
        Assert.Matches($"^-ERR EVAL: .* {error}.* Nothing was written", await _client.EvalAsync(script));
        Assert.Equal(":0", await _client.ExecuteAsync("DBSIZE"));
    }

    [Fact]
    public async Task Script_that_exceeds_a_limit_appears_in_the_log_and_in_doctor()
    {
        const string Script = "for i = 1, 17 do redis.call('SETRANGE', 'secret' .. i, 1e6, 'x') end";
        var hash = (await _client.ExecuteAsync("SCRIPT", "LOAD", Script)).Trim('"');

        Assert.Matches("^-ERR .* the limit is 16777216 .firecloud.limits.transaction", await _client.EvalAsync(Script));

        await Polling.UntilAsync(() =>
            _log.Lines.Any(line => line.Contains($"F312 Stopped the script {hash}", StringComparison.Ordinal))
        );
        var status = await _cluster.Node(0).StatusAsync(TimeSpan.FromSeconds(30));
        var findings = ClusterChecks.FindProblems([new(status.Address, status, status.ClockMs, status.ClockMs)]);
        var finding = Assert.Single(findings, found => found.Problem.Contains("EVAL", StringComparison.Ordinal));
        Assert.Matches($"{hash} .* docs/guides/lua.md", finding.Remedy);
    }

    private async Task TrimAsync(int count)
    {
        await AddJobsAsync(count, bytes: 20);

        Assert.Equal($":{count - 100}", await _client.EvalAsync(Trim, "jobs"));

        Assert.Equal(":100", await _client.ExecuteAsync(["EXISTS", .. Enumerable.Range(0, count).Select(i => $"jobs{i}")]));
    }

    private async Task AddJobsAsync(int count, int bytes)
    {
        var ids = Enumerable.Range(0, count).Select(i => $"{i}").ToList();
        await _client.PipelineAsync([.. ids.Select(id => new[] { "HSET", $"jobs{id}", "data", new('x', bytes), "delay", "1" })]);
        Assert.Equal($":{count}", await _client.ExecuteAsync(["ZADD", "jobs", .. ids.SelectMany(id => new[] { id, id })]));
    }
}
