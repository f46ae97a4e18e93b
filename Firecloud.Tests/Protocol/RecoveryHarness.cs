using System.Globalization;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// A test harness in which member 3 has lost its state and recovers from the other three members. There is no network, and
/// requests are processed in rounds.
/// </summary>
/// <param name="configuration">The cluster configuration, which must have four members.</param>
/// <param name="keys">The number of keys that the other members store.</param>
/// <param name="chunkSize">The target size of one state transfer response, in bytes.</param>
/// <param name="maxBufferedBytes">
/// The maximum number of bytes that the recovery buffers. See <see cref="Recovery.MaxBufferedBytes"/>.
/// </param>
/// <param name="valueLength">The length of each value, in bytes.</param>
internal sealed class RecoveryHarness(
    Configuration configuration,
    int keys,
    int chunkSize,
    long maxBufferedBytes = Recovery.MaxBufferedBytes,
    int valueLength = 10
)
{
    private readonly IStateTransferServer[] _servers = new IStateTransferServer[4];
    private MemoryRecordStore[]? _stores;
    private Recovery? _recovery;

    /// <summary>Gets or sets the members that do not respond.</summary>
    public MemberSet Unresponsive { get; set; }

    public MemoryRecordStore[] Stores => _stores ??= CreateStores();

    public MemoryRecordStore RecoveringStore { get; } = new(configuration.Shards, 4);

    public Recovery Recovery =>
        _recovery ??= new Recovery(configuration, 3, new Random(7), RecoveringStore, maxBufferedBytes: maxBufferedBytes);

    public void SetServer(int member, MemoryRecordStore store) =>
        SetServer(member, new CurrentStateTransferServer(new StateTransferServer(store, configuration, member, chunkSize)));

    public void SetServer(int member, IStateTransferServer server)
    {
        _ = Stores;
        _servers[member] = server;
    }

    public MemoryRecordStore CreateFilledStore(IEnumerable<int> numbers)
    {
        var store = new MemoryRecordStore(configuration.Shards, 4);
        var value = new string('v', valueLength);
        foreach (var i in numbers)
        {
            var key = new Key(string.Create(CultureInfo.InvariantCulture, $"key-{i}"));
            store.StoreRecord(
                key.Shard(configuration.Shards),
                key,
                new StoredRecord(Make.BlindWriteRecord(Make.Version(1, (ulong)i + 1), value), IsUnaccepted: false)
            );
        }
        return store;
    }

    /// <summary>Runs the recovery to completion.</summary>
    /// <param name="onRequests">An optional callback that receives the requests of each round before they are processed.</param>
    /// <param name="onChunk">The handler for each response chunk, or null to pass chunks directly to the recovery.</param>
    public void Run(Action<IReadOnlyList<object>>? onRequests = null, Action<StateChunk>? onChunk = null)
    {
        Recovery.Start(0);
        for (var round = 1; !Recovery.IsDone; round++)
        {
            Assert.True(round < 20_000, "The recovery did not finish within 20,000 rounds.");
            Step(10 * round, onRequests, onChunk);
        }
    }

    public void Step(long nowMs, Action<IReadOnlyList<object>>? onRequests = null, Action<StateChunk>? onChunk = null)
    {
        _ = Stores;
        Recovery.OnTick(nowMs);
        var requests = Recovery.Outbox.ToArray();
        Recovery.Outbox.Clear();
        onRequests?.Invoke([.. requests.Select(q => q.Message)]);
        foreach (var (member, message) in requests)
        {
            if (!Unresponsive.Contains(member))
                DeliverRequest(_servers[member], message, onChunk ?? Recovery.OnChunk);
        }
    }

    public void AssertComplete(bool isUnaccepted = false)
    {
        Assert.True(Recovery.IsDone);
        Assert.Equal(keys, RecoveringStore.Count);
        for (var shard = 0; shard < configuration.Shards; shard++)
        {
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
                Assert.Equal(Stores[0].GetLeafHash(shard, leaf), RecoveringStore.GetLeafHash(shard, leaf));
            Assert.All(RecoveringStore.GetKeys(shard), key =>
                Assert.Equal(isUnaccepted, RecoveringStore.Get(shard, key).IsUnaccepted)
            );
        }
    }

    private void DeliverRequest(IStateTransferServer server, object message, Action<StateChunk> onChunk)
    {
        if (message is IncarnationRequest incarnationRequest)
            Recovery.OnResponse(server.OnRequest(incarnationRequest));
        else if (message is RegisterIncarnation registration)
            Recovery.OnIncarnationRegistered(server.OnAnnouncement(registration));
        else
            onChunk(server.OnRequest((StateTransferRequest)message));
    }

    private MemoryRecordStore[] CreateStores()
    {
        _stores = [.. Enumerable.Range(0, 4).Select(_ => CreateFilledStore(Enumerable.Range(0, keys)))];
        for (var i = 0; i < 4; i++)
            SetServer(i, _stores[i]);
        return _stores;
    }

    private sealed class CurrentStateTransferServer(StateTransferServer server) : IStateTransferServer
    {
        public IncarnationResponse OnRequest(IncarnationRequest request) => server.OnRequest(request);

        public RegisterIncarnationAck OnAnnouncement(RegisterIncarnation registration) =>
            server.OnRegisterIncarnation(registration);

        public StateChunk OnRequest(StateTransferRequest request) => server.OnRequest(request);
    }
}

/// <summary>The server side of the recovery protocol, which tests can replace.</summary>
internal interface IStateTransferServer
{
    IncarnationResponse OnRequest(IncarnationRequest request);

    RegisterIncarnationAck OnAnnouncement(RegisterIncarnation registration);

    StateChunk OnRequest(StateTransferRequest request);
}

/// <summary>
/// Emulates the state transfer server of the previous release. That server lists all keys of a shard at once, and lists them
/// again for each new recovery attempt.
/// </summary>
internal sealed class LegacyStateTransferServer(IRecordStore store, int self, int chunkSize) : IStateTransferServer
{
    private readonly Dictionary<int, (ulong Nonce, IReadOnlyList<Key> Keys)> _lists = [];

    public IncarnationResponse OnRequest(IncarnationRequest request) => new(self, request.Nonce, store.CrashVector);

    public RegisterIncarnationAck OnAnnouncement(RegisterIncarnation registration)
    {
        store.CrashVector = store.CrashVector.WithIncarnation(registration.From, registration.Incarnation);
        return new RegisterIncarnationAck(self, registration.Nonce, store.CrashVector, [store.GetPromised(0)]);
    }

    public StateChunk OnRequest(StateTransferRequest request)
    {
        var position = request.Position;
        if (position == 0 || !_lists.TryGetValue(request.Shard, out var list) || list.Nonce != request.Nonce)
        {
            position = 0;
            list = _lists[request.Shard] = (request.Nonce, store.GetKeys(request.Shard));
        }
        var (startPosition, bytes, records) = (position, 0, new List<KeyedRecord>());
        while (position < list.Keys.Count && bytes < chunkSize)
        {
            var key = list.Keys[position++];
            records.Add(new KeyedRecord(key, store.Get(request.Shard, key)));
            bytes += Batching.SizeOf(key, records[^1].Stored.Record);
        }
        var next = position < list.Keys.Count ? position : -1;
        return new StateChunk(
            self,
            request.Nonce,
            store.CrashVector,
            request.Shard,
            startPosition,
            next,
            records,
            store.GetPurgeWatermark(request.Shard)
        );
    }
}
