using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

public sealed class CommandTableTests
{
    // The CLIENT REPLY options that scenario.txt sends as raw bytes, because CLIENT REPLY OFF and CLIENT REPLY SKIP produce no
    // response.
    private static readonly string[] OptionsSentAsRawBytes = ["OFF", "SKIP"];

    [Fact]
    public void Commands_document_matches_the_output_generated_from_the_command_table() =>
        GeneratedDocument.AssertCurrent("docs/reference/redis-commands.md", CommandsMarkdown.Print());

    [Fact]
    public void CommandTable_has_a_complete_specification_for_every_supported_command()
    {
        Assert.All(CommandTable.Supported, spec =>
        {
            Assert.True(
                new object?[] { spec.Plan, spec.PlanInSteps, spec.Run }.Count(handler => handler is not null)
                    == (spec.RunsWhen is null ? 1 : 2),
                $"{spec.Name} must set exactly one handler, or both Plan and Run if it has RunsWhen."
            );
            Assert.NotEmpty(spec.Summary);
            Assert.Equal(spec.Name, spec.Name.ToUpperInvariant());
            Assert.NotEqual(0, spec.Arity);
            Assert.Same(spec, CommandTable.Find(Encoding.ASCII.GetBytes(spec.Name.ToLowerInvariant())));
            var hasMultipleKeys = spec.Keys is { First: > 0 } keys && (keys.Last < 0 || keys.Last > keys.First);
            Assert.True(
                !hasMultipleKeys || spec.Atomicity is not null,
                $"{spec.Name} accepts multiple keys, so it must document its atomicity."
            );
            var touchesKeys = spec.Keys.First > 0;
            Assert.True(
                !touchesKeys || (spec.Flags & (CommandFlags.Write | CommandFlags.ReadOnly)) != 0,
                $"{spec.Name} accesses keys, so it must have the Write or ReadOnly flag."
            );
        });
    }

    [Fact]
    public void CommandTable_lists_the_supported_commands_and_recognizes_unsupported_ones()
    {
        const string supported =
            "HELLO AUTH PING ECHO QUIT RESET SELECT CLIENT COMMAND INFO CONFIG TIME DBSIZE MEMORY GET SET GETSET GETDEL GETEX SETNX SETEX PSETEX "
            + "MGET MSET APPEND STRLEN SETRANGE GETRANGE SUBSTR INCR INCRBY INCRBYFLOAT DECR DECRBY DEL UNLINK EXISTS TOUCH TYPE TTL PTTL EXPIRE PEXPIRE EXPIREAT "
            + "PEXPIREAT EXPIRETIME PEXPIRETIME PERSIST COPY RANDOMKEY SCAN KEYS DELIFEQ FLUSHALL FIRECLOUD.GET FIRECLOUD.CAS FIRECLOUD.STATUS FIRECLOUD.NODES FIRECLOUD.MEMBER "
            + "FIRECLOUD.LOCK FIRECLOUD.UNLOCK FIRECLOUD.RENEW DELEX DIGEST LCS OBJECT RENAME RENAMENX MSETNX SETBIT GETBIT BITCOUNT BITPOS "
            + "HSET HMSET HSETNX HGET HMGET HGETALL HDEL HEXISTS HLEN HINCRBY HINCRBYFLOAT HKEYS HVALS HSTRLEN HSCAN "
            + "SADD SPOP SMOVE SINTERCARD ZADD ZRANGE ZMPOP ZUNIONSTORE "
            + "PUBLISH PUBSUB SUBSCRIBE PSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE FIRECLOUD.WATCH FIRECLOUD.UNWATCH FIRECLOUD.RANGE FIRECLOUD.DELPREFIX "
            + "MULTI EXEC DISCARD WATCH UNWATCH EVAL EVALSHA SCRIPT";
        Assert.All(supported.Split(' '), name => Assert.Contains(CommandTable.Supported, s => s.Name == name));
        const string unsupported = "GEOADD FCALL HEXPIRE CLUSTER VADD";
        Assert.All(unsupported.Split(' '), name =>
            Assert.Equal(CommandSpec.UnsupportedGroup, CommandTable.Find(Encoding.ASCII.GetBytes(name))!.Group)
        );
    }

