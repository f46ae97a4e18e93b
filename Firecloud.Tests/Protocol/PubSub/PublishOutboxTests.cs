// Tests the exchange of published messages between one sender and one receiver on virtual time.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.PubSub;

public sealed class PublishOutboxTests
{
    private const int BatchBytes = 1024;

    private readonly PublishOutbox _outbox = new(self: 0, boot: 1, BatchBytes, maxRetainedBytes: 16 << 20);
    private readonly List<string> _delivered = [];
    private PublishInbox _inbox = null!;
    private int _reportedLosses;
    private ulong _boot;
    private long _startedMs;
    private long _now = 100_000;

    public PublishOutboxTests()
    {
        _outbox.SetConfiguration(Make.Configuration(1, 2, 1));
        _outbox.SetView([0, 1], [], _now);
        RestartReceiver();
    }

    [Fact]
    public async Task Publication_completes_with_the_receiver_counts_when_the_member_has_acknowledged_all_parts()
    {
        string[] payloads = ["a", "", new('b', 5000), "cc"];
        var publication = Publish("ann", payloads);
        for (; _outbox.Output.Count > 0; await ExchangeAsync())
        {
            Assert.False(publication.Task.IsCompleted);
            Assert.InRange(Assert.Single(_outbox.Output).Batch.Parts.Sum(part => part.Bytes.Length), 0, BatchBytes);
        }
        Assert.Equal(payloads, _delivered);
        Assert.Equal(payloads.Select(payload => payload.Length), await publication.Task);
        Assert.True(_outbox.IsIdle);
    }

