using Firecloud.Host.Doctor;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class CommandRefusalTests(ScriptServerFixture fixture)
{
    [Theory]
    [InlineData("geoadd secret", "GEOADD", "ERR unknown command 'geoadd', with args beginning with: 'secret' Firecloud")]
    [InlineData("MULTI;GEOADD secret", "GEOADD", "ERR unknown command 'GEOADD', with args beginning with: ")]
    [InlineData("HSETEX secret ex 9 FIELDS 1 f v", "HSETEX EX", "ERR unknown command 'HSETEX' with the option EX. Individual")]
    [InlineData("secret", "unknown", "ERR unknown command 'secret', with args beginning with: ")]
    [InlineData("CLIENT secret", "CLIENT unknown", "ERR unknown subcommand 'secret'. Try CLIENT HELP.")]
    [InlineData("MULTI;MEMORY stats", "MEMORY STATS", "ERR unknown subcommand 'stats'. Try MEMORY HELP.")]
    [InlineData("MULTI;KEYS secret", "KEYS", "ERR Command not allowed inside a transaction")]
    [InlineData("CONFIG SET secret 1", "CONFIG SET", "ERR CONFIG SET failed (possibly related to argument 'secret') - ")]
    [InlineData("EVAL redis.call('secret') 0", "unknown", "ERR Unknown Redis command called from script")]
    [InlineData("EVAL redis.call('GET','a')redis.call('DUMP') 0", "DUMP", "ERR Unknown Redis command called from script")]
    [InlineData("MULTI;EVAL redis.call('SCAN',0) 0;EXEC", "SCAN", "EXECABORT")]
    [InlineData("FLUSHALL", "FLUSHALL", "ERR ")]
    [InlineData("FLUSHDB", "FLUSHDB", "ERR ")]
    [InlineData("AUTH plain sesame;FLUSHALL", "FLUSHALL", "NOPERM ")]
    [InlineData("AUTH plain sesame;FLUSHDB", "FLUSHDB", "NOPERM ")]
    public async Task Refusal_is_counted_once_and_without_text_from_the_client(string commands, string name, string error)
    {
        await using var client = await fixture.ConnectAsync();
        var before = Count(name);
        var responses = await client.PipelineAsync([.. commands.Split(';').Select(command => command.Split(' '))]);
        Assert.StartsWith($"-{error}", responses[^1], StringComparison.Ordinal);
        Assert.Equal(before + 1, Count(name));
        Assert.DoesNotMatch("(?i)secret", string.Concat(fixture.Cluster.Node(0).Counters.RefusedCommands.GetStatuses()));
    }

    [Fact]
    public async Task Refusal_is_not_counted_before_a_login_or_when_a_library_detects_the_kind_of_server()
    {
        await using var client = await fixture.Cluster.ConnectAsync();
        var before = Count();
        await client.PipelineAsync(["NOSUCH"], ["GEOADD"], ["CLIENT", "PAUSE"], ["FLUSHALL"]);
        await client.PipelineAsync(["AUTH", "boss", Password], ["CLUSTER", "NODES"], ["SENTINEL", "MASTERS"]);
        Assert.Equal(before, Count());
    }

    [Theory]
    [InlineData("redis.call('GEOADD', KEYS[1], 'x')", "Unknown Redis command called from script: 'GEOADD'")]
    [InlineData("redis.pcall('json.set', KEYS[1], '$', 1)", "Unknown Redis command called from script: 'json.set'")]
    [InlineData("redis.pcall('OBJECT', 'NOSUCH')", "Unknown Redis command called from script: 'OBJECT'")]
    [InlineData("pcall(redis.call, 'SCAN', 0)", "This Redis command is not allowed from script. Call SCAN")]
    [InlineData("xpcall(function() redis.call('NOSUCH') end, type)", "Unknown Redis command called from script")]
    public async Task Script_is_stopped_and_writes_nothing_when_it_calls_a_refused_command(string body, string error)
    {
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();
        var response = await client.EvalAsync($"redis.call('SET', KEYS[1], 1) {body}", key);
        Assert.Matches($"^-ERR {error}.* Nothing was written.$", response);
        Assert.Equal(":0", await client.ExecuteAsync("EXISTS", key));
    }

    [Fact]
    public async Task Doctor_lists_a_refusal_as_a_notice_for_an_hour()
    {
        await using var client = await fixture.ConnectAsync("app");
        await client.ExecuteAsync("FCALL");
        Assert.DoesNotMatch("FCALL", await client.ExecuteAsync("FIRECLOUD.STATUS"));
        var status = await fixture.Cluster.Node(0).StatusAsync(TimeSpan.FromSeconds(30));
        var finding = Assert.Single(Find(status.ClockMs));
        Assert.True(finding.IsNotice);
        Assert.Matches("Use EVAL", finding.Remedy);
        Assert.Empty(Find(status.ClockMs + 3_700_000));

        IEnumerable<Finding> Find(long nowMs) =>
            ClusterChecks
                .FindProblems([new(status.Address, status with { ClockMs = nowMs }, nowMs, nowMs)])
                .Where(found => found.Problem.Contains("FCALL ", StringComparison.Ordinal));
    }

    private long Count(string? name = null) =>
        fixture
            .Cluster.Node(0)
            .Counters.RefusedCommands.GetStatuses()
            .Where(s => name is null || s.Command == name)
            .Sum(s => s.Count);
}
