using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>Tests the pause of the commit log that precedes the seal of a shard.</summary>
public sealed class LogPauseTests
{
    private static readonly MemberSet Members = [0, 1, 2, 3];

    private readonly Reconfigurator _reconfigurator = new(0, CreateMap().ToRecord(0), new Random(1));

    [Fact]
    public void Move_pauses_the_log_for_one_epoch_and_seals_under_a_ballot_of_that_epoch()
    {
        var move = new CellRequest(CellCommand.Move) { Cell = 1, Shards = [MovedShard] };
        ChangeOutcome? outcome = null;
        _reconfigurator.ProposeChange(record => CellChange.Plan(record, move, ClusterId).Record, result => outcome = result);

        Respond();
        Respond();
        Assert.True(
            _reconfigurator.LatestRecord.Configuration is { Epoch: 2, Placement: { IsLogPaused: true, IsExporting: false } }
        );
        Respond();
        Assert.Equal(2u, Assert.Single(_reconfigurator.Requests).MinFloor.Ballot.Epoch);
        Assert.Null(outcome);
        Respond();

        Assert.True(
            _reconfigurator.LatestRecord.Configuration is { Epoch: 3, Placement: { IsLogPaused: false, IsExporting: true } }
        );
        Assert.Equal(ChangeOutcome.Committed, outcome);
    }

    [Fact]
    public void Preferred_member_ends_an_abandoned_pause()
    {
        _reconfigurator.OnConfigurationInstalled(MapChange.SetLogPaused(_reconfigurator.LatestRecord, true));
        _reconfigurator.OnTick(0, Members);
        Respond();
        Assert.Empty(_reconfigurator.Requests);

        _reconfigurator.OnTick(_reconfigurator.MaxLogPauseMs, Members);
        Respond();
        Respond();

        Assert.True(_reconfigurator.LatestRecord.Configuration is { Epoch: 3, Placement.IsLogPaused: false });
    }

    // Completes the pending read or write of the configuration record.
    private void Respond()
    {
        var request = Assert.Single(_reconfigurator.Requests);
        _reconfigurator.Requests.Clear();
        request.Complete(OperationResult.Applied with { Value = ConfigurationCodec.Encode(_reconfigurator.LatestRecord) });
    }
}
