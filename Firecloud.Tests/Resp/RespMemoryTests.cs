// Verifies that clients that exhaust the shared client memory limit are evicted without affecting other clients.
using System.Buffers;
using System.Net;
using System.Text;
using Firecloud.Host.Resp;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespMemoryTests
{
    private const long Step = RespMemory.Step;

    private static readonly IPAddress Here = IPAddress.Parse("192.0.2.1");
    private static readonly IPAddress There = IPAddress.Parse("192.0.2.2");

    [Fact]
    public void While_there_is_room_nobody_is_touched_and_who_holds_little_is_not_counted()
    {
        var memory = new RespMemory(10 * Step);
        var (large, small) = (Holder(memory, "a", Here), Holder(memory, "b", Here));
        Assert.True(small.Change(0, Step - 1));
        Assert.Equal(0, memory.Bytes);
        Assert.True(large.Change(0, (11 * Step) - 1));
        Assert.Equal(10 * Step, memory.Bytes);
        Assert.True(large.Change((11 * Step) - 1, 100));
        Assert.Equal(0, memory.Bytes);
    }

    // One user has a single large connection and the other user has many small connections. Eviction is based on the total per
    // user.
    [Fact]
    public void Without_room_the_user_that_holds_most_loses_its_largest_connection_however_many_it_has()
    {
        var memory = new RespMemory(100 * Step);
        var honest = Holder(memory, "honest", Here);
        Assert.True(honest.Change(0, 20 * Step));
        var greedy = Enumerable.Range(0, 100).Select(_ => Holder(memory, "greedy", There)).ToList();
        foreach (var connection in greedy)
            connection.Change(0, Step);
        Assert.Equal((100 * Step, 20), (memory.Bytes, greedy.Count(g => g.IsCut)));
        Assert.True(honest.Change(20 * Step, 40 * Step));
        Assert.Equal((100 * Step, 40), (memory.Bytes, greedy.Count(g => g.IsCut)));
        Assert.False(honest.IsCut);
    }

    [Fact]
    public void Of_one_user_the_address_that_holds_most_loses_a_connection()
    {
        var memory = new RespMemory(10 * Step);
        var honest = Holder(memory, "app", Here);
        var greedy = Enumerable.Range(0, 4).Select(_ => Holder(memory, "app", There)).ToList();
        honest.Change(0, 3 * Step);
        foreach (var connection in greedy)
            connection.Change(0, 2 * Step);
        Assert.Equal((false, 1, 9 * Step), (honest.IsCut, greedy.Count(g => g.IsCut), memory.Bytes));
    }

    [Fact]
    public void Who_has_gone_or_was_cut_off_holds_nothing_and_gets_no_more()
    {
        var memory = new RespMemory(10 * Step);
        var (gone, cut) = (Holder(memory, "a", Here), Holder(memory, "a", Here));
        Assert.True(gone.Change(0, 5 * Step));
        gone.Leave();
        Assert.False(gone.Change(5 * Step, 9 * Step));
        Assert.False(cut.Change(0, 11 * Step));
        Assert.False(cut.Change(11 * Step, 0));
        cut.Leave();
        Assert.Equal((0, false, true), (memory.Bytes, gone.IsCut, cut.IsCut));
    }

    [Fact]
    public void Of_a_command_what_is_there_counts_and_not_what_it_declares()
    {
        var parser = new RespParser(1 << 20);
        var input = new ReadOnlySequence<byte>(Encoding.ASCII.GetBytes("*3\r\n$3\r\nSET\r\n$5\r\nabcde\r\n$1000000\r\nxyz"));
        Assert.Equal(ParseStatus.NeedsMore, parser.TryRead(ref input, out _));
        Assert.Equal((3 + 5 + (2 * RespParser.ArgumentCost), 3), (parser.Held, input.Length));
        parser = new RespParser(1 << 20);
        input = new ReadOnlySequence<byte>(Encoding.ASCII.GetBytes("*1\r\n$4\r\nPING\r\nGET k\r\n"));
        while (parser.TryRead(ref input, out _) == ParseStatus.Command)
        {
            // The parsed commands remain in flight, and their memory is counted, until Release is called.
        }
        Assert.Equal(4 + 3 + 1 + (3 * RespParser.ArgumentCost), parser.Held);
        parser.Release();
        Assert.Equal(0, parser.Held);
    }

    // Forty connections each send 4 MB of an incomplete command and stay open. The server must evict all of them except one, and
    // a client that started to send a value earlier must be able to finish.
    [Fact]
    public async Task A_client_is_served_while_another_half_sends_without_end()
    {
        const int connections = 40,
            bytes = 4_000_000;
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 8 MiB", 2, 1);
        await using var honest = await cluster.ConnectAsync();
        var set = RespClient.Bytes("SET"u8.ToArray(), "k"u8.ToArray(), new byte[1_000_000]);
        await honest.SendAsync(set[..500_000]);
        var greedy = new List<RespTestClient>();
        try
        {
            byte[] half = [.. "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$30000000\r\n"u8, .. new byte[bytes]];
            for (var i = 0; i < connections; i++)
            {
                greedy.Add(await cluster.ConnectAsync());
                await TrySendAsync(greedy[^1], half);
            }
            // Two greedy connections and the well-behaved client together would exceed the limit of 8 MiB.
            await UntilAsync(() => cluster.Resp(0).ClientCount == 2, "clients above the memory limit are evicted");
            await UntilAsync(() => greedy.Any(g => g.Socket.Available > 0), "an evicted client receives an error message");
            Assert.StartsWith(
                "-BUSY The memory limit for all clients (firecloud.resp.memory) was exceeded",
                await greedy.First(g => g.Socket.Available > 0).ReadAsync(),
                StringComparison.Ordinal
            );
            await honest.SendAsync(set[500_000..]);
            Assert.Equal("+OK", await honest.ReadAsync());
            Assert.Equal(":1000000", await honest.AskAsync("STRLEN", "k"));
            Assert.Contains("maxmemory_clients:8388608", await honest.AskAsync("INFO", "memory"), StringComparison.Ordinal);
            Assert.Contains(
                $"evicted_clients:{connections - 1}",
                await honest.AskAsync("INFO", "stats"),
                StringComparison.Ordinal
            );
        }
        finally
        {
            foreach (var client in greedy)
                await client.DisposeAsync();
        }
        await UntilAsync(() => cluster.Resp(0).Memory.Bytes == 0, "the memory of disconnected clients is released");
    }

    // Each greedy client requests 16 MB and never reads the response.
    [Fact]
    public async Task A_client_is_served_while_another_takes_no_answers()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 40 MiB, output-timeout = 600 s", 2, 1);
        await using var honest = await cluster.ConnectAsync();
        Assert.Equal("+OK", await honest.AskAsync("SET", "k", new string('x', 1_000_000)));
        var ask = RespClient.Bytes([.. Enumerable.Range(0, 17).Select(i => i == 0 ? "MGET"u8.ToArray() : "k"u8.ToArray())]);
        var greedy = new List<RespTestClient>();
        try
        {
            for (var i = 0; i < 12; i++)
            {
                greedy.Add(await cluster.ConnectAsync());
                greedy[^1].Socket.ReceiveBufferSize = 4096;
                await greedy[^1].SendAsync(ask);
            }
            await UntilAsync(
                () => cluster.Resp(0).Counters.Evicted >= 10 && cluster.Resp(0).ClientCount <= 3,
                () =>
                    $"clients above the memory limit are evicted ({cluster.Resp(0).Counters.Evicted} evicted, {cluster.Resp(0).ClientCount} connected, {cluster.Resp(0).Memory.Bytes} bytes in use)"
            );
            Assert.Equal(1_000_002, (await honest.AskAsync("GET", "k")).Length);
        }
        finally
        {
            foreach (var client in greedy)
                await client.DisposeAsync();
        }
        await UntilAsync(() => cluster.Resp(0).Memory.Bytes == 0, "the memory of disconnected clients is released");
    }

    /// <summary>Creates a client memory account that is not attached to a connection.</summary>
    internal static RespHolder Holder(RespMemory memory, string user, IPAddress from) => new(memory, from, () => user, () => { });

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

    private static Task UntilAsync(Func<bool> holds, string what) => UntilAsync(holds, () => what);

    private static async Task UntilAsync(Func<bool> holds, Func<string> what)
    {
        for (var end = DateTime.UtcNow.AddSeconds(30); !holds(); await Task.Delay(20))
        {
            Assert.True(DateTime.UtcNow < end, $"The condition was not met within 30 s: {what()}.");
        }
    }
}
