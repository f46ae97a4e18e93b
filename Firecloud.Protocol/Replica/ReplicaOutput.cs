// ReplicaOutput.cs - what a Replica is told of its surroundings, and what it wants to be sent.
//
// Only Replica.Flush fills an output; the driver sends it, encodes what leaves the node and syncs the store.
namespace Firecloud.Protocol;

/// <summary>Pace and bounds of one replica.</summary>
/// <param name="FrameSize">About how many bytes go into one message.</param>
/// <param name="CatchUp">Of the comparisons with other members.</param>
internal sealed record ReplicaLimits(int FrameSize, CatchUpLimits CatchUp)
{
    /// <summary>How many old tombstones, and how many expired keys, one look finds at most.</summary>
    public int KeysPerLook { get; init; } = 300;

    /// <summary>Bytes: <see cref="Acceptor.MostReadElsewhere"/>.</summary>
    public int MostReadElsewhere { get; init; } = 4096;

    /// <summary>Bytes: <see cref="Recovery.MostHeld"/>.</summary>
    public long MostHeld { get; init; } = Recovery.MostHeld;

    /// <summary>The size of the change log and of its pages.</summary>
    public ChangeLogLimits ChangeLog { get; init; } = new();

    /// <summary>Microseconds of any clock: tells how long the replica is busy for members that recover.</summary>
    public Func<long> NowMicros { get; init; } = () => 0;
}

/// <summary>What a replica knows of its cluster.</summary>
/// <param name="State">Where its node stands.</param>
/// <param name="Reachable">Members that are reached. Bit i is member i.</param>
/// <param name="Voting">Members that said last that they vote.</param>
/// <param name="Full">Members whose disk has no room for new values.</param>
internal sealed record ReplicaView(NodeState State, uint Reachable, uint Voting, uint Full)
{
    /// <summary>Before anything is known.</summary>
    public static readonly ReplicaView None = new(NodeState.Waiting, 0, 0, 0);

    /// <summary>The cluster, or 0.</summary>
    public ulong ClusterId { get; init; }

    /// <summary>By member: the memories that the cluster began with; empty while there is none.</summary>
    public IReadOnlyList<ulong> Founders { get; init; } = [];

    /// <summary>Members that can be asked for something.</summary>
    public uint Usable => Reachable & Voting;
}

/// <summary>Whom a replica says something to.</summary>
internal enum ReplicaReceiver : byte
{
    /// <summary>The own driver.</summary>
    Driver,

    /// <summary>A member's coordinator.</summary>
    Coordinator,

    /// <summary>A member's replica.</summary>
    Replica,

    /// <summary>Who watches for a member's clients.</summary>
    Watcher,
}

/// <summary>Something that a replica says.</summary>
/// <param name="To">To whom.</param>
/// <param name="Member">Of which member.</param>
/// <param name="Message">The message.</param>
internal readonly record struct ReplicaMessage(ReplicaReceiver To, int Member, object Message);

/// <summary>
/// What a replica wants after a run of inputs. Valid until the next <see cref="Replica.Flush"/>, which uses it again.
/// </summary>
internal sealed class ReplicaOutput
{
    /// <summary>Rests on nothing that is still to be synced.</summary>
    public List<ReplicaMessage> AtOnce { get; } = [];

    /// <summary>To be sent when a sync that begins now has ended, and never if it fails.</summary>
    public List<ReplicaMessage> AfterSync { get; } = [];

    /// <summary>The driver has to sync the store now, and to call <see cref="Replica.OnSynced"/> when that has ended.</summary>
    public bool MustSync { get; set; }
}

/// <summary>What waits in a replica to be sent: messages in order, then answers, if possible one for each coordinator.</summary>
internal sealed class ReplicaOutbox(int members, int self, int frameSize)
{
    private readonly List<ReplicaMessage> _messages = [];

    // By member.
    private readonly List<ReplicaAnswer>[] _answers = [.. Enumerable.Range(0, members).Select(_ => new List<ReplicaAnswer>())];

    public bool IsEmpty { get; private set; } = true;

    public void Add(ReplicaReceiver to, int member, object message)
    {
        _messages.Add(new ReplicaMessage(to, member, message));
        IsEmpty = false;
    }

    /// <summary>An answer to a member's coordinator.</summary>
    public void Add(int member, ReplicaAnswer answer)
    {
        _answers[member].Add(answer);
        IsEmpty = false;
    }

    /// <summary>What the driver itself is to be told; the rest is given up.</summary>
    public IEnumerable<object> TakeNews() => _messages.Where(m => m.To == ReplicaReceiver.Driver).Select(m => m.Message);

    public void MoveTo(List<ReplicaMessage> output)
    {
        if (IsEmpty)
            return;
        output.AddRange(_messages);
        _messages.Clear();
        for (var member = 0; member < _answers.Length; member++)
        {
            if (_answers[member].Count == 0)
                continue;
            foreach (var answer in Batching.Merged(_answers[member]))
            {
                // What stays in the process needs no frames.
                foreach (var part in member == self ? [answer] : Batching.Cut(answer, frameSize))
                {
                    output.Add(new ReplicaMessage(ReplicaReceiver.Coordinator, member, part));
                }
            }
            _answers[member].Clear();
        }
        IsEmpty = true;
    }
}

/// <summary>To the own coordinator: its replica votes; what that has promised so far.</summary>
/// <param name="ByShard">The ballot of each shard.</param>
internal sealed record Promises(IReadOnlyList<Ballot> ByShard);

/// <summary>To the driver: the store has kept the cluster that this node founds with the others.</summary>
internal sealed record ClusterKept;

/// <summary>To the driver: the memory is whole again, and synced.</summary>
/// <param name="Records">How many were taken from others.</param>
/// <param name="Life">The number of the life that begins.</param>
internal sealed record MemoryRecovered(long Records, long Life);

/// <summary>To the driver: another configuration holds from now on; it is synced.</summary>
/// <param name="Record">What the cluster has decided.</param>
internal sealed record ConfigurationAdopted(ConfigurationRecord Record);

/// <summary>To the driver: a page of a scan.</summary>
/// <param name="Asker">Who asked for it, as the driver named him.</param>
/// <param name="Page">The page; null where this replica does not vote.</param>
internal sealed record ScanRead(object Asker, ScanAnswer? Page);
