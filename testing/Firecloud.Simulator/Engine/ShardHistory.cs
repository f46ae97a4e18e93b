using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

/// <summary>The promises and writes that <see cref="StateInvariants"/> has observed in one shard.</summary>
internal sealed class ShardHistory(int members)
{
    public ulong HighestRound;

    public Promise[] Promised { get; } = new Promise[members];

    public Dictionary<RecordVersion, WrittenRecord> Written { get; } = [];

    /// <summary>
    /// Gets the versions that a coordinator sent to a gateway only as a lower bound for future writes. No record may have one of
    /// these versions.
    /// </summary>
    public HashSet<RecordVersion> ReservedVersions { get; } = [];

    public Dictionary<Key, KeyHistory> Keys { get; } = [];

    public KeyHistory GetOrAddKey(Key key)
    {
        if (!Keys.TryGetValue(key, out var history))
            Keys.Add(key, history = new KeyHistory(key));
        return history;
    }
}

/// <summary>
/// The ballots that a member has acknowledged in one shard. A replica sends its responses in batches, and may reorder the
/// responses to different coordinators within a batch. The batch number is therefore recorded too.
/// </summary>
/// <param name="Incarnation">The incarnation of the member that sent the acknowledgements.</param>
/// <param name="OutputBatch">The number of the latest output batch that contained an acknowledgement.</param>
/// <param name="Highest">The highest ballot that the member has acknowledged.</param>
/// <param name="HighestInEarlierBatches">
/// The highest ballot that the member acknowledged in the batches before <paramref name="OutputBatch"/>.
/// </param>
/// <param name="Last">The ballot of the most recent acknowledgement.</param>
internal readonly record struct Promise(
    long Incarnation,
    long OutputBatch,
    Ballot Highest,
    Ballot HighestInEarlierBatches,
    Ballot Last
);

/// <summary>The chosen records, Prepare requests and purged tombstones of one key.</summary>
internal sealed class KeyHistory(Key key)
{
    public Key Key { get; } = key;

    /// <summary>Gets the latest chosen record of each ballot, in ascending ballot order.</summary>
    public List<Record> Chosen { get; } = [];

    /// <summary>Gets the records that are in a chosen record of the commit log.</summary>
    public List<Record> Logged { get; } = [];

    public List<ObservedCall> Prepares { get; } = [];

    /// <summary>
    /// Gets or sets the version of the key's latest purged tombstone. Replicas need not retain this version or any older one.
    /// </summary>
    public RecordVersion PurgedVersion { get; set; }

    /// <summary>Gets or sets the epoch in which the key's latest tombstone was purged.</summary>
    public uint PurgedInEpoch { get; set; }

    public void AddChosen(Record record)
    {
        var i = Chosen.Count;
        while (i > 0 && Chosen[i - 1].Version.Ballot > record.Version.Ballot)
            i--;
        if (i == 0 || Chosen[i - 1].Version.Ballot != record.Version.Ballot)
            Chosen.Insert(i, record);
        else if (Chosen[i - 1].Version < record.Version)
            Chosen[i - 1] = record;
    }

    public Record? NewestChosenBelow(Ballot ballot)
    {
        for (var i = Chosen.Count - 1; i >= 0; i--)
        {
            if (Chosen[i].Version.Ballot < ballot)
                return Chosen[i];
        }
        return null;
    }
}

/// <summary>A record that a shard owner sent in an Accept request, together with its acknowledgements.</summary>
internal sealed class WrittenRecord(KeyHistory key, Record record)
{
    public KeyHistory Key { get; } = key;

    public Record Record { get; } = record;

    private readonly List<(uint Epoch, List<MemberResponse> Responses)> _responses = [];

    public bool IsChosen { get; set; }

    /// <summary>Gets or sets a value indicating whether a chosen record of the commit log contains this record.</summary>
    public bool IsLogged { get; set; }

    /// <summary>
    /// Gets a value indicating whether this record, or a later one of the same key and ballot, is chosen or logged.
    /// </summary>
    public bool IsDecided => IsChosen || IsLogged || Key.Chosen.Exists(IsSupersededBy) || Key.Logged.Exists(IsSupersededBy);

    public List<MemberResponse> GetAcks(uint epoch)
    {
        foreach (var announcement in _responses)
        {
            if (announcement.Epoch == epoch)
                return announcement.Responses;
        }
        _responses.Add((epoch, []));
        return _responses[^1].Responses;
    }

    public bool IsSameAs(Record other) =>
        ReferenceEquals(Record, other) || (Record.Modified == other.Modified && Record.Value.AsSpan().SequenceEqual(other.Value));

    private bool IsSupersededBy(Record other) => other.Version > Record.Version && other.Version.Ballot == Record.Version.Ballot;
}

/// <summary>A request that a coordinator sent to the replicas. For a Prepare request, the responses are recorded too.</summary>
internal sealed record ObservedCall(
    uint Epoch,
    ReplicaOperation Operation,
    Ballot Ballot,
    ShardHistory Shard,
    KeyHistory? Key,
    WrittenRecord? Written
)
{
    public List<MemberResponse> Responses { get; } = [];
}
