using Firecloud.Actors.Coordinator;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Node;

public class StartupRequestBufferTests
{
    private const long StartMs = 5000;
    private static readonly Key TestKey = new("k"u8.ToArray());
    private readonly StartupRequestBuffer _buffer = new(StartMs);

    [Fact]
    public void StartupRequestBuffer_holds_requests_only_until_the_node_first_reaches_a_quorum()
    {
        var (first, second) = (CreateRequest(10_000), CreateRequest(10_000));
        Assert.True(_buffer.TryAdd(first, StartMs + 100) && _buffer.TryAdd(second, StartMs + 100));
        Assert.Empty(_buffer.TakeDue(hasQuorum: false, StartMs + 1900));
        Assert.Equal([first, second], _buffer.TakeDue(hasQuorum: true, StartMs + 1900));
        Assert.Empty(_buffer.TakeDue(hasQuorum: true, StartMs + 1900));
        // Once the node has reached a quorum, it stops buffering requests, so that clients learn of a later quorum loss
        // immediately.
        Assert.False(_buffer.TryAdd(CreateRequest(10_000), StartMs + 1950));
    }

    [Fact]
    public void Buffer_holds_a_request_no_longer_than_the_request_timeout_or_the_startup_timeout()
    {
        var (shortTimeout, longTimeout) = (CreateRequest(300), CreateRequest(10_000));
        Assert.True(_buffer.TryAdd(shortTimeout, StartMs + 100) && _buffer.TryAdd(longTimeout, StartMs + 100));
        Assert.Equal([shortTimeout], _buffer.TakeDue(hasQuorum: false, StartMs + 400));
        Assert.Equal(300, shortTimeout.QueuedMs); // The time spent in the buffer counts towards the request's timeout.
        Assert.Equal([longTimeout], _buffer.TakeDue(hasQuorum: false, StartMs + StartupRequestBuffer.StartupPeriodMs));
        Assert.False(_buffer.TryAdd(CreateRequest(10_000), StartMs + StartupRequestBuffer.StartupPeriodMs));
    }

    [Fact]
    public void Full_buffer_rejects_requests_until_a_request_is_removed()
    {
        var large = new PendingCall(TestKey, Make.Put(new string('x', 1 << 20)), 1000);
        Assert.True(_buffer.TryAdd(large, StartMs));
        Assert.False(_buffer.TryAdd(CreateRequest(1000), StartMs));
        Assert.True(_buffer.Remove(large));
        Assert.False(_buffer.Remove(large));
        Assert.True(_buffer.TryAdd(CreateRequest(1000), StartMs));
    }

    private static PendingCall CreateRequest(int timeoutMs) => new(TestKey, Operation.Get, timeoutMs);
}
