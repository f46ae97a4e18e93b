using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Checks how the etcd client of the fault-injection tests classifies connection failures. Plain TCP sockets act as the etcd
/// members.
/// </summary>
public sealed class EtcdLabClientTests
{
    private const string Value = "value-of-the-put";

    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(1);
    private static readonly Operation Put = Operation.Put(0, "key", Value);

    [Fact]
    public async Task Put_reconnects_without_backoff_after_a_refused_connection()
    {
        using var member = Bind();
        await using var client = new EtcdLabClient([UrlOf(member)]);
        Assert.Equal(LabResult.Refused("no connection"), await client.RunAsync(Put, Timeout));

        member.Listen();
        var put = client.RunAsync(Put, Timeout);
        (await ReceivePutAsync(member)).Dispose();
        Assert.Equal(Outcome.Unknown, (await put).Response.Outcome);
    }

    [Fact]
    public async Task Put_outcome_is_unknown_when_the_member_crashes_after_receiving_the_request()
    {
        using var member = Bind();
        member.Listen();
        await using var client = new EtcdLabClient([UrlOf(member)]);
        var put = client.RunAsync(Put, Timeout);
        using (await ReceivePutAsync(member))
            // Stop listening. If the client retried, the connection would be refused and the client would wrongly report the
            // write as not applied.
            member.Close();
        Assert.Equal(LabResult.Unknown("connection lost"), await put);
    }

    [Fact]
    public async Task Put_outcome_is_unknown_when_the_member_does_not_respond()
    {
        using var member = Bind();
        member.Listen();
        await using var client = new EtcdLabClient([UrlOf(member)]);
        Assert.Equal(LabResult.Unknown("timeout"), await client.RunAsync(Put, TimeSpan.FromMilliseconds(100)));
    }

    [Fact]
    public async Task Client_switches_to_the_next_member_only_after_an_error()
    {
        using var down = Bind();
        using var up = Bind();
        up.Listen();
        await using var client = new EtcdLabClient([UrlOf(down), UrlOf(up)]);
        Assert.Equal(LabResult.Refused("no connection"), await client.RunAsync(Put, Timeout));

        var put = client.RunAsync(Put, Timeout);
        (await ReceivePutAsync(up)).Dispose();
        Assert.Equal(Outcome.Unknown, (await put).Response.Outcome);
    }

    // A bound socket reserves its port and refuses connections until it listens.
    private static Socket Bind()
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        return socket;
    }

    private static string UrlOf(Socket member) => $"http://{member.LocalEndPoint}";

    // Accepts a TCP connection, reads until the put request's value is received, and returns the connection.
    private static async Task<Socket> ReceivePutAsync(Socket member)
    {
        var connection = await member.AcceptAsync().WaitAsync(Timeout);
        var buffer = new byte[4096];
        var length = 0;
        while (!Encoding.Latin1.GetString(buffer, 0, length).Contains(Value, StringComparison.Ordinal))
        {
            var received = await connection.ReceiveAsync(buffer.AsMemory(length));
            Assert.NotEqual(0, received);
            length += received;
        }
        return connection;
    }
}
