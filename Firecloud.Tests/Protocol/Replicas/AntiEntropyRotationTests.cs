using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

/// <summary>Tests the order in which anti-entropy selects the members for its comparisons.</summary>
public class AntiEntropyRotationTests
{
    private const int BusyPauseMs = 60;

    [Theory, InlineData(BusyPauseMs), InlineData(1000)]
    public void AntiEntropy_compares_with_each_member_in_turn_if_no_records_differ(int pauseMs)
    {
        var configuration = Make.Configuration();
        var store = new MemoryRecordStore(configuration.Shards, 4);
        var limits = new AntiEntropyLimits(pauseMs, BusyPauseMs, 48 << 10);
        var antiEntropy = new AntiEntropy(configuration, 0, store, limits, new Random(0));
        antiEntropy.SetReachable(default(MemberSet).With(1).With(2));

        for (var comparison = 0; comparison < 4; comparison++)
        {
            antiEntropy.OnTick(comparison * pauseMs);
            var (member, message) = antiEntropy.Outbox[^1];
            var request = Assert.IsType<TreeRequest>(message);
            antiEntropy.OnResponse(new TreeResponse(member, request.Nonce, DifferingShardCount: 0, []));
        }

        Assert.Equal([1, 2, 1, 2], antiEntropy.Outbox.Select(sent => sent.Member));
    }
}
