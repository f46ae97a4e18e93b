using System.Text;
using Firecloud.Actors.Access;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Settings;
using Firecloud.Client.Transactions;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Server.Kv739;
using Firecloud.Tests.Transport;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that the input of a client costs a small multiple of its size, plus a bounded amount for its items.</summary>
public sealed class DecodingCostTests
{
    private const int MiB = 1 << 20;
    private const int MaxBytesPerItem = 96;
    private const int LibraryBatchBytes = 48 << 10;

    private static readonly SizeLimits Limits = new(1024, MiB) { MaxCommitBytes = 16 * MiB };
    private static readonly Caller Writer = new(
        new Principal(
            "app",
            AccessLevel.Write,
            [
                [(byte)'a'],
            ]
        ),
        new Requester("", "app", false)
    );

    public static TheoryData<string> ClientKinds => [.. ForgedFrames.ClientKinds.Select(kind => $"{kind}")];

    [Theory]
    [MemberData(nameof(ClientKinds))]
    public void Worst_frame_of_a_client_allocates_a_small_multiple_of_its_size(string kind)
    {
        foreach (var (name, frame) in ForgedFrames.Create(Enum.Parse<MessageKind>(kind), 4 * MiB))
        {
            Assert.Equal(kind, $"{Codec.PeekKind(frame)}");
            var before = GC.GetAllocatedBytesForCurrentThread();
            if (Decode(frame) is RequestBatch batch)
                RequestValidation.MarkInvalid(batch, Writer, Limits).Requests[0].DecodeCommit();
            var allocatedBytes = GC.GetAllocatedBytesForCurrentThread() - before;
            var maxBytes = (2L * frame.Length) + (Codec.MaxClientItems * MaxBytesPerItem);
            Assert.True(
                allocatedBytes <= maxBytes,
                $"The frame '{name}' has {frame.Length} bytes and allocated {allocatedBytes}."
            );
        }
    }

    [Fact]
    public void Item_limit_applies_to_clients_but_not_to_members()
    {
        Assert.NotNull(Decode(ForgedFrames.Repeat(1024, Make.Key, Operation.Get)));
        var frame = ForgedFrames.Repeat(1025, Make.Key, Operation.Get);
        Assert.Null(Decode(frame));
        Assert.Equal(1025, Assert.IsType<RequestBatch>(Codec.AnyCluster.Decode(frame)).Requests.Count);
    }

    [Fact]
    public void Limits_admit_every_batch_of_the_client_library()
    {
        var longKey = new Key(new byte[AtomicRead.MaxBytes / AtomicRead.MaxKeys]);
        var slot = TransactionKeys.ForSlot(7);
        (AccessLevel Level, int Count, Key Key, Operation Operation)[] workloads =
        [
            (AccessLevel.Read, 2000, Make.Key, Operation.Get),
            (AccessLevel.Read, 100, Make.Key, AtomicRead.TryCreate([.. Enumerable.Repeat(Make.Key, AtomicRead.MaxKeys)], null)!),
            (AccessLevel.Read, 2, longKey, AtomicRead.TryCreate([.. Enumerable.Repeat(longKey, AtomicRead.MaxKeys)], null)!),
            (AccessLevel.None, 2, Make.Key, Operation.CompareAndSet(new byte[MiB], new byte[MiB])),
            (AccessLevel.Write, 500, slot, ForgedFrames.CreateCommit(writes: 1, reads: 100)),
            (AccessLevel.Write, 2, slot, ForgedFrames.CreateCommit(CommitRecord.MaxKeys, CommitRecord.MaxReads)),
            (AccessLevel.Write, 1, slot, TransactionStep.CreateCommit(default, new byte[Limits.MaxCommitBytes])),
        ];
        foreach (var (level, count, key, operation) in workloads)
        {
            Request[] requests = [.. Enumerable.Repeat(Make.Request(1, operation, key: key), count)];
            foreach (var part in Batching.Split(requests, LibraryBatchBytes))
            {
                var frame = Codec.AnyCluster.Encode(new RequestBatch(7, 1, part));
                Assert.InRange(frame.Length, 0, ClientFrames.GetMaxBytes(Limits, level) - 2048);
                Assert.NotNull(Decode(frame));
            }
        }
    }

    [Fact]
    public void ClientBacklogs_drops_only_the_frames_of_the_client_and_the_actor_whose_backlog_is_full()
    {
        var backlogs = new ClientBacklogs(Limits, maxBytes: 32 << 20);
        var status = Codec.AnyCluster.Encode(new StatusRequest());
        var admitted = Enumerable.Range(0, 1000).Select(_ => new Frame(status)).TakeWhile(TryAdd).ToList();
        Assert.InRange(admitted.Count, 100, 300);
        Assert.True(backlogs.TryAdd("other", ClientService.Master, new Frame(status)));
        Assert.True(backlogs.TryAdd("app", ClientService.Watch, new Frame(status)));
        admitted[0].Release();
        admitted[0].Release();
        Assert.True(TryAdd(new Frame(status)));
        Assert.False(TryAdd(new Frame(status)));

        bool TryAdd(Frame frame) => backlogs.TryAdd("app", ClientService.Master, frame);
    }

