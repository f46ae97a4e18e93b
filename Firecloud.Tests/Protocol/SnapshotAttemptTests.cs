using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

public sealed class SnapshotAttemptTests
{
    [Fact]
    public void Snapshot_is_retried_if_the_replicas_have_promised_different_ballots()
    {
        Assert.True(Run(hasUnequalPromises: false).Result?.IsSnapshot);

        var attempt = Run(hasUnequalPromises: true);

        Assert.Null(attempt.Result);
        Assert.True(attempt.NeedsPromises);
    }

    private static SnapshotAttempt Run(bool hasUnequalPromises)
    {
        var request = new RangeRequest(KeyInterval.All, Limit: 1, TimeoutMs: 1000);
        var read = new RangeRead(request, RangeScope.Unrestricted, default, Flow.Local, arrivedMs: 0, shards: 1);
        var attempt = new SnapshotAttempt(read, Make.Configuration(1, [1]).Placement.Map, new Host(), seed: 0);
        var done = OperationResult.Applied with { Value = MarkCodec.Encode(new MarkResponse(MarkStatus.Done)) };
        foreach (var phase in attempt.Run())
        {
            phase.Results = [.. phase.Requests.Select(_ => done)];
            phase.RangeResult = new RangeResponse([], null) { HasUnequalPromises = hasUnequalPromises };
        }
        return attempt;
    }

    private sealed class Host : ISnapshotHost
    {
        public long NowMs => 0;

        public long MaxBytes => long.MaxValue;

        public bool MayGrow(SnapshotAttempt attempt) => true;
    }
}
