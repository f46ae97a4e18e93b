using Firecloud.Actors.Access;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.TestSupport.Data;

/// <summary>Creates the frames that cost a node the most for their size. Their keys start with "a", or are "b".</summary>
internal static class ForgedFrames
{
    private const int HeaderBytes = 10;
    private const int MaxRequests = 1024;

    private static readonly Key Key = new("a");
    private static readonly Key Slot = TransactionKeys.ForSlot(7);

    /// <summary>Gets the kinds of messages that a node accepts from a client.</summary>
    public static IEnumerable<MessageKind> ClientKinds =>
        Enum.GetValues<MessageKind>().Where(kind => ClientFrames.GetService(kind) is not null);

    /// <summary>Returns the worst frames of every kind, each of which has at most about the given size.</summary>
    public static IEnumerable<(string Name, byte[] Frame)> CreateAll(int bytes) =>
        ClientKinds.SelectMany(kind => Create(kind, bytes));

    /// <summary>Returns the worst frames of one kind, each of which has at most about the given size.</summary>
    public static IEnumerable<(string Name, byte[] Frame)> Create(MessageKind kind, int bytes) =>
        kind switch
        {
            MessageKind.Requests => CreateRequests(bytes),
            MessageKind.RequestReport => [("many results", WithList(new RequestReport([]), HeaderBytes, bytes / 3, [1, 1, 1]))],
            MessageKind.StatusRequest => [("padded status request", [.. Encode(new StatusRequest()), .. new byte[bytes]])],
            MessageKind.ConfigurationRequest =>
            [
                ("padded configuration request", [.. Encode(new ConfigurationRequest()), .. new byte[bytes]]),
            ],
            MessageKind.ForwardRequest =>
            [
                ("long member name", Encode(new ForwardRequest(new string('a', bytes), Encode(new StatusRequest())))),
                ("long enclosed request", Encode(new ForwardRequest("a", [.. Encode(new StatusRequest()), .. new byte[bytes]]))),
            ],
            MessageKind.RangeRequest =>
            [
                ("long bounds", Encode(new RangeRequest(new(Fill(bytes / 2), Fill(bytes / 2)), 1, 1000))),
            ],
            MessageKind.WatchRequest => CreateWatchRequests(bytes),
            _ => throw new NotSupportedException($"Clients may send {kind}. Add its worst frames to {nameof(ForgedFrames)}."),
        };

    /// <summary>Returns a frame that repeats one request.</summary>
    public static byte[] Repeat(int count, Key key, Operation operation)
    {
        var single = Encode(new RequestBatch(7, 1, [Make.Request(1, operation, key: key)]));
        var countOffset = Encode(new RequestBatch(7, 1, [])).Length - 1;
        return WithList(new RequestBatch(7, 1, []), countOffset, count, single[(countOffset + 1)..]);
    }

    /// <summary>Returns a commit with the given numbers of the shortest possible writes and reads.</summary>
    public static Operation CreateCommit(int writes, int reads) =>
        CreateCommit(
            new CommitRecord(1, [.. Enumerable.Repeat(new TransactionWrite(Key, default, null, default, 0, 0), writes)])
            {
                Reads = [.. Enumerable.Repeat((Key, RecordVersion.None), reads)],
            }
        );

    /// <summary>Returns the root of a list whose leaves are inline and have one empty element each.</summary>
    public static byte[] CreateListRoot(int parents, int leavesPerParent)
    {
        var leaf = new TreeChild(default, new TreeNode(new byte[2], count: 1));
        var parent = new TreeChild(default, new TreeNode([.. Enumerable.Repeat(leaf, leavesPerParent)]));
        return new TreeRoot(1, [new TreeChild(default, new TreeNode([.. Enumerable.Repeat(parent, parents)]))]).Encode();
    }

