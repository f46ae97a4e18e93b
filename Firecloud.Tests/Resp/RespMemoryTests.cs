// Verifies that the server evicts the heaviest clients when the shared memory limit is exceeded, and keeps serving the other
// clients.
using System.Buffers;
using System.Net;
using System.Text;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespMemoryTests
{
    private const long GranularityBytes = MemoryLimit.GranularityBytes;

    private static readonly IPAddress FirstAddress = IPAddress.Parse("192.0.2.1");
    private static readonly IPAddress SecondAddress = IPAddress.Parse("192.0.2.2");

    [Fact]
    public void Client_memory_usage_is_rounded_down_to_a_multiple_of_GranularityBytes()
    {
        var memory = new MemoryLimit(10 * GranularityBytes);
        var (large, small) = (CreateAccount(memory, "a", FirstAddress), CreateAccount(memory, "b", FirstAddress));
        Assert.True(small.Charge(GranularityBytes - 1));
        Assert.Equal(0, memory.Bytes);
        Assert.True(large.Charge((11 * GranularityBytes) - 1));
        Assert.Equal(10 * GranularityBytes, memory.Bytes);
        Assert.True(large.Charge(100 - large.Usage));
        Assert.Equal(0, memory.Bytes);
    }

    [Fact]
    public void Client_memory_usage_is_the_sum_of_its_buffers_when_each_is_below_GranularityBytes()
    {
        var memory = new MemoryLimit(10 * GranularityBytes);
        var account = CreateAccount(memory, "a", FirstAddress);
        for (var i = 0; i < 4; i++)
            account.Charge(GranularityBytes / 2);
        Assert.Equal(2 * GranularityBytes, memory.Bytes);
        for (var i = 0; i < 4; i++)
            account.Charge(-(GranularityBytes / 2));
        Assert.Equal(0, memory.Bytes);
    }

    [Fact]
    public void MemoryLimit_charges_the_new_user_when_a_connection_changes_its_user()
    {
        var memory = new MemoryLimit(10 * GranularityBytes);
        var switching = CreateAccount(memory, "", FirstAddress);
        switching.Charge(GranularityBytes);
        switching.ChangeUser("greedy");
        switching.Charge(2 * GranularityBytes);
        CreateAccount(memory, "greedy", FirstAddress).Charge(3 * GranularityBytes);
        Assert.True(CreateAccount(memory, "honest", FirstAddress).Charge(5 * GranularityBytes));
    }

    [Fact]
    public void ClientOverhead_derives_the_client_limit_from_memory_and_trims_an_emptied_dictionary()
    {
        Assert.Equal(2048, ClientOverhead.GetMaxClients(64 << 20));
        var dictionary = Enumerable.Range(0, 1000).ToDictionary(i => i);
        dictionary.Clear();
        ClientOverhead.Trim(dictionary);
        Assert.InRange(dictionary.Capacity, 0, ClientOverhead.SmallCapacity);
    }

    // Each connection holds 40,000 bytes in a transaction and 40,000 bytes of an incomplete command. At most 16 of them fit.
    [Fact]
    public async Task Server_evicts_clients_when_many_small_buffers_exceed_the_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 1 MiB", 2, 1);
        await using var wellBehaved = await cluster.ConnectAsync();
        var echo = RespClient.EncodeCommand("ECHO"u8.ToArray(), new byte[40_000]);
        var greedy = new List<RespTestClient>();
        try
        {
            for (var i = 0; i < 30; i++)
            {
                greedy.Add(await cluster.ConnectAsync());
                await TrySendAsync(greedy[^1], [.. "MULTI\r\n"u8, .. echo, .. echo[..^10]]);
            }
            await Polling.UntilAsync(
                () => cluster.Resp(0).Context.Counters.Evicted >= 14,
                "clients above the memory limit are evicted"
            );
            Assert.Equal("+OK", await wellBehaved.ExecuteAsync("SET", "k", "v"));
        }
        finally
        {
            foreach (var client in greedy)
                await client.DisposeAsync();
        }
    }

    // One user has a single large connection and the other user has many small connections. Eviction is based on the total per
    // user.
    [Fact]
    public void MemoryLimit_evicts_connections_of_the_user_with_the_highest_total_usage()
    {
        var memory = new MemoryLimit(100 * GranularityBytes);
        var wellBehaved = CreateAccount(memory, "honest", FirstAddress);
        Assert.True(wellBehaved.Charge(20 * GranularityBytes));
        var greedy = Enumerable.Range(0, 100).Select(_ => CreateAccount(memory, "greedy", SecondAddress)).ToList();
        foreach (var connection in greedy)
            connection.Charge(GranularityBytes);
        Assert.Equal((100 * GranularityBytes, 20), (memory.Bytes, greedy.Count(g => g.IsEvicted)));
        Assert.True(wellBehaved.Charge(20 * GranularityBytes));
        Assert.Equal((100 * GranularityBytes, 40), (memory.Bytes, greedy.Count(g => g.IsEvicted)));
        Assert.False(wellBehaved.IsEvicted);
    }

    [Fact]
    public void Memory_limit_evicts_clients_from_the_heaviest_IP_address_when_all_log_in_as_the_same_user()
    {
        var memory = new MemoryLimit(10 * GranularityBytes);
        var wellBehaved = CreateAccount(memory, "app", FirstAddress);
        var greedy = Enumerable.Range(0, 4).Select(_ => CreateAccount(memory, "app", SecondAddress)).ToList();
        wellBehaved.Charge(3 * GranularityBytes);
        foreach (var connection in greedy)
            connection.Charge(2 * GranularityBytes);
        Assert.Equal((false, 1, 9 * GranularityBytes), (wellBehaved.IsEvicted, greedy.Count(g => g.IsEvicted), memory.Bytes));
    }

    [Fact]
    public void MemoryLimit_grants_no_memory_to_closed_or_evicted_clients()
    {
        var memory = new MemoryLimit(10 * GranularityBytes);
        var (closed, evicted) = (CreateAccount(memory, "a", FirstAddress), CreateAccount(memory, "a", FirstAddress));
        Assert.True(closed.Charge(5 * GranularityBytes));
        closed.Close();
        Assert.False(closed.Charge(4 * GranularityBytes));
        Assert.False(evicted.Charge(11 * GranularityBytes));
        Assert.False(evicted.Charge(-(11 * GranularityBytes)));
        evicted.Close();
        Assert.Equal((0, false, true), (memory.Bytes, closed.IsEvicted, evicted.IsEvicted));
    }

    [Fact]
    public void RespParser_measures_memory_usage_by_bytes_received_rather_than_by_declared_lengths()
    {
        var parser = new RespParser(1 << 20);
        var input = new ReadOnlySequence<byte>(Encoding.ASCII.GetBytes("*3\r\n$3\r\nSET\r\n$5\r\nabcde\r\n$1000000\r\nxyz"));
        Assert.Equal(ParseStatus.NeedsMore, parser.TryRead(ref input, out _));
        Assert.Equal((3 + 5 + (2 * RespParser.ArgumentOverheadBytes), 3), (parser.RetainedBytes, input.Length));
        parser = new RespParser(1 << 20);
        input = new ReadOnlySequence<byte>(Encoding.ASCII.GetBytes("*1\r\n$4\r\nPING\r\nGET k\r\n"));
        while (parser.TryRead(ref input, out _) == ParseStatus.Command)
        {
            // Parse all commands. The parser keeps accounting for their memory until Release is called.
        }
        Assert.Equal(4 + 3 + 1 + (3 * RespParser.ArgumentOverheadBytes), parser.RetainedBytes);
        parser.Release();
        Assert.Equal(0, parser.RetainedBytes);
    }

    // Forty connections each send 4 MB of an incomplete command and stay open. The server must evict all but one of them. A
    // well-behaved client that is already sending a value must be able to finish.
    [Fact]
    public async Task Server_keeps_serving_a_client_while_others_send_large_incomplete_commands()
    {
        const int connections = 40,
            bytes = 4_000_000;
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 8 MiB", 2, 1);
        await using var wellBehaved = await cluster.ConnectAsync();
        var set = RespClient.EncodeCommand("SET"u8.ToArray(), "k"u8.ToArray(), new byte[1_000_000]);
        await wellBehaved.SendAsync(set[..500_000]);
        var greedy = new List<RespTestClient>();
        try
        {
            byte[] incompleteCommand = [.. "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$30000000\r\n"u8, .. new byte[bytes]];
            for (var i = 0; i < connections; i++)
            {
                greedy.Add(await cluster.ConnectAsync());
                await TrySendAsync(greedy[^1], incompleteCommand);
                // Send the commands one at a time. If the server read them concurrently, the well-behaved client could have the
                // largest buffer when the memory limit is reached, and would be disconnected.
                await Polling.UntilAsync(() => cluster.Resp(0).Context.Counters.Evicted >= i, "the server has read the command");
            }
            // The 8 MiB limit leaves room for only the well-behaved client and one greedy client.
            await Polling.UntilAsync(() => cluster.Resp(0).Clients.Count == 2, "clients above the memory limit are evicted");
            await Polling.UntilAsync(
                () => greedy.Any(g => g.Socket.Available > 0),
                "an evicted client receives an error message"
            );
            Assert.StartsWith(
                "-BUSY The memory limit for all clients (firecloud.resp.memory) was exceeded",
                await greedy.First(g => g.Socket.Available > 0).ReadAsync(),
                StringComparison.Ordinal
            );
            await wellBehaved.SendAsync(set[500_000..]);
            Assert.Equal("+OK", await wellBehaved.ReadAsync());
            Assert.Equal(":1000000", await wellBehaved.ExecuteAsync("STRLEN", "k"));
            Assert.Contains(
                "maxmemory_clients:8388608",
                await wellBehaved.ExecuteAsync("INFO", "memory"),
                StringComparison.Ordinal
            );
            Assert.Contains(
                $"evicted_clients:{connections - 1}",
                await wellBehaved.ExecuteAsync("INFO", "stats"),
                StringComparison.Ordinal
            );
        }
        finally
        {
            foreach (var client in greedy)
                await client.DisposeAsync();
        }
        await Polling.UntilAsync(
            () => cluster.Resp(0).Context.Budget.Memory.Bytes == 0,
            "the memory of disconnected clients is released"
        );
    }

    // Each greedy client requests 16 MB and never reads the response. A stalled client loses its reserved memory after one
    // second, so the next client is admitted.
    [Fact, Trait("Category", "Extended")]
    public async Task Server_keeps_serving_a_client_while_others_do_not_read_their_responses()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "memory = 40 MiB, output-timeout = 600 s",
            "firecloud.request-timeout = 60 s",
            [2, 1]
        );
        await using var wellBehaved = await cluster.ConnectAsync();
        Assert.Equal("+OK", await wellBehaved.ExecuteAsync("SET", "k", new string('x', 1_000_000)));
        var request = RespClient.EncodeCommand([
            .. Enumerable.Range(0, 17).Select(i => i == 0 ? "MGET"u8.ToArray() : "k"u8.ToArray()),
        ]);
        var greedy = new List<RespTestClient>();
        try
        {
            for (var i = 0; i < 4; i++)
            {
                greedy.Add(await cluster.ConnectAsync());
                greedy[^1].Socket.ReceiveBufferSize = 4096;
                await greedy[^1].SendAsync(request);
            }
            await Polling.UntilAsync(
                () => cluster.Resp(0).Context.Counters.Evicted >= 2 && cluster.Resp(0).Clients.Count <= 3,
                () =>
                    $"clients above the memory limit are evicted ({cluster.Resp(0).Context.Counters.Evicted} evicted, {cluster.Resp(0).Clients.Count} connected, {cluster.Resp(0).Context.Budget.Memory.Bytes} bytes in use)"
            );
            Assert.Equal(1_000_002, (await wellBehaved.ExecuteAsync("GET", "k")).Length);
        }
        finally
        {
            foreach (var client in greedy)
                await client.DisposeAsync();
        }
        await Polling.UntilAsync(
            () => cluster.Resp(0).Context.Budget.Memory.Bytes == 0,
            "the memory of disconnected clients is released"
        );
    }

    /// <summary>Creates a client memory account that is not attached to a connection.</summary>
    internal static ClientAccount CreateAccount(MemoryLimit memory, string user, IPAddress from)
    {
        var account = new ClientAccount(CreateBudget(memory), from, "");
        account.ChangeUser(user);
        return account;
    }

    // Creates a budget without a work queue or a reservation pool, for tests whose clients never have to wait.
    internal static ClientBudget CreateBudget(MemoryLimit memory) =>
        new(null!, memory, null!, TimeSpan.Zero, TimeProvider.System);

    // Ignores I/O errors, because the server may evict the client while the client is still sending.
    private static async Task TrySendAsync(RespTestClient client, byte[] bytes)
    {
        try
        {
            await client.SendAsync(bytes);
        }
        catch (IOException)
        {
            // An evicted client either receives an error message or sees a connection reset.
        }
    }
}
