using Firecloud.Transport.Routing;
using Xunit;

namespace Firecloud.Tests.Transport.Routing;

public sealed class ProbeLossTests
{
    [Fact]
    public void Router_measures_the_current_loss_regardless_of_the_past()
    {
        var mesh = new RouterMesh(seed: 1, count: 2);
        mesh.Run(60_000_000);
        mesh.Loss = 0.2;
        mesh.Run(10_000_000);
        Assert.InRange(mesh.Routers[0].GetInboundLossPercent(1), 10, 30);
        mesh.Loss = 0;
        mesh.Run(10_000_000);
        Assert.Equal(0, mesh.Routers[0].GetInboundLossPercent(1));
    }

    [Theory]
    [InlineData(4, 1, 8)]
    [InlineData(0, 1, 9)]
    [InlineData(0, 1, 8, 137)]
    [InlineData(0, 1, 5, 3, 2, 4, 4)]
    public void Loss_excludes_outages_and_reordered_probes(int expectedPercent, params int[] sequences)
    {
        var loss = new ProbeLoss();
        foreach (var sequence in sequences)
            loss.OnProbe(bootId: 1, sequence);
        Assert.Equal(expectedPercent, loss.Percent);
    }

    [Fact]
    public void Loss_is_reset_when_the_member_restarts()
    {
        var loss = new ProbeLoss();
        loss.OnProbe(bootId: 1, sequence: 500);
        loss.OnProbe(bootId: 1, sequence: 505);
        loss.OnProbe(bootId: 2, sequence: 5);
        Assert.Equal(0, loss.Percent);
    }
}
