// Tests that large commands and large responses are charged for the processor time and the memory that they use.
using System.Buffers;
using System.Net;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.Tests.Resp.RespFairnessTests;

namespace Firecloud.Tests.Resp;

public sealed class RespLargeCommandTests
{
    private static readonly string Megabyte = new('x', 1_000_000);

    [Fact]
    public void Parser_skips_an_oversized_option_without_allocating_it()
    {
        var parser = new RespParser(32 << 20, CommandTable.SizeRule);
        var bytes = RespClient.EncodeCommand("CLIENT", "SETNAME", Megabyte);
        Assert.NotNull(CommandTable.Find("CLIENT"u8));
        var input = new ReadOnlySequence<byte>(bytes, 0, 100);
        Assert.Equal(ParseStatus.NeedsMore, parser.TryRead(ref input, out _));
        Assert.Equal(0, parser.ExpectedBytes);
        input = new ReadOnlySequence<byte>(bytes, 100, bytes.Length - 100);
        var before = GC.GetAllocatedBytesForCurrentThread();
        var status = parser.TryRead(ref input, out var command);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 10_000);
        Assert.Equal((ParseStatus.Command, 2), (status, command.Length));
        Assert.StartsWith("ERR CLIENT was called with an argument of 1000000 bytes", parser.Rejection, StringComparison.Ordinal);
        Assert.Equal(Megabyte.Length + RespParser.ArgumentOverheadBytes, parser.TakeDiscardedBytes());
    }

    [Fact]
    public async Task Server_limits_the_argument_count_and_queues_commands_with_many_arguments()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        var work = cluster.Resp(0).Context.Work;
        using (await OccupyAsync(work))
        {
            await client.SendAsync(RespClient.EncodeCommand(Fields("HDEL", CommandRules.MaxArguments)));
            await Polling.UntilAsync(() => work.Count == 1);
        }
        Assert.Equal(":0", await client.ReadAsync());
        var responses = await client.PipelineAsync(["MULTI"], Fields("HMGET", CommandRules.MaxArguments + 1), ["EXEC"]);
        Assert.StartsWith(
            "-ERR HMGET was called with 32769 arguments, but the limit is 32768.",
            responses[1],
            StringComparison.Ordinal
        );
        Assert.StartsWith("-EXECABORT", responses[2], StringComparison.Ordinal);

        static string[] Fields(string name, int count) => [name, "h", .. Enumerable.Range(2, count - 2).Select(i => $"{i}")];
    }

    [Fact]
    public async Task Server_throttles_a_client_that_sends_invalid_input_even_if_it_reconnects()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        var server = cluster.Resp(0);
        await using var skipped = await cluster.ConnectAsync();
        await using var failed = await cluster.ConnectAsync();
        await using var valid = await cluster.ConnectAsync();
        Assert.Equal("+OK", await valid.ExecuteAsync("SET", "k", "v"));
        using (await OccupyAsync(server.Context.Work))
        {
            await skipped.SendAsync(RespClient.EncodeCommand("CLIENT", "SETNAME", Megabyte)[..200_000]);
            await Polling.UntilAsync(() => server.Context.Work.Count == 1);
            Assert.StartsWith("-ERR", await failed.ExecuteAsync("SET", "k", Megabyte, "INVALID"), StringComparison.Ordinal);
            await Polling.UntilAsync(() => server.Context.Work.Count == 2);
            Assert.Equal("+OK", await valid.ExecuteAsync("SET", "k", Megabyte));
            foreach (var connection in server.Clients.Active)
                connection.Abort("The test closes the connection.");
        }
        await Polling.UntilAsync(() => server.Clients.Count == 0 && server.Context.Work.Count == 0);
        var occupation = await OccupyAsync(server.Context.Work);
        await using var next = await cluster.ConnectAsync();
        using (occupation)
            await Polling.UntilAsync(() => server.Context.Work.Count == 1);
        Assert.Equal(":1000000", await next.ExecuteAsync("STRLEN", "k"));
    }

    [Fact]
    public void ClientAccount_carries_used_processor_time_over_to_the_next_connection_of_the_user()
    {
        using var work = new FairWorkQueue(new(), TimeProvider.System);
        var budget = new ClientBudget(work, new MemoryLimit(0), null!, TimeSpan.Zero, TimeProvider.System);
        var first = LogIn("greedy");
        first.ChargeStep(startedAt: 0);
        first.Close();
        Assert.Equal((false, true), (LogIn("other").IsInDebt, LogIn("greedy").IsInDebt));

        ClientAccount LogIn(string user)
        {
            var account = new ClientAccount(budget, IPAddress.Loopback, "");
            account.ChangeUser(user);
            return account;
        }
    }

    [Fact]
    public async Task Tracking_does_not_invalidate_the_keys_of_a_rejected_command()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 16 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("HELLO", "3");
        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST"));
        Assert.StartsWith(
            "-ERR DEL was called with 8193 keys",
            await client.ExecuteAsync(["DEL", .. Enumerable.Range(0, 8193).Select(i => $"{i}")]),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task Reserved_memory_matches_the_EXEC_response_size_and_is_released_when_the_connection_closes()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 64 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", new string('x', 2048)));
        var connection = cluster.Resp(0).Clients.Active.Single();
        await client.PipelineAsync([
            ["MULTI"],
            .. Enumerable.Repeat(new[] { "GET", "k" }, 32),
        ]);
        // Wait until the connection is idle, then run EXEC directly to observe its memory reservation before it is released.
        await Polling.UntilAsync(() => connection.IsWaiting);
        var exec = CommandTable.Find("EXEC"u8)!;
        var call = new CommandCall(connection, exec, ["EXEC"u8.ToArray()]);
        await exec.PlanInSteps!(call);
        connection.Batch.Add(call);
        await connection.Batch.RunAsync();
        Assert.Equal(32 * "$2048\r\n\r\n".Length + 32 * 2048, connection.Account.Reservation.Amount);

        connection.Account.Close();
        Assert.False(await connection.Account.Reservation.TryReplaceAsync(long.MaxValue));
        Assert.Equal(0, cluster.Resp(0).Context.Budget.Pool.Used);
    }

    [Fact]
    public async Task HMGET_of_a_repeated_field_does_not_buffer_its_response()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 8 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal(":1", await client.ExecuteAsync("HSET", "h", "f", Megabyte));
        var responses = await client.PipelineAsync(["HMGET", "h", .. Enumerable.Repeat("f", 20)], ["PING"]);
        Assert.Equal((20_000_000, "+PONG"), (responses[0].AsSpan().Count('x'), responses[1]));
        Assert.Equal(0, cluster.Resp(0).Context.Counters.Evicted);
    }
}
