using System.Globalization;
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// A test harness in which member 3 has lost its state and recovers from the other three members. There is no network, and
/// requests are processed in rounds.
/// </summary>
/// <param name="configuration">The cluster configuration, which must have four members.</param>
/// <param name="keys">The number of keys that the other members store.</param>
/// <param name="chunkSize">The target size of one state transfer response, in bytes.</param>
/// <param name="mostHeld">The maximum number of bytes that the recovery buffers. See <see cref="Recovery.MostHeld"/>.</param>
/// <param name="valueLength">The length of each value, in bytes.</param>
internal sealed class RecoveryRig(
    Configuration configuration,
    int keys,
    int chunkSize,
    long mostHeld = Recovery.MostHeld,
    int valueLength = 10
)
{
    private readonly IStateServer[] _servers = new IStateServer[4];
    private MemoryRecordStore[]? _stores;
    private Recovery? _recovery;

    /// <summary>Gets or sets the bit mask of members that do not respond.</summary>
    public uint Silent { get; set; }

    public MemoryRecordStore[] Stores => _stores ??= Make4();

    public MemoryRecordStore Lost { get; } = new(configuration.Shards, 4);

    public Recovery Recovery => _recovery ??= new Recovery(configuration, 3, new Random(7), Lost, mostHeld: mostHeld);

    public void Serve(int member, MemoryRecordStore store) =>
        Serve(member, new PresentStateServer(new StateServer(store, configuration, member, chunkSize)));

    public void Serve(int member, IStateServer server)
    {
        _ = Stores;
        _servers[member] = server;
    }

    public MemoryRecordStore Filled(IEnumerable<int> numbers)
    {
        var store = new MemoryRecordStore(configuration.Shards, 4);
        var value = new string('v', valueLength);
        foreach (var i in numbers)
        {
            var key = new Key(string.Create(CultureInfo.InvariantCulture, $"key-{i}"));
            store.Keep(
                key.Shard(configuration.Shards),
                key,
                new StoredRecord(Make.Written(Make.Version(1, (ulong)i + 1), value), Heard: false)
            );
        }
        return store;
    }

    /// <summary>Runs the recovery to completion.</summary>
    /// <param name="asked">An optional callback that receives the requests of each round before they are processed.</param>
    /// <param name="onChunk">The handler for each response chunk, or null to pass chunks directly to the recovery.</param>
    public void Run(Action<IReadOnlyList<object>>? asked = null, Action<StateChunk>? onChunk = null)
    {
        Recovery.Start(0);
        for (var round = 1; !Recovery.IsDone; round++)
        {
            Assert.True(round < 20_000, "The recovery did not finish within 20,000 rounds.");
            Step(10 * round, asked, onChunk);
        }
    }

    public void Step(long nowMs, Action<IReadOnlyList<object>>? asked = null, Action<StateChunk>? onChunk = null)
    {
        _ = Stores;
        Recovery.OnTick(nowMs);
        var questions = Recovery.Outbox.ToArray();
        Recovery.Outbox.Clear();
        asked?.Invoke([.. questions.Select(q => q.Message)]);
        foreach (var (member, message) in questions)
        {
            if ((Silent >> member & 1) == 0)
                Answer(_servers[member], message, onChunk ?? Recovery.OnChunk);
        }
    }

    public void AssertWhole(bool heard = false)
    {
        Assert.True(Recovery.IsDone);
        Assert.Equal(keys, Lost.Count);
        for (var shard = 0; shard < configuration.Shards; shard++)
        {
            for (var leaf = 0; leaf < HashTree.Leaves; leaf++)
                Assert.Equal(Stores[0].LeafHash(shard, leaf), Lost.LeafHash(shard, leaf));
            Assert.All(Lost.Keys(shard), key => Assert.Equal(heard, Lost.Get(shard, key).Heard));
        }
    }

    private void Answer(IStateServer server, object message, Action<StateChunk> onChunk)
    {
        if (message is LifeQuestion life)
            Recovery.OnAnswer(server.OnQuestion(life));
        else if (message is LifeAnnouncement announcement)
            Recovery.OnNoted(server.OnAnnouncement(announcement));
        else
            onChunk(server.OnQuestion((StateQuestion)message));
    }

    private MemoryRecordStore[] Make4()
    {
        _stores = [.. Enumerable.Range(0, 4).Select(_ => Filled(Enumerable.Range(0, keys)))];
        for (var i = 0; i < 4; i++)
            Serve(i, _stores[i]);
        return _stores;
    }

    private sealed class PresentStateServer(StateServer server) : IStateServer
    {
        public LifeAnswer OnQuestion(LifeQuestion question) => server.OnQuestion(question);

        public LifeNoted OnAnnouncement(LifeAnnouncement announcement) => server.OnAnnouncement(announcement);

        public StateChunk OnQuestion(StateQuestion question) => server.OnQuestion(question);
    }
}

/// <summary>The server side of the recovery protocol, which tests can replace.</summary>
internal interface IStateServer
{
    LifeAnswer OnQuestion(LifeQuestion question);

    LifeNoted OnAnnouncement(LifeAnnouncement announcement);

    StateChunk OnQuestion(StateQuestion question);
}

/// <summary>
/// Emulates the state transfer server of an earlier version, which lists all keys of a shard up front and lists them again
/// whenever the recovery nonce changes.
/// </summary>
internal sealed class EarlierStateServer(IRecordStore store, int self, int chunkSize) : IStateServer
{
    private readonly Dictionary<int, (ulong Nonce, IReadOnlyList<Key> Keys)> _lists = [];

    public LifeAnswer OnQuestion(LifeQuestion question) => new(self, question.Nonce, store.Lives);

    public LifeNoted OnAnnouncement(LifeAnnouncement announcement)
    {
        store.Lives = store.Lives.Raised(announcement.From, announcement.Life);
        return new LifeNoted(self, announcement.Nonce, store.Lives, [store.GetPromised(0)]);
    }

    public StateChunk OnQuestion(StateQuestion question)
    {
        var position = question.Position;
        if (position == 0 || !_lists.TryGetValue(question.Shard, out var list) || list.Nonce != question.Nonce)
        {
            position = 0;
            list = _lists[question.Shard] = (question.Nonce, store.Keys(question.Shard));
        }
        var (begin, bytes, records) = (position, 0, new List<KeyedRecord>());
        while (position < list.Keys.Count && bytes < chunkSize)
        {
            var key = list.Keys[position++];
            records.Add(new KeyedRecord(key, store.Get(question.Shard, key)));
            bytes += Batching.SizeOf(key, records[^1].Stored.Record);
        }
        var next = position < list.Keys.Count ? position : -1;
        return new StateChunk(
            self,
            question.Nonce,
            store.Lives,
            question.Shard,
            begin,
            next,
            records,
            store.GetDropped(question.Shard)
        );
    }
}
