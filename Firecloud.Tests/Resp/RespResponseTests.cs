// Tests the UNKNOWN and BUSY errors, the lock commands and the audit log of the Redis protocol server.
using System.IO.Pipelines;
using System.Net;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Host.Logs;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;
using Microsoft.AspNetCore.Connections;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Resp;

public sealed class RespResponseTests(ITestOutputHelper output)
{
    [Fact, Trait("Category", "Extended")]
    public async Task SET_returns_UNKNOWN_when_the_write_is_sent_but_not_acknowledged()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var client = await cluster.ConnectAsync(3);
        for (var round = 0; ; round++)
        {
            Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", "v"));
            // Drop only the incoming traffic of node 3, so that the other nodes apply its write but their acknowledgments are
            // lost. Node 3 may detect the fault first and refuse the write; in that case, the loop retries.
            await Task.WhenAll(new[] { 0, 1, 2 }.Select(other => cluster.SetLinkFaultAsync(other, 3, LinkFault.Partition)));
            var response = await client.ExecuteAsync("SET", "k", $"{round}");
            output.WriteLine(response);
            await Task.WhenAll(new[] { 0, 1, 2 }.Select(other => cluster.SetLinkFaultAsync(other, 3, null)));
            await cluster.UntilAsync(3, s => s.Serving);
            if (response.StartsWith("-UNKNOWN SET may have been applied: ", StringComparison.Ordinal))
            {
                Assert.Contains(await client.ExecuteAsync("GET", "k"), new[] { "\"v\"", $"\"{round}\"" });
                return;
            }
            Assert.True(round < 20, "SET did not return an UNKNOWN error in any attempt.");
            Assert.Matches("^-(LOADING|TIMEDOUT) SET: ", response);
            Assert.Equal("\"v\"", await client.ExecuteAsync("GET", "k"));
        }
    }

    [Fact]
    public async Task Multi_key_commands_write_nothing_when_the_gateway_refuses_some_keys()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "",
            "firecloud.advanced.gateway.max-pending = 8",
            [2, 1]
        );
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", "v"));
        var pairs = Enumerable.Range(0, 20).SelectMany(i => new[] { $"k{i}", "v" }).ToArray();
        var response = await client.ExecuteAsync(["MSETNX", .. pairs]); // MSET needs only one request.
        Assert.StartsWith("-BUSY MSETNX: ", response, StringComparison.Ordinal);
        var keys = Enumerable.Range(0, 20).Select(i => $"k{i}").ToArray();
        foreach (var key in keys)
            Assert.Equal(":0", await ExistsAsync(key));
        Assert.StartsWith("-BUSY DEL: ", await client.ExecuteAsync(["DEL", "k", .. keys]), StringComparison.Ordinal);
        foreach (var key in keys.Prepend("k"))
            Assert.Equal(key == "k" ? ":1" : ":0", await ExistsAsync(key));
        // EXISTS stays within the request limit, because an atomic read counts as one request regardless of its number of keys.
        Assert.Equal(
            ":1",
            (
                await PipelineAsync([
                    ["EXISTS", "k", .. keys],
                ])
            )[0]
        );
        // A pipeline that exceeds the limit on pending requests is repeated in smaller groups.
        var responses = await PipelineAsync([.. keys.Select(k => new[] { "INCR", k })]);
        foreach (var (key, increment) in keys.Zip(responses))
            Assert.Equal(increment == ":1" ? ":1" : ":0", await ExistsAsync(key));
        Assert.Contains(":1", responses);
        Assert.All(responses.Where(a => a != ":1"), a => Assert.StartsWith("-BUSY INCR: ", a, StringComparison.Ordinal));

        async Task<string> ExistsAsync(string key) =>
            (
                await PipelineAsync([
                    ["EXISTS", key],
                ])
            )[0];

        // A refused transaction removes its locks in the background, which can keep this small gateway full for a moment.
        async Task<string[]> PipelineAsync(string[][] commands)
        {
            string[] replies = [];
            await Polling.UntilAsync(async () =>
            {
                replies = [.. await client.PipelineAsync(commands)];
                return replies.Any(reply => !reply.StartsWith("-BUSY", StringComparison.Ordinal));
            });
            return replies;
        }
    }

    [Fact]
    public async Task Commands_that_copy_a_value_keep_its_sliding_deadline()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var client = await cluster.ConnectAsync();
        var deadline = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() + 100_000;
        await cluster.RunAsync(0, "k", Operation.Put("1"u8.ToArray()).WithSlidingExpiryUntil(deadline, 3_600_000));

        foreach (var command in (string[])["COPY k copy", "RENAME copy renamed", "MOVE renamed 1", "SELECT 1"])
            Assert.DoesNotMatch("^-", await client.ExecuteAsync(command.Split(' ')));

        Assert.Equal($":{deadline}", await client.ExecuteAsync("PEXPIRETIME", "renamed"));
    }

    [Fact]
    public async Task Commands_that_copy_or_modify_a_value_keep_its_sliding_expiration()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var client = await cluster.ConnectAsync();
        var sliding = Operation.Put("1"u8.ToArray()) with { ExpiresAt = 600_000, ExpiresFromNow = true, IsLease = true };
        var renew = Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.Renew });
        (string Commands, string Key)[] cases =
        [
            ("COPY k new", "new"),
            ("SET old 1, COPY k old REPLACE", "old"),
            ("SET k 2 KEEPTTL", "k"),
            ("APPEND k 0, SETRANGE k 0 2, SETBIT k 7 1", "k"),
            ("INCR k, INCRBYFLOAT k 0.5", "k"),
            ("GETEX k, RENAME k k", "k"),
            ("RENAME k renamed", "renamed"),
            ("MULTI, INCR k, INCR other, EXEC", "k"),
            ("MULTI, INCR k, SET k 5 KEEPTTL, EXEC", "k"),
        ];
        var lostExpiration = new List<string>();
        foreach (var (commands, key) in cases)
        {
            Assert.Equal(ResultKind.Done, (await cluster.RunAsync(0, "k", sliding)).Kind);
            foreach (var command in commands.Split(", "))
                Assert.DoesNotMatch("^-", await client.ExecuteAsync(command.Split(' ')));
            // Renew the key to check that it still has a sliding expiration. The renewal is not applied if the command removed
            // the sliding expiration.
            if ((await cluster.RunAsync(0, key, renew)).Outcome != Outcome.Applied)
                lostExpiration.Add(commands);
        }
        Assert.Empty(lostExpiration);
    }

    [Fact]
    public async Task Fencing_tokens_increase_regardless_of_how_the_previous_lock_ended()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var admin = FirecloudClient.For(cluster.System(0));
        var previousToken = "";
        for (var round = 0; round < 12; round++)
        {
            await using var client = await cluster.ConnectAsync(round % 3, protocol: 2 + (round % 2));
            var (holder, leaseMs) = ($"h{round}", round % 3 == 0 ? "40" : "60000");
            var token = await client.ExecuteAsync("FIRECLOUD.LOCK", "lock", holder, leaseMs);
            while (token == "nil")
                // The lease of the previous lock holder may still have up to 40 ms left.
                token = await client.ExecuteAsync("FIRECLOUD.LOCK", "lock", holder, leaseMs);
            AssertTokenIncreased(token);
            if (round % 3 == 1)
            {
                Assert.Equal(token, await client.ExecuteAsync("FIRECLOUD.RENEW", "lock", holder, "60000"));
                Assert.Equal("nil", await client.ExecuteAsync("FIRECLOUD.RENEW", "lock", "another", "60000"));
                Assert.Equal(":0", await client.ExecuteAsync("FIRECLOUD.UNLOCK", "lock", "another"));
                Assert.Equal(":1", await client.ExecuteAsync("FIRECLOUD.UNLOCK", "lock", holder));
            }
            if (round % 3 == 2)
                Assert.NotNull((await admin.GetAndDeleteAsync(StoreKey.ForLock("lock"))).PreviousValue);
            // Crash a node to verify that fencing tokens also increase when the shard owner changes.
            if (round == 7)
                await cluster.CrashAsync(3);
        }

        void AssertTokenIncreased(string response)
        {
            var token = response[1..^1];
            Assert.Equal(58, token.Length);
            Assert.True(
                string.CompareOrdinal(previousToken, token) < 0,
                $"The fencing token {token} is not greater than the previous token {previousToken}."
            );
            previousToken = token;
        }
    }

    [Fact]
    public void Fencing_tokens_have_a_fixed_length_and_sort_in_version_order()
    {
        var random = new Random(1);
        var versions = Enumerable
            .Range(0, 2000)
            .Select(_ => new Firecloud.Protocol.Model.RecordVersion(
                new Firecloud.Protocol.Model.Ballot(
                    Next(random, uint.MaxValue),
                    (ulong)random.NextInt64() >> random.Next(64),
                    random.Next(8),
                    (ulong)random.NextInt64() >> random.Next(64)
                ),
                (ulong)random.NextInt64() >> random.Next(64)
            ))
            .Order()
            .ToList();
        var tokens = versions.Select(v => v.ToToken()).ToList();
        Assert.All(tokens, t => Assert.Equal(58, t.Length));
        Assert.Equal(tokens.Order(StringComparer.Ordinal), tokens);

        static uint Next(Random random, uint max) => (uint)(random.NextInt64(1, max) >> random.Next(32)) + 1;
    }

    [Fact]
    public async Task FIRECLOUD_LOCK_provides_mutual_exclusion_among_concurrent_clients()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var (holderCount, acquisitions) = (0, 0);
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(async i =>
                {
                    await using var client = await cluster.ConnectAsync(i % 4);
                    for (var times = 0; times < 5; )
                    {
                        if (await client.ExecuteAsync("FIRECLOUD.LOCK", "lock", $"{i}", "60000") == "nil")
                            continue;
                        Assert.Equal(1, Interlocked.Increment(ref holderCount));
                        acquisitions++;
                        Assert.Equal(0, Interlocked.Decrement(ref holderCount));
                        Assert.Equal(":1", await client.ExecuteAsync("FIRECLOUD.UNLOCK", "lock", $"{i}"));
                        times++;
                    }
                })
        );
        Assert.Equal(40, acquisitions);
    }

    [Theory]
    [InlineData("writes")]
    [InlineData("admin")]
    [InlineData("off")]
    public async Task Audit_log_records_commands_without_their_values(string audit)
    {
        var hash = PasswordHash.Create("open sesame"u8.ToArray(), 1000).ToString();
        var users = $"audit = {audit}, users = [\"default {hash} admin\", \"reader {hash} read\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            users,
            "akka.loglevel = INFO\nakka.stdout-loglevel = OFF\nakka.loggers = []",
            [2, 1]
        );
        using var inbox = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("AUTH", "wrong secret");
        await client.ExecuteAsync("AUTH", "reader", "open sesame");
        Assert.StartsWith("-NOPERM ", await client.ExecuteAsync("SET", "denied", "hidden"), StringComparison.Ordinal);
        await client.ExecuteAsync("AUTH", "open sesame");
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k\n x", "hidden"));
        Assert.Equal("\"hidden\"", await client.ExecuteAsync("GET", "k\n x"));
        Assert.Equal(
            "+OK",
            await client.ExecuteAsync(["MSET", .. Enumerable.Range(0, 10).SelectMany(i => new[] { $"m{i}", "hidden" })])
        );
        Assert.NotEqual("nil", await client.ExecuteAsync("FIRECLOUD.LOCK", "job", "hidden", "60000"));
        Assert.Equal("+OK", await client.ExecuteAsync("FLUSHALL"));
        Assert.Equal("-ERR syntax error", await client.ExecuteAsync("FLUSHALL", "NOW"));
        Assert.Equal(":0", await client.ExecuteAsync("CLIENT", "KILL", "ID", "999999"));
        Assert.Contains("cmd=client", await client.ExecuteAsync("client", "list"), StringComparison.Ordinal);
        await client.ExecuteAsync("CLIENT", "SETNAME", "one");
        cluster.Resp(0).Context.Log.Info("the end");

        var lines = new List<string>();
        while (inbox.Receive(TimeSpan.FromSeconds(20)) is Info line && $"{line.Message}" is var text && text != "the end")
        {
            if (NodeLog.SplitEventId(text).Text is var words && words.StartsWith("Audit: ", StringComparison.Ordinal))
                lines.Add(words);
        }
        var from = $"127.0.0.1:{((IPEndPoint)client.Socket.LocalEndPoint!).Port}";
        string[] admin =
        [
            $"Audit: {from} failed to log in as user default",
            $"Audit: {from} logged in as user reader",
            $"Audit: {from} logged in as user default",
            $"Audit: default at {from} ran FLUSHALL",
            $"Audit: default at {from} was refused FLUSHALL NOW",
            $"Audit: default at {from} ran CLIENT KILL ID 999999",
            $"Audit: default at {from} ran CLIENT list",
        ];
        string[] writes =
        [
            $"Audit: reader at {from} was refused SET denied",
            $"Audit: default at {from} ran SET k\\n\\x20x",
            $"Audit: default at {from} ran MSET m0 m1 m2 m3 m4 m5 m6 m7 (part 1 of 2)",
            $"Audit: default at {from} ran MSET m8 m9 (part 2 of 2)",
            $"Audit: default at {from} ran FIRECLOUD.LOCK job",
        ];
        Assert.Equal(
            audit switch
            {
                "off" => [],
                "admin" => [admin[0], admin[1], writes[0], .. admin[2..]],
                _ => [admin[0], admin[1], writes[0], admin[2], .. writes[1..], .. admin[3..]],
            },
            lines
        );
    }

    [Theory]
    [InlineData("192.0.2.1")]
    [InlineData("::ffff:192.0.2.1")]
    [InlineData("2001:db8::1")]
    public async Task Protected_mode_rejects_a_remote_client_with_an_error_that_names_the_setting(string address)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        var (toServer, toClient) = (new Pipe(), new Pipe());
        await using var remoteClient = new DefaultConnectionContext
        {
            RemoteEndPoint = new IPEndPoint(IPAddress.Parse(address), 1234),
            Transport = new DuplexPipe(toServer.Reader, toClient.Writer),
        };
        await toServer.Writer.WriteAsync("PING\r\n"u8.ToArray());
        await cluster.Resp(0).Admission.HoldSlotAsync(remoteClient, connection => cluster.Resp(0).ServeAsync(connection));
        var response = await toClient.Reader.ReadAsync();
        var text = Encoding.UTF8.GetString(response.Buffer.FirstSpan);
        Assert.StartsWith("-DENIED Firecloud is running in protected mode", text, StringComparison.Ordinal);
        Assert.Contains("firecloud.security.users", text, StringComparison.Ordinal);
        Assert.EndsWith("\r\n", text, StringComparison.Ordinal);
        Assert.Equal(1, cluster.Resp(0).Context.Counters.Rejected);
        Assert.Equal(0, cluster.Resp(0).Clients.Count);
    }

    private sealed record DuplexPipe(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
