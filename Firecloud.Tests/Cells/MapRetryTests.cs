using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Tests how a member retries a cluster map update that has failed or has not been installed.</summary>
public sealed class MapRetryTests
{
    private static readonly Configuration Home = new([new Member("a", 1)], new Votes([1]), shards: 4);
    private static readonly Cell Draining = new(1, CellState.Draining, new([new Member("b", 1)], new Votes([1]), shards: 4));
    private static readonly ConfigurationRecord First = new(
        Home.WithPlacement(new(0, ClusterMap.Create(1, 0, Home).With(Draining)))
    );

    private readonly Reconfigurator _reconfigurator = new(0, First, new Random(1));

    [Fact]
    public void MapExchange_waits_before_it_retries_the_removal_of_a_cell_when_the_update_is_refused()
    {
        var exchange = new MapExchange(_reconfigurator, boot: 1);
        _reconfigurator.OnTick(0, [0]);
        _reconfigurator.Requests.Clear();
        exchange.OnTick(0);
        CompleteRequest(OperationResult.Refused(RefusalCode.NoQuorum, "No quorum."));
        exchange.OnTick(99);
        Assert.Empty(_reconfigurator.Requests);
        exchange.OnTick(100);
        Assert.Single(_reconfigurator.Requests);
    }

    [Fact]
    public void Reconfigurator_rebroadcasts_a_configuration_until_it_is_installed()
    {
        var next = First.WithEpoch(2);
        _reconfigurator.OnTick(0, [0]);
        CompleteRequest(new OperationResult(ResultKind.Done) { Value = ConfigurationCodec.Encode(next) });
        Assert.NotNull(_reconfigurator.TakeBroadcast());
        _reconfigurator.OnTick(999, [0]);
        Assert.Null(_reconfigurator.TakeBroadcast());
        _reconfigurator.OnTick(1000, [0]);
        Assert.Equal(2u, _reconfigurator.TakeBroadcast()?.Configuration.Epoch);
        _reconfigurator.OnConfigurationInstalled(next);
        _reconfigurator.OnTick(5000, [0]);
        Assert.Null(_reconfigurator.TakeBroadcast());
    }

    private void CompleteRequest(OperationResult result)
    {
        var request = Assert.Single(_reconfigurator.Requests);
        _reconfigurator.Requests.Clear();
        request.Complete(result);
    }
}
