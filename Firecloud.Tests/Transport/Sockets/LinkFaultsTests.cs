// Tests that injected network faults are reproducible from their seed.
using Firecloud.Transport.Management;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Transport.Sockets;

public sealed class LinkFaultsTests
{
    [Fact]
    public void Seed_determines_which_datagrams_are_dropped()
    {
        Assert.Equal(GetDrops(seed: 2), GetDrops(seed: 2));
        Assert.NotEqual(GetDrops(seed: 2), GetDrops(seed: 3));
    }

    private static bool[] GetDrops(int seed)
    {
        var faults = new LinkFaults();
        faults.Set(peer: default, new LinkFault { DropIn = 0.5, Seed = seed });
        return [.. Enumerable.Range(0, 64).Select(_ => faults.ShouldDropIncoming(peer: default))];
    }
}
