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
    private static readonly OperationResult Done = OperationResult.Applied with
    {
        Value = MarkCodec.Encode(new MarkResponse(MarkStatus.Done)),
    };

    [Fact]
    public void Snapshot_is_retried_if_the_replicas_have_promised_different_ballots()
    {
        Assert.True(Run(hasUnequalPromises: false).Result?.IsSnapshot);

        var attempt = Run(hasUnequalPromises: true);

        Assert.Null(attempt.Result);
        Assert.True(attempt.NeedsPromises);
    }

    [Theory]
    [InlineData(false, 1, 9)]
    [InlineData(true, 1, 6)]
    [InlineData(false, 140_000, 8)]
    public void Slow_count_is_split_only_if_its_caller_accepts_that_or_it_has_a_million_keys(
        bool acceptsParts,
        int keysPerPage,
        int countedPages
    )
    {
        const int Pages = 9;
        var host = new Host();
        var request = new RangeRequest(KeyInterval.All, int.MaxValue, TimeoutMs: 1000)
        {
            Extent = RangeExtent.Large,
            IsCount = true,
            AcceptsParts = acceptsParts,
        };
        var attempt = Start(request, host);
        var entries = Enumerable.Repeat(default(RangeEntry), keysPerPage).ToArray();
        byte page = 0;
        foreach (var phase in attempt.Run())
        {
            phase.Results = [.. phase.Requests.Select(_ => Done)];
            phase.RangeResult = new RangeResponse([], null);
            if (phase.Range is not { Extent: RangeExtent.MarkedKeys })
                continue;
            host.NowMs += 100;
            phase.RangeResult = new RangeResponse(entries, ++page == Pages ? null : new KeyInterval([page], null));
        }

        Assert.Equal(countedPages * keysPerPage, attempt.Result!.Count);
        Assert.Equal(countedPages == Pages, attempt.Result.Remaining is null);
    }

    private static SnapshotAttempt Start(RangeRequest request, Host host)
    {
        var read = new RangeRead(request, RangeScope.Unrestricted, default, Flow.Local, arrivedMs: 0, shards: 1);
        return new SnapshotAttempt(read, Make.Configuration(1, [1]).Placement.Map, host, seed: 0);
    }

    private static SnapshotAttempt Run(bool hasUnequalPromises)
    {
        var attempt = Start(new RangeRequest(KeyInterval.All, Limit: 1, TimeoutMs: 1000), new Host());
        foreach (var phase in attempt.Run())
        {
            phase.Results = [.. phase.Requests.Select(_ => Done)];
            phase.RangeResult = new RangeResponse([], null) { HasUnequalPromises = hasUnequalPromises };
        }
        return attempt;
    }

    private sealed class Host : ISnapshotHost
    {
        public long NowMs { get; set; }

        public long MaxBytes => long.MaxValue;

        public bool MayGrow(SnapshotAttempt attempt) => true;
    }
}
