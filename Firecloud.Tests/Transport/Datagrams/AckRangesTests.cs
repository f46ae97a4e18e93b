// Tests the tracking of received packet numbers and their encoding in ACK frames.
using Firecloud.Transport.Datagrams;
using Xunit;

namespace Firecloud.Tests.Transport.Datagrams;

public class AckRangesTests
{
    [Fact]
    public void RangeSet_matches_a_HashSet_under_random_operations()
    {
        for (var seed = 0; seed < 200; seed++)
        {
            var random = new Random(seed);
            var (ranges, expected) = (new RangeSet(), new HashSet<long>());
            for (var step = 0; step < 60; step++)
            {
                var start = random.Next(0, 60);
                var end = start + random.Next(0, 12);
                var numbers = Enumerable.Range(start, end - start).Select(i => (long)i).ToList();
                if (random.Next(3) == 0)
                {
                    ranges.Remove(start, end);
                    expected.ExceptWith(numbers);
                }
                else
                {
                    Assert.Equal(numbers.Count(n => !expected.Contains(n)), ranges.Add(start, end));
                    expected.UnionWith(numbers);
                }
                Assert.True(
                    expected.SetEquals(Enumerable.Range(0, 80).Select(i => (long)i).Where(ranges.Contains)),
                    $"seed {seed}"
                );
                for (var i = 1; i < ranges.Count; i++)
                    Assert.True(ranges[i - 1].End < ranges[i].Start, $"Seed {seed}: two ranges overlap or are adjacent.");
            }
        }
    }

    [Fact]
    public void ACK_frame_round_trips_all_received_packet_numbers()
    {
        for (var seed = 0; seed < 200; seed++)
        {
            var random = new Random(seed);
            var (ranges, seen) = (new AckRanges(), new HashSet<long>());
            for (var i = 0; i < 40; i++)
            {
                var number = random.Next(0, 100);
                Assert.Equal(seen.Add(number), ranges.Add(number));
            }
            var bytes = new byte[AckRanges.MaxFrameSize];
            var from = (ReadOnlySpan<byte>)bytes.AsSpan(1, ranges.WriteFrame(bytes, 77) - 1);
            var frame = new AckFrame();
            Assert.True(frame.TryRead(ref from));
            Assert.Equal((seen.Max(), 77, 0), (frame.Largest, frame.DelayUs, from.Length));
            var read = new HashSet<long>();
            foreach (var range in frame.Ranges)
            {
                for (var n = range.Start; n < range.End; n++)
                    read.Add(n);
            }
            Assert.True(read.SetEquals(seen), $"seed {seed}");
        }
    }

    [Fact]
    public void AckRanges_treats_packet_numbers_evicted_by_its_size_limit_as_duplicates()
    {
        var ranges = new AckRanges();
        for (var i = 0; i < 10_000; i += 2)
            Assert.True(ranges.Add(i));
        Assert.Equal(AckRanges.MaxTrackedRanges, ranges.Count);
        Assert.False(ranges.Add(1));
        Assert.True(ranges.Add(9_997));
    }
}