    [Fact]
    public async Task Outbox_sends_a_message_of_one_user_while_another_user_has_a_backlog()
    {
        Publish("ann", new string('a', 100_000));
        var small = Publish("bob", "b");
        await ExchangeAsync();
        await ExchangeAsync();
        Assert.True(small.Task.IsCompleted);
        Assert.Equal(["b"], _delivered);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Messages_arrive_intact_in_order_and_at_most_once_when_frames_are_lost_or_repeated(bool hasFailures)
    {
        for (var seed = 0; seed < 30; seed++)
        {
            var (random, published, frames) = (new Random(seed), new List<string>(), new List<object>());
            _delivered.Clear();
            for (var step = 0; step < 500 || !_outbox.IsIdle; step++)
            {
                if (step < 500 && random.Next(8) == 0)
                {
                    published.Add(string.Concat(Enumerable.Repeat($"{seed:d2}{step:d3}", random.Next(3) == 0 ? 500 : 1)));
                    Publish("ann", published[^1]);
                }
                if (hasFailures && random.Next(100) == 0)
                {
                    RestartReceiver();
                    frames.Clear();
                }
                Advance(hasFailures && random.Next(100) == 0 ? PublishOutbox.RetentionMs : 50);
                frames.AddRange(_outbox.Output.Select(output => output.Batch));
                _outbox.Output.Clear();
                for (var i = 0; i < 3 && frames.Count > 0; i++)
                {
                    var frame = frames[random.Next(frames.Count)];
                    if (random.Next(10) > 0)
                        frames.Remove(frame);
                    if (random.Next(20) > 0 && await ReceiveAsync(frame) is { } response)
                        frames.Add(response);
                }
            }
            Assert.NotEmpty(_delivered);
            Assert.Equal(hasFailures ? published.Intersect(_delivered) : published, _delivered);
        }
    }

    [Fact]
    public async Task Restarted_member_receives_new_messages_but_none_that_it_may_have_delivered_before_the_restart()
    {
        Publish("ann", "first");
        await DrainAsync();
        Publish("ann", "unacknowledged");
        await ReceiveAsync(_outbox.Output[0].Batch);
        _outbox.Output.Clear();
        Advance(10);
        RestartReceiver();
        Publish("ann", "after the first restart");
        Advance(PublishStream.RetransmitMs);
        await DrainAsync();
        RestartReceiver();
        Publish("ann", "after the second restart");
        await DrainAsync();
        Assert.Equal(["first", "unacknowledged", "after the first restart", "after the second restart"], _delivered);
    }

    [Theory]
    [InlineData("suspected")]
    [InlineData("unreachable")]
    [InlineData("overdue")]
    public async Task Publisher_does_not_wait_for_an_unresponsive_member_and_delivers_its_messages_later(string failure)
    {
        var first = Publish("ann", "a");
        if (failure == "overdue")
            Advance(PublishStream.AckTimeoutMs);
        else
            _outbox.SetView(failure == "suspected" ? [0, 1] : [0], [1], _now);
        Assert.True(first.Task.IsCompleted && Publish("ann", "b").Task.IsCompleted);
        _outbox.Output.Clear();
        _outbox.SetView([0, 1], [], _now += PublishStream.RetransmitMs);
        await DrainAsync();
        Assert.Equal(["a", "b"], _delivered);
        Assert.False(Publish("ann", "c").Task.IsCompleted);
    }

    [Fact]
    public async Task Publisher_waits_for_a_slow_member_but_not_for_one_that_has_stopped_responding()
    {
        _inbox = new PublishInbox((_, _, _) => new TaskCompletionSource<int[]>().Task);
        var publication = Publish("ann", "a");
        await ExchangeAsync();
        Assert.False(_inbox.OnBatch(_outbox.Output[0].Batch)!.IsCompleted);
        for (var end = _now + (2 * PublishOutbox.RetentionMs); _now < end; Advance(PublishStream.RetransmitMs))
            await ExchangeAsync();
        Assert.Equal((false, 0L), (publication.Task.IsCompleted, _outbox.Dropped));
        Advance(PublishStream.AckTimeoutMs);
        Assert.True(publication.Task.IsCompleted);
    }

    [Fact]
    public async Task Outbox_discards_old_messages_and_those_of_the_largest_backlog_when_a_member_is_unreachable()
    {
        _outbox.SetView([0], [], _now);
        Publish("bob", "old");
        Advance(PublishOutbox.RetentionMs + 1);
        Publish("bob", "kept");
        Publish("ann", [.. Enumerable.Repeat(new string('a', 1 << 20), 20)]);
        Assert.Empty(_outbox.Output);
        _outbox.SetView([0, 1], [], _now);
        await DrainAsync();
        Assert.Equal(("kept", 16, 6L), (_delivered[0], _delivered.Count, _outbox.Dropped));
        Assert.Equal(2, _reportedLosses);
    }

    [Theory, InlineData(false, 1), InlineData(true, 0)]
    public async Task Member_is_notified_once_of_discarded_messages_unless_it_has_since_restarted(bool restarts, int reports)
    {
        _outbox.SetView([0], [], _now);
        Publish("ann", "lost");
        Advance(PublishOutbox.RetentionMs + 1);
        _outbox.SetView([0, 1], [], _now);
        _outbox.Output.Clear();
        if (restarts)
            RestartReceiver();
        Advance(2 * PublishOutbox.RetentionMs);
        await DrainAsync();
        Assert.Equal((reports, true), (_reportedLosses, _outbox.IsIdle));
        Publish("ann", "next");
        await DrainAsync();
        Assert.Equal((reports, "next"), (_reportedLosses, Assert.Single(_delivered)));
    }

    [Fact]
    public void Publication_completes_when_the_member_is_removed()
    {
        var publication = Publish("ann", "a");
        _outbox.SetConfiguration(Make.Configuration(1, 1));
        Assert.True(publication.Task.IsCompleted && _outbox.IsIdle);
    }

    [Theory]
    [InlineData("01 01 01AA")]
    [InlineData("81808004 00 01AA")]
    public void Codec_rejects_an_out_of_bounds_message_part_and_an_oversized_message(string part)
    {
        var hex = $"012E 0000000000000000 00 00 0700000000000000 01 0900000000000000 00 01 00 {part}";
        var frame = Convert.FromHexString(hex.Replace(" ", "", StringComparison.Ordinal));
        var error = Assert.Throws<MalformedBytesException>(() => new Codec(2, 1).Decode(frame));
        Assert.Contains("does not fit", error.Message, StringComparison.Ordinal);
    }

    // Replaces the receiving member's inbox. The new inbox reports each payload's length as that message's receiver count.
    private void RestartReceiver()
    {
        (_boot, _startedMs) = (_boot + 1, _now);
        _inbox = new PublishInbox(
            (_, messages, followsLoss) =>
            {
                _reportedLosses += followsLoss ? 1 : 0;
                _delivered.AddRange(messages.Select(message => Make.Text(message.Payload)!));
                return Task.FromResult(messages.Select(message => message.Payload.Length).ToArray());
            }
        );
    }

    private Publication Publish(string user, params string[] payloads)
    {
        var publication = new Publication(user, [.. payloads.Select(payload => new ChannelMessage([1], Make.Bytes(payload)))]);
        _outbox.Publish(publication, _now);
        return publication;
    }

    private void Advance(long ms) => _outbox.OnTick(_now += ms);

    private async Task<object?> ReceiveAsync(object frame)
    {
        if (frame is PublishAck ack)
            _outbox.OnAck(ack, _now);
        if (frame is PublishRejection rejection)
            _outbox.OnRejection(rejection, _now);
        if (frame is not PublishBatch batch)
            return null;
        return batch.ReceiverBoot != _boot || _inbox.IsDelivering(batch)
                ? new PublishRejection(1, batch.Id, _boot, _now - _startedMs)
            : _inbox.OnBatch(batch) is { } receivers ? new PublishAck(1, batch.Id, await receivers)
            : null;
    }

    private async Task ExchangeAsync()
    {
        var batches = _outbox.Output.ToArray();
        _outbox.Output.Clear();
        foreach (var (_, batch) in batches)
            await ReceiveAsync((await ReceiveAsync(batch))!);
    }

    private async Task DrainAsync()
    {
        while (_outbox.Output.Count > 0)
            await ExchangeAsync();
    }
}