    private static IEnumerable<(string Name, byte[] Frame)> CreateRequests(int bytes)
    {
        var snapshot = AtomicRead.TryCreate([Key, .. Enumerable.Repeat(new Key("b"), AtomicRead.MaxKeys - 1)], map: null)!;
        var commit = CreateCommit(CommitRecord.MaxKeys, CommitRecord.MaxReads);
        var root = CreateListRoot(parents: 3, leavesPerParent: 1000);
        var list = Operation.Put(root) with { ValueKind = ValueKind.List };
        var lists = Enumerable.Repeat(new TransactionWrite(Key, default, root, ValueKind.List, 0, 0), bytes / (root.Length + 16));
        var traced = Make.Request(1, Operation.Get, key: Key) with { TraceParent = new string('a', bytes) };
        var truncated = CreateCommit(new CommitRecord(1, [new TransactionWrite(Key, default, Fill(bytes), default, 0, 0)]));
        yield return ("too many gets", Fill(Key, Operation.Get, bytes));
        yield return ("most gets", Repeat(MaxRequests, Key, Operation.Get));
        yield return ("too many atomic reads", Fill(Key, snapshot, bytes));
        yield return ("most requests with atomic reads", Fill(Key, snapshot, bytes, MaxRequests));
        yield return ("most atomic reads", Repeat(Codec.MaxClientItems / (AtomicRead.MaxKeys + 64), Key, snapshot));
        yield return ("too many commits", Fill(Slot, commit, bytes));
        yield return ("commit with the most keys", Repeat(1, Slot, commit));
        yield return ("truncated commit", Repeat(1, Slot, truncated with { Value = truncated.Value![..^1] }));
        yield return ("list roots", Fill(Key, list, bytes, MaxRequests));
        yield return (
            "commit of list roots",
            Repeat(1, Slot, CreateCommit(new CommitRecord(1, [.. lists.Take(CommitRecord.MaxKeys)])))
        );
        yield return ("long key", Repeat(1, new Key(Fill(bytes)), Operation.Get));
        yield return ("long expected value", Repeat(1, Key, Operation.CompareAndSet(Fill(bytes), null)));
        yield return ("long traceparent", Encode(new RequestBatch(7, 1, [traced])));
    }

    private static IEnumerable<(string Name, byte[] Frame)> CreateWatchRequests(int bytes)
    {
        var request = new WatchRequest([], 0, 0, null);
        var listOffset = Encode(request).Length;
        var longPrefixes = Enumerable.Repeat(Fill(bytes / WatchRequest.MaxFilterPrefixes), WatchRequest.MaxFilterPrefixes);
        yield return (
            "many prefixes",
            WithList(
                request with
                {
                    Filter =
                    [
                        [],
                    ],
                },
                listOffset,
                bytes,
                [0]
            )
        );
        yield return ("long prefixes", Encode(request with { Filter = [.. longPrefixes] }));
        yield return (
            "many positions",
            WithList(request with { Token = new WatchToken([]) }, listOffset, bytes / 10, new byte[10])
        );
    }

    private static Operation CreateCommit(CommitRecord commit) => TransactionStep.CreateCommit(default, commit.Encode());

    private static byte[] Fill(Key key, Operation operation, int bytes, int maxRequests = int.MaxValue)
    {
        var requestBytes = Repeat(2, key, operation).Length - Repeat(1, key, operation).Length;
        return Repeat(Math.Min(maxRequests, bytes / requestBytes), key, operation);
    }

    private static byte[] Fill(int length)
    {
        var bytes = new byte[length];
        bytes.AsSpan().Fill((byte)'a');
        return bytes;
    }

    // Replaces the end of an encoded message with a list, which the encoder might refuse to write.
    private static byte[] WithList(object message, int listOffset, int count, byte[] item)
    {
        var writer = new ByteWriter(0, 0, listOffset + sizeof(long) + (count * item.Length));
        writer.WriteRaw(Encode(message).AsSpan(0, listOffset));
        writer.WriteInt32(count);
        for (var i = 0; i < count; i++)
            writer.WriteRaw(item);
        return writer.ToArray();
    }

    private static byte[] Encode(object message) => Codec.AnyCluster.Encode(message);
}
