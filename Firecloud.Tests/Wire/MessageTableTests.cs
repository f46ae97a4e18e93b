using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Wire;

public sealed class MessageTableTests
{
    // Rows are found by the exact type of a message, so an instance of a derived type would have no encoding.
    [Fact]
    public void Every_message_kind_has_a_row_with_a_sealed_type() =>
        Assert.All(Enum.GetValues<MessageKind>(), kind => Assert.True(MessageTable.Find(kind)?.Type.IsSealed));

    [Fact]
    public void Encoder_omits_the_expiration_fields_for_a_receiver_of_version_11()
    {
        var put = Operation.Put([1]).WithSlidingExpiryUntil(5000, 20);
        var create = put with
        {
            Kind = OperationKind.Update,
            Update = new() { Change = UpdateChange.Set, Expiry = ExpiryRule.At },
        };
        foreach (var operation in new[] { put, create })
        {
            var batch = new RequestBatch(1, 1, [Make.Request(1, operation)]);
            Assert.Equal((5000, 20, false), GetExpiry(RoundTrip(batch, 12).Requests[0].Operation));
            Assert.Equal((20, 20, true), GetExpiry(RoundTrip(batch, 11).Requests[0].Operation));
        }
        var change = new Change(Make.Key, Make.Version(1, 1)) { ReplacesExpiredValue = true, HasValue = true };
        var changes = new ChangesResponse(0, 1, 1, 1, 0, 0, [change], IsCaughtUp: true);
        Assert.Equal([change], RoundTrip(changes, 12).Changes);
        Assert.Equal([new Change(change.Key, change.Version)], RoundTrip(changes, 11).Changes);
        var state = new WatchedState(Make.Key, Make.Version(1, 1), Exists: true, null, 0) { SkippedExpirations = 2 };
        var states = new WatchResponse(1, 1, null, IsNewChannel: false, null, [state]);
        Assert.Equal([state], RoundTrip(states, 12).States);
        Assert.Equal(0, RoundTrip(states, 11).States[0].SkippedExpirations);
        var resumed = new WatchResponse(1, 1, null, IsNewChannel: true, [Make.Key], []) { UndeletedCount = 1 };
        Assert.Equal((1, 0), (RoundTrip(resumed, 12).UndeletedCount, RoundTrip(resumed, 11).UndeletedCount));
        var offer = resumed with { ExtraWaitMs = 300 };
        Assert.Equal((300, 0), (RoundTrip(offer, 12).ExtraWaitMs, RoundTrip(offer, 11).ExtraWaitMs));
        var poll = new WatchRequest([], 1, 1, null) { ExtraWaitMs = 300 };
        Assert.Equal((300, 0), (RoundTrip(poll, 12).ExtraWaitMs, RoundTrip(poll, 11).ExtraWaitMs));

        static (long, long, bool) GetExpiry(Operation read) => (read.ExpiresAt, read.LeaseMs, read.ExpiresFromNow);

        static T RoundTrip<T>(T message, byte version)
            where T : class
        {
            var bytes = Codec.AnyCluster.EncodeToSpan(message, clusterId: 0, version).ToArray();
            return (T)Codec.AnyCluster.Decode(bytes);
        }
    }

    [Theory]
    [InlineData((byte)MessageKind.ReplicaRequest, false)]
    [InlineData((byte)MessageKind.RegisterIncarnationAck, false)]
    [InlineData((byte)MessageKind.Requests, true)]
    [InlineData((byte)MessageKind.Announcements, true)]
    public void Epoch_filter_passes_a_message_of_another_epoch_only_if_its_kind_is_unscoped(byte kind, bool crossesEpochs)
    {
        var rules = Rules.Protocol.Reconfiguration;
        Assert.True(rules.MayProcess((MessageKind)kind, senderEpoch: 2, localEpoch: 2));
        Assert.Equal(crossesEpochs, rules.MayProcess((MessageKind)kind, senderEpoch: 1, localEpoch: 2));
        Assert.Equal(crossesEpochs, rules.MayProcess((MessageKind)kind, senderEpoch: 3, localEpoch: 2));
    }
}