    [Fact]
    public void CommandTable_Find_returns_null_for_an_unknown_name()
    {
        Assert.All(["", "GE", "GETT", "\u00c4", new string('x', 40)], name =>
            Assert.Null(CommandTable.Find(Encoding.Latin1.GetBytes(name)))
        );
    }

    [Fact]
    public void Only_a_refusal_has_a_prefix_that_triggers_automatic_retries_in_Redis_clients()
    {
        string[] retried = ["LOADING", "TRYAGAIN", "READONLY", "CLUSTERDOWN", "MASTERDOWN", "MOVED", "ASK"];
        Assert.Equal(["LOADING"], RespErrors.Prefixes.Select(w => w.Prefix).Intersect(retried));
        var refusal = OperationResult.Refused(RefusalCode.NoQuorum, "No quorum.");
        Assert.Matches("^LOADING ", RespErrors.FromResult("SET", refusal, isInOutage: true));
        Assert.Matches("^UNKNOWN ", RespErrors.FromResult("SET", refusal with { Kind = ResultKind.Unknown }, isInOutage: true));
    }

    [Fact]
    public void CommandTable_documents_every_command_whose_tested_response_differs_from_Redis()
    {
        // Skip the sections that use commands that Redis 7 lacks. Those commands fail on Redis, so later commands in the same
        // section see different data.
        var sections = Scenario.Read().Where(s => !s.Title.StartsWith("Beyond Redis 7", StringComparison.Ordinal));
        foreach (var step in sections.SelectMany(s => s.Steps).Where(s => s.Expected.ContainsKey("redis")))
        {
            var spec = CommandTable.Find(step.Words[0])!;
            Assert.True(
                spec.Group == "firecloud" || spec.Differences is not null,
                $"scenario.txt:{step.Line}: {spec.Name} responds differently from Redis, so its specification must document the difference."
            );
        }
    }

    [Fact]
    public void Scenario_file_exercises_every_command_with_each_option_and_a_wrong_argument_count()
    {
        var steps = Scenario
            .Read()
            .SelectMany(s => s.Steps)
            .Where(s => !s.IsRaw)
            .ToLookup(s => Encoding.ASCII.GetString(s.Words[0]).ToUpperInvariant());
        foreach (var spec in CommandTable.Supported)
        {
            Assert.True(
                spec.Arity == -1
                    || steps[spec.Name]
                        .Any(s =>
                            s.GetExpectedResponse(2, isRedis: false)!
                                .StartsWith("-ERR wrong number of arguments", StringComparison.Ordinal)
                        ),
                $"scenario.txt does not test {spec.Name} with a wrong number of arguments."
            );
            var covered = steps[spec.Name]
                .SelectMany(s => s.Words.Skip(1))
                .Select(w => Encoding.Latin1.GetString(w).ToUpperInvariant())
                .ToHashSet();
            var options = Regex.Matches(spec.Syntax, "[A-Z][A-Z-]+").Select(m => m.Value);
            Assert.True(
                !options.Except(covered).Except(OptionsSentAsRawBytes).Any(),
                $"scenario.txt does not test {spec.Name} with the options {string.Join(", ", options.Except(covered))}."
            );
        }
    }

    [Fact]
    public void Scenario_file_covers_every_supported_command()
    {
        var covered = Scenario
            .Read()
            .SelectMany(s => s.Steps)
            .Select(s => Encoding.ASCII.GetString(s.Words[0]).ToUpperInvariant())
            .ToHashSet();
        Assert.Empty(CommandTable.Supported.Select(s => s.Name).Except(covered));
    }
}
