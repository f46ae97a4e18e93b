// Tests that batches are split into parts of bounded size, in order and without losing items.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Messages;

public class BatchingTests
{
    private const int Overhead = 96;

    [Fact]
    public void Batching_preserves_item_order_and_respects_the_size_limit()
    {
        var random = new Random(11);
        for (var round = 0; round < 200; round++)
        {
            var sizes = Enumerable.Range(0, random.Next(0, 40)).Select(_ => random.Next(0, 600)).ToArray();
            var request = new ReplicaRequest(0, 1, 5, [.. sizes.Select((s, i) => Item((ulong)i, s))]);
            var parts = Batching.Split(request, 1024).ToList();
            Assert.Equal(request.Items.Select(i => i.CallId), parts.SelectMany(p => p.Items).Select(i => i.CallId));
            Assert.All(parts, p => Assert.InRange(p.Items.Sum(SizeOf), 1, 1024));
            // Each part is full, so the first item of the next part would not have fit.
            for (var i = 1; i < parts.Count; i++)
                Assert.True(parts[i - 1].Items.Sum(SizeOf) + SizeOf(parts[i].Items[0]) > 1024);
        }
    }

    [Fact]
    public void Batching_sends_an_oversized_item_in_a_message_of_its_own()
    {
        var request = new ReplicaRequest(0, 1, 5, [Item(1, 10), Item(2, 5000), Item(3, 10), Item(4, 10)]);
        Assert.Equal([1, 1, 2], Batching.Split(request, 1024).Select(p => p.Items.Count));
    }

    [Fact]
    public void Batching_does_not_split_a_small_or_empty_batch()
    {
        Request[] requests = [Make.Request(1, Make.Put("v")), Make.Request(2, Make.Put("v"))];
        Assert.Same(requests, Batching.Split(requests, 1024).Single());
        Assert.Empty(Batching.Split(Array.Empty<Request>(), 1024));
    }

    [Fact]
    public void Batching_splits_every_kind_of_batch_when_its_values_exceed_the_size_limit()
    {
        var big = new byte[700];
        Request[] requests = [Make.Request(1, Operation.Put(big)), Make.Request(2, Operation.CompareAndSet(big, null))];
        Assert.Equal(2, Batching.Split(requests, 1024).Length);
        var reply = new Reply
        {
            Id = Make.Id(1),
            Attempt = 1,
            Status = ReplyStatus.Done,
            Value = big,
        };
        Assert.Equal(2, Batching.Split(new[] { reply, reply }, 1024).Length);
        var record = Make.BlindWriteRecord(Make.Version(1, 1), new string('x', 700));
        var item = ReplicaResponseItem.WithRecord(1, new StoredRecord(record, false), default);
        Assert.Equal(2, Batching.Split(new ReplicaResponse(1, 1, 5, new CrashVector(4), [item, item]), 1024).Length);
    }

    private static ReplicaItem Item(ulong round, int valueLength) =>
        new(
            ReplicaOperation.Accept,
            round,
            0,
            Make.Ballot(1),
            Make.Key,
            Make.BlindWriteRecord(Make.Version(1, round + 1), new string('x', valueLength))
        );

    private static int SizeOf(ReplicaItem item) => Overhead + item.Key.Length + item.Record!.Value!.Length;
}
