// Tests the segmentation of messages into stream frames and their reassembly.
using System.Buffers;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Sessions;

public class StreamTests
{
    [Fact]
    public void Stream_reassembles_messages_despite_random_segmentation_reordering_and_duplication()
    {
        for (var seed = 0; seed < 300; seed++)
        {
            var random = new Random(seed);
            var sender = new StreamSender(1 << 30, 1 << 20);
            var receiver = new StreamReceiver(1 << 20, 100_000, new ReceiveSlab());
            var messages = Enumerable
                .Range(0, random.Next(1, 30))
                .Select(_ => new byte[random.Next(4) == 0 ? random.Next(20_000) : random.Next(100)])
                .ToList();
            var background = Enumerable.Range(0, random.Next(3)).Select(_ => new byte[random.Next(20_000, 60_000)]).ToList();
            foreach (var message in background)
            {
                random.NextBytes(message);
                Assert.True(sender.TryWrite(message, isBackground: true));
            }
            foreach (var message in messages)
            {
                random.NextBytes(message);
                if (random.Next(2) == 0)
                {
                    Assert.True(sender.TryWrite(message));
                    continue;
                }
                var pooled = ArrayPool<byte>.Shared.Rent(message.Length);
                message.CopyTo(pooled, 0);
                Assert.True(sender.TryWrite(pooled.AsMemory(0, message.Length), isPooled: true));
            }
            var segments = new List<(long Offset, byte[] Data)>();
            var completed = new List<ReadOnlyMemory<byte>>();
            var buffer = new byte[3_000];
            while (sender.HasData)
            {
                var count = sender.TakeSegment(buffer.AsSpan(0, random.Next(1, buffer.Length)), out var offset);
                if (random.Next(4) == 0)
                    sender.OnLost(offset, count);
                else
                    segments.AddRange(Enumerable.Repeat((offset, buffer[..count]), random.Next(1, 3)));
                while (segments.Count > 0 && random.Next(3) == 0)
                    Deliver();
            }
            while (segments.Count > 0)
                Deliver();
            var received = completed.ToLookup(m => m.Length >= 20_000, m => Convert.ToHexString(m.Span));
            Assert.Equal(messages.Select(Convert.ToHexString), received[false]);
            Assert.Equal(background.Select(Convert.ToHexString), received[true]);
            Assert.True(
                sender.IsFlushed && sender.QueuedBytes == 0,
                $"Seed {seed}: the sender is not flushed and has {sender.QueuedBytes} bytes queued."
            );

            void Deliver()
            {
                var index = random.Next(segments.Count);
                var (offset, data) = segments[index];
                segments.RemoveAt(index);
                Assert.True(receiver.TryReceive(offset, data, completed));
                sender.OnAcked(offset, data.Length);
                // Rent and overwrite an array from the shared pool. If the sender returned a buffer to the pool too early, this
                // corrupts a message and fails the test.
                var rented = ArrayPool<byte>.Shared.Rent(messages[random.Next(messages.Count)].Length);
                rented.AsSpan().Fill(0xEE);
                ArrayPool<byte>.Shared.Return(rented);
            }
        }
    }

    [Fact]
    public void Message_waits_for_at_most_one_fragment_of_a_background_message()
    {
        var (sender, receiver) = (new StreamSender(1 << 30, 1 << 30), new StreamReceiver(1 << 20, 1 << 20, new ReceiveSlab()));
        sender.TryWrite(new byte[1 << 20], isBackground: true);
        Assert.Empty(Transfer(sender, receiver, 1000));

        sender.TryWrite(new byte[10]);

        Assert.Equal([10], Transfer(sender, receiver, 16_000));
        Assert.Equal([1 << 20], Transfer(sender, receiver, 1 << 20));
    }

    [Fact]
    public void Background_message_gets_a_fifth_of_the_bandwidth_when_the_stream_is_saturated()
    {
        var (sender, receiver) = (new StreamSender(1 << 30, 1 << 30), new StreamReceiver(1 << 20, 1 << 20, new ReceiveSlab()));
        sender.TryWrite(new byte[160_000], isBackground: true);
        for (var i = 0; i < 2000; i++)
            sender.TryWrite(new byte[1000]);

        Assert.Contains(160_000, Transfer(sender, receiver, 900_000));
    }