    [Fact]
    public void ClientBacklogs_shares_one_limit_among_the_clients()
    {
        const int MiB = 1 << 20;
        var backlogs = new ClientBacklogs(Limits, maxBytes: 32 * MiB);
        var bytes = new byte[MiB];
        var largestCommit = (int)(ClientFrames.GetMaxBytes(Limits, AccessLevel.Write) / MiB);
        Assert.InRange(Fill("first"), 32, 33 + largestCommit);
        Assert.Equal(16, Fill("second"));

        int Fill(string client) =>
            Enumerable
                .Range(0, 1000)
                .TakeWhile(_ => backlogs.TryAdd(client, ClientService.Coordinator, new Frame(bytes)))
                .Count();
    }

    // Nodes of all versions must agree on which roots are valid, because that decides whether a commit record counts.
    [Fact]
    public void TreeRoot_is_well_formed_exactly_if_it_can_be_decoded()
    {
        var random = new Random(1);
        var page = new TreeChild
        {
            PageId = 1,
            Height = 1,
            Count = 3,
            Bytes = 9,
            PageCount = 2,
        };
        var inline = TreeRoot.Decode(ValueKind.List, ForgedFrames.CreateListRoot(parents: 2, leavesPerParent: 2)).Indexes[0];
        var mixed = new TreeChild(default, new TreeNode([page, inline.Node!.Children[0]]));
        byte[][] roots =
        [
            new TreeRoot(1, [inline]).Encode(),
            new TreeRoot(1, [mixed, mixed]).Encode(),
            new TreeRoot(1, [mixed]) { StateCount = 2 }.Encode(),
            ForgedFrames.CreateListRoot(parents: 1, TreeNode.MaxChildren),
            ForgedFrames.CreateListRoot(parents: 1, TreeNode.MaxChildren + 1),
        ];
        var validCount = 0;
        for (var i = 0; i < 1000; i++)
        {
            var root = roots[i % roots.Length].ToArray();
            if (i >= roots.Length)
                root[random.Next(root.Length)] = (byte)random.Next(6);
            foreach (var kind in new[] { ValueKind.List, ValueKind.SortedSetTree, ValueKind.Stream })
            {
                var isValid = Xunit.Record.Exception(() => TreeRoot.Decode(kind, root)) is null;
                Assert.Equal(isValid, TreeRoot.IsWellFormed(kind, root));
                validCount += isValid ? 1 : 0;
            }
        }
        Assert.InRange(validCount, 100, 2000);
    }

    [Theory]
    [InlineData("""{"if":[{"check":"version","key":"a","version":"*"}]}""", ".")]
    [InlineData("""{"if":[{"check":"lock","name":"a","fencingToken":"*"}]}""", ".")]
    [InlineData("""{"then":[{"op":"put","key":"a","value":"*"}]}""", "\\n")]
    [InlineData("""{"then":[{"op":"put","key":"a","valueBase64":"*"}]}""", "AAAA")]
    [InlineData("""{"then":[{"op":"put","key":"a","value":[*0]}]}""", "0,")]
    [InlineData("""{"then":[{"op":"put","key":"a","value":*}]}""", "[")]
    [InlineData("""{"then":[{"*":1}]}""", "a")]
    [InlineData("""{"then":[*{}]}""", "{},")]
    public void Worst_HTTP_transaction_allocates_a_small_multiple_of_its_size(string template, string filler)
    {
        var body = template.Replace("*", string.Concat(Enumerable.Repeat(filler, MiB / filler.Length)), StringComparison.Ordinal);
        Assert.InRange(MeasureParsing(body), 0, 6L * body.Length);
    }

    [Fact]
    public void HTTP_transaction_allocates_a_bounded_amount_for_its_elements()
    {
        var operations = string.Concat(Enumerable.Repeat("""{"op":"get","key":"a"},""", 4 * TxnJson.MaxListLength));
        Assert.InRange(MeasureParsing($$"""{"then":[{{operations}}{}]}"""), 0, 2048 * TxnJson.MaxListLength);
    }

    [Fact]
    public void Largest_text_datagram_allocates_at_most_one_key_and_value()
    {
        var datagram = Encoding.ASCII.GetBytes($"PUT [k] [{new string('v', 65_000)}] [1]");
        Assert.InRange(Allocations.MeasureBytes(1, () => Kv739Request.TryParse(datagram)), 0, 2 * Kv739Request.MaxValue);
    }

    private static long MeasureParsing(string body)
    {
        var bytes = Encoding.UTF8.GetBytes(body);
        var before = GC.GetAllocatedBytesForCurrentThread();
        Assert.True(Xunit.Record.Exception(() => TxnJson.Parse(bytes)) is null or FormatException);
        return GC.GetAllocatedBytesForCurrentThread() - before;
    }

    private static object? Decode(byte[] frame)
    {
        try
        {
            return Codec.AnyCluster.Decode(frame, isFromClient: true);
        }
        catch (MalformedBytesException)
        {
            return null;
        }
    }
}
