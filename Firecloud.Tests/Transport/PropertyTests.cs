// Property-based tests of the transport's data structures. On failure, CsCheck shrinks the input to a small example and prints
// the seed.
using CsCheck;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport;

public class PropertyTests
{
    [Fact]
    public void AckFrame_parses_arbitrary_bytes_into_valid_ranges_or_rejects_them() =>
        Gen
            .Byte.Array[0, 60]
            .Sample(bytes =>
            {
                var frame = new AckFrame();
                ReadOnlySpan<byte> from = bytes;
                if (!frame.TryRead(ref from))
                    return;
                Assert.Equal(frame.Largest + 1, frame.Ranges[0].End);
                for (var i = 0; i < frame.Ranges.Length; i++)
                {
                    Assert.True(frame.Ranges[i].Start >= 0 && frame.Ranges[i].Length > 0);
                    Assert.True(i == 0 || frame.Ranges[i].End < frame.Ranges[i - 1].Start);
                }
            });

    [Fact]
    public void ACK_frame_contains_the_highest_ranges_of_received_packet_numbers() =>
        Gen.Long[0, 3_000]
            .Array[1, AckRanges.MaxTrackedRanges]
            .Sample(numbers =>
            {
                var (ranges, seen) = (new AckRanges(), new HashSet<long>());
                foreach (var number in numbers)
                    Assert.Equal(seen.Add(number), ranges.Add(number));
                var bytes = new byte[AckRanges.MaxFrameSize];
                var from = (ReadOnlySpan<byte>)bytes.AsSpan(1, ranges.WriteFrame(bytes, 0) - 1);
                var frame = new AckFrame();
                Assert.True(frame.TryRead(ref from) && from.IsEmpty);
                var lowest = frame.Ranges[^1].Start;
                var read = frame
                    .Ranges.ToArray()
                    .SelectMany(r => Enumerable.Range((int)r.Start, (int)r.Length))
                    .Select(n => (long)n);
                Assert.True(read.ToHashSet().SetEquals(seen.Where(n => n >= lowest)));
                Assert.True(frame.Ranges.Length == AckRanges.MaxRangesPerFrame || lowest == seen.Min());
            });

    [Fact]
    public void RangeSet_behaves_like_a_HashSet_for_any_sequence_of_operations() =>
        Gen.Select(Gen.Bool, Gen.Long[0, 80], Gen.Long[0, 15])
            .Array[0, 80]
            .Sample(steps =>
            {
                var (ranges, expected) = (new RangeSet(), new HashSet<long>());
                foreach (var (isAdd, start, length) in steps)
                {
                    var numbers = Enumerable.Range((int)start, (int)length).Select(n => (long)n).ToList();
                    if (isAdd)
                        Assert.Equal(numbers.Count(expected.Add), ranges.Add(start, start + length));
                    else
                    {
                        ranges.Remove(start, start + length);
                        expected.ExceptWith(numbers);
                    }
                }
                Assert.Equal(expected.Count, Enumerable.Range(0, ranges.Count).Sum(i => ranges[i].Length));
                Assert.All(expected, n => Assert.True(ranges.Contains(n)));
            });

    // The generator picks an outcome and a maximum size for each stream segment. Outcome 0: the segment is delivered and
    // acknowledged. Outcome 1: it is lost. Outcome 2: it is declared lost but arrives late. Outcome 3: it is delivered, but its
    // acknowledgement is lost.
    [Fact]
    public void Stream_delivers_all_messages_despite_lost_and_late_segments() =>
        Gen.Select(Gen.Int[0, 5_000].Array[1, 12], Gen.Select(Gen.Int[0, 3], Gen.Int[1, 1_500]).Array[1, 100])
            .Sample(
                (sizes, outcomes) =>
                {
                    const int Window = 4_000;
                    var (sender, receiver) = (
                        new StreamSender(1 << 20, Window),
                        new StreamReceiver(Window, 5_000, new ReceiveSlab())
                    );
                    var completed = new List<ReadOnlyMemory<byte>>();
                    for (var i = 0; i < sizes.Length; i++)
                        Assert.True(sender.TryWrite(Enumerable.Repeat((byte)(i + 1), sizes[i]).ToArray()));
                    var (buffer, late) = (new byte[1_500], new Queue<(long Offset, byte[] Data)>());
                    for (var step = 0; !sender.IsFlushed; step++)
                    {
                        Assert.True(step < 100_000, "The stream was not flushed within 100,000 steps.");
                        var (outcome, maxSegmentBytes) = step < outcomes.Length ? outcomes[step] : (0, 1_500);
                        var count = sender.TakeSegment(buffer.AsSpan(0, maxSegmentBytes), out var offset);
                        if (count == 0 || step % 3 == 2)
                        {
                            foreach (var (lateOffset, data) in late)
                                Assert.True(receiver.TryReceive(lateOffset, data, completed));
                            while (late.TryDequeue(out var segment))
                                sender.OnAcked(segment.Offset, segment.Data.Length);
                        }
                        if (count == 0)
                            continue;
                        if (outcome is 0 or 3)
                            Assert.True(receiver.TryReceive(offset, buffer.AsSpan(0, count), completed));
                        if (outcome == 2)
                            late.Enqueue((offset, buffer[..count]));
                        if (outcome == 0)
                            sender.OnAcked(offset, count);
                        else
                            sender.OnLost(offset, count);
                    }
                    Assert.Equal(sizes, completed.Select(m => m.Length));
                    Assert.All(completed.Select((m, i) => (m, i)), p =>
                        Assert.True(p.m.Span.IndexOfAnyExcept((byte)(p.i + 1)) < 0)
                    );
                    Assert.Equal(0, sender.QueuedBytes);
                }
            );
}