    [Fact]
    public void StreamSender_DropUnsent_keeps_a_partially_sent_background_message()
    {
        var (sender, receiver) = (new StreamSender(1 << 30, 1 << 30), new StreamReceiver(1 << 20, 1 << 20, new ReceiveSlab()));
        sender.TryWrite(new byte[50_000], isBackground: true);
        sender.TryWrite(new byte[60_000], isBackground: true);
        Transfer(sender, receiver, 1000);

        Assert.Equal(1, sender.DropUnsent());

        Assert.Equal([50_000], Transfer(sender, receiver, 200_000));
        Assert.Equal((true, 0), (sender.IsFlushed, sender.QueuedBytes));
    }

    [Fact]
    public void Stream_rejects_data_that_exceeds_its_configured_limits()
    {
        var receiver = new StreamReceiver(1_000, 500, new ReceiveSlab());
        Assert.True(receiver.TryReceive(900, new byte[100], []));
        Assert.False(receiver.TryReceive(901, new byte[100], [])); // The data extends beyond the receive window.
        // The length prefix announces 501 bytes, which exceeds the max message size.
        Assert.False(new StreamReceiver(1_000, 500, new ReceiveSlab()).TryReceive(0, [0x41, 0xF5], []));

        // The receiver also rejects a fragment that contains an oversized length prefix or a nested fragment.
        Assert.False(new StreamReceiver(1_000, 500, new ReceiveSlab()).TryReceive(0, [0xA0, 0, 0, 2, 0x41, 0xF5], []));
        Assert.False(new StreamReceiver(1_000, 500, new ReceiveSlab()).TryReceive(0, [0xA0, 0, 0, 4, 0xA0, 0, 0, 1], []));

        var sender = new StreamSender(capacityBytes: 1_000, windowBytes: 100);
        Assert.True(sender.TryWrite(new byte[800]));
        // The second message would exceed the capacity of the send queue.
        Assert.False(sender.TryWrite(new byte[800]));
        Assert.Equal(100, sender.TakeSegment(new byte[500], out _)); // The segment is limited by the peer's receive window.
        Assert.False(sender.HasData);
        sender.OnAcked(0, 60);
        Assert.Equal(60, sender.TakeSegment(new byte[500], out var offset));
        Assert.Equal(100, offset);
    }

    [Fact]
    public void StreamSender_accepts_an_oversized_message_if_its_buffer_is_less_than_half_full()
    {
        var sender = new StreamSender(capacityBytes: 1_000, windowBytes: 100);
        Assert.True(sender.TryWrite(new byte[100]));
        Assert.True(sender.TryWrite(new byte[5_000]));
        Assert.False(sender.TryWrite(new byte[1]));
    }

    [Fact]
    public void StreamSender_DropUnsent_keeps_the_first_message_and_any_partially_sent_message()
    {
        var sender = new StreamSender(capacityBytes: 1 << 20, windowBytes: 1 << 20);
        foreach (var size in new[] { 10, 20, 3_000, 40, 50 })
            sender.TryWrite(new byte[size]);
        // The segment contains the first two messages (11 and 21 bytes with their length prefixes) and part of the third.
        Assert.Equal(100, sender.TakeSegment(new byte[100], out _));
        Assert.Equal(2, sender.DropUnsent());
        Assert.Equal(11 + 21 + 3_002, sender.End);
        var fresh = new StreamSender(capacityBytes: 1 << 20, windowBytes: 1 << 20);
        fresh.TryWrite(new byte[5]);
        fresh.TryWrite(new byte[5]);
        Assert.Equal(1, fresh.DropUnsent());
        Assert.Equal(6, fresh.End);
    }

    // Transfers and acknowledges up to the given number of bytes, and returns the lengths of the completed messages.
    private static List<int> Transfer(StreamSender sender, StreamReceiver receiver, int bytes)
    {
        var buffer = new byte[bytes];
        var completed = new List<ReadOnlyMemory<byte>>();
        var count = sender.TakeSegment(buffer, out var offset);
        Assert.True(receiver.TryReceive(offset, buffer.AsSpan(0, count), completed));
        sender.OnAcked(offset, count);
        return completed.ConvertAll(message => message.Length);
    }
}
