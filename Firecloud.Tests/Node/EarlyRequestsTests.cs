using Firecloud.Actors.Coordinator;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Node;

public class EarlyRequestsTests
{
    private const long Start = 5000;
    private static readonly Key Name = new("k"u8.ToArray());
    private readonly EarlyRequests _early = new(Start);

    [Fact]
    public void They_wait_for_a_quorum_and_after_it_nothing_waits()
    {
        var (first, second) = (New(10_000), New(10_000));
        Assert.True(_early.Hold(first, Start + 100) && _early.Hold(second, Start + 100));
        Assert.Empty(_early.Take(hasQuorum: false, Start + 1900));
        Assert.Equal([first, second], _early.Take(hasQuorum: true, Start + 1900));
        Assert.Empty(_early.Take(hasQuorum: true, Start + 1900));
        // After the first quorum, requests are no longer buffered, so that a loss of the quorum is reported immediately.
        Assert.False(_early.Hold(New(10_000), Start + 1950));
    }

    [Fact]
    public void None_waits_longer_than_its_own_time_or_than_a_start_takes()
    {
        var (impatient, patient) = (New(300), New(10_000));
        Assert.True(_early.Hold(impatient, Start + 100) && _early.Hold(patient, Start + 100));
        Assert.Equal([impatient], _early.Take(hasQuorum: false, Start + 400));
        Assert.Equal(300, impatient.WaitedMs); // The time spent in the buffer counts towards the request's timeout.
        Assert.Equal([patient], _early.Take(hasQuorum: false, Start + EarlyRequests.PatienceMs));
        Assert.False(_early.Hold(New(10_000), Start + EarlyRequests.PatienceMs));
    }

    [Fact]
    public void They_are_bounded_in_bytes_and_can_be_given_up()
    {
        var large = new PendingCall(Name, Make.Put(new string('x', 1 << 20)), 1000);
        Assert.True(_early.Hold(large, Start));
        Assert.False(_early.Hold(New(1000), Start));
        Assert.True(_early.Remove(large));
        Assert.False(_early.Remove(large));
        Assert.True(_early.Hold(New(1000), Start));
    }

    private static PendingCall New(int timeoutMs) => new(Name, Operation.Get, timeoutMs);
}
