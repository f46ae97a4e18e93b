// Tests that the memory use of a recovery does not grow with the amount of data to transfer.
using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class RecoveryMemoryTests
{
    private const int ChunkSize = 4096;
    private const long MaxBufferedBytes = 64 << 10;

    [Theory]
    [InlineData(1)] // All members respond at the same rate.
    [InlineData(10)] // The master responds only in every tenth round.
    public void Recovery_keeps_memory_use_bounded_when_the_data_is_much_larger_than_its_buffer(int masterInterval)
    {
        var rig = new RecoveryHarness(Make.Configuration(shards: 32), keys: 2000, ChunkSize, MaxBufferedBytes, valueLength: 1000);
        Assert.True(rig.Stores[0].Count * 1000 > 10 * 2 * MaxBufferedBytes);
        var (peakBytes, delayedChunks) = (0L, new Queue<StateChunk>());
        var (written, round) = (0L, 0);
        rig.Run(
            onRequests: requests =>
            {
                // Estimate memory use as the sum of in-flight chunks, buffered records and unsynced records. Only the records
                // copied since the previous call of this callback count as unsynced.
                var inFlight = requests.OfType<StateTransferRequest>().Count() + delayedChunks.Count;
                peakBytes = Math.Max(
                    peakBytes,
                    inFlight * ChunkSize + rig.Recovery.BufferedBytes + (rig.Recovery.RecordsCopied - written) * 1500
                );
                written = rig.Recovery.RecordsCopied;
                if (++round % masterInterval == 0)
                    while (delayedChunks.TryDequeue(out var chunk))
                        rig.Recovery.OnChunk(chunk);
            },
            onChunk: chunk =>
            {
                if (chunk.From == 0 && masterInterval > 1)
                    delayedChunks.Enqueue(chunk);
                else
                    rig.Recovery.OnChunk(chunk);
            }
        );
        rig.AssertComplete();
        Assert.InRange(peakBytes, MaxBufferedBytes / 2, 3 * MaxBufferedBytes);
    }

    [Fact]
    public void Recovery_transfers_a_Merkle_tree_leaf_that_is_larger_than_the_memory_limit()
    {
        // Each Merkle tree leaf holds about 31 KB, but the memory limit is 4 KB.
        var rig = new RecoveryHarness(Make.Configuration(), keys: 2000, ChunkSize, maxBufferedBytes: 4096, valueLength: 1000);
        var peakBytes = 0L;
        rig.Run(onRequests: _ => peakBytes = Math.Max(peakBytes, rig.Recovery.BufferedBytes));
        Assert.Equal(2000, rig.RecoveringStore.Count);
        Assert.InRange(peakBytes, 1, 2 * 4096 + 2 * ChunkSize);
    }
}
