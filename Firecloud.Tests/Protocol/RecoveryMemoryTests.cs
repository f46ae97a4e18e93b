// Tests that the memory use of a recovery does not grow with the amount of data to transfer.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class RecoveryMemoryTests
{
    private const int ChunkSize = 4096;
    private const long MostHeld = 64 << 10;

    [Theory]
    [InlineData(1)] // All members respond at the same rate.
    [InlineData(10)] // The master responds only in every tenth round.
    public void A_replica_takes_ten_times_its_memory_and_more(int pace)
    {
        var rig = new RecoveryRig(Make.Configuration(shards: 32), keys: 2000, ChunkSize, MostHeld, valueLength: 1000);
        Assert.True(rig.Stores[0].Count * 1000 > 10 * 2 * MostHeld);
        var (most, kept) = (0L, new Queue<StateChunk>());
        var (written, round) = (0L, 0);
        rig.Run(
            asked: questions =>
            {
                // Memory use consists of in-flight chunks, records that await other members' responses, and records written since
                // the last sync. That sync triggered the current requests.
                var underWay = questions.OfType<StateQuestion>().Count() + kept.Count;
                most = Math.Max(
                    most,
                    underWay * ChunkSize + rig.Recovery.BytesHeld + (rig.Recovery.RecordsTaken - written) * 1500
                );
                written = rig.Recovery.RecordsTaken;
                if (++round % pace == 0)
                    while (kept.TryDequeue(out var chunk))
                        rig.Recovery.OnChunk(chunk);
            },
            onChunk: chunk =>
            {
                if (chunk.From == 0 && pace > 1)
                    kept.Enqueue(chunk);
                else
                    rig.Recovery.OnChunk(chunk);
            }
        );
        rig.AssertWhole();
        Assert.InRange(most, MostHeld / 2, 3 * MostHeld);
    }

    [Fact]
    public void A_leaf_that_is_larger_than_the_memory_is_taken_all_the_same()
    {
        // Each Merkle tree leaf holds about 31 KB, but the memory limit is 4 KB.
        var rig = new RecoveryRig(Make.Configuration(), keys: 2000, ChunkSize, mostHeld: 4096, valueLength: 1000);
        var most = 0L;
        rig.Run(asked: _ => most = Math.Max(most, rig.Recovery.BytesHeld));
        Assert.Equal(2000, rig.Lost.Count);
        Assert.InRange(most, 1, 2 * 4096 + 2 * ChunkSize);
    }
}
