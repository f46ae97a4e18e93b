// Tracks each node's position in the member list of every configuration of one replica group. A node can leave and rejoin at a
// different position. Only the simulator has this global view.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Engine;

internal sealed class SimGroup
{
    private const int FirstPort = 1000;

    private static readonly Member[] Members =
    [
        .. Enumerable.Range(0, Simulation.MaxEndpoints).Select(n => new Member($"n{n}", FirstPort + n)),
    ];

    private readonly Simulation _simulation;
    private readonly Dictionary<uint, ConfigurationRecord> _byEpoch = [];
    private uint _previousEpoch;

    public SimGroup(Simulation simulation, Configuration first)
    {
        _simulation = simulation;
        First = Newest = new ConfigurationRecord(first);
        _byEpoch.Add(first.Epoch, Newest);
    }

    /// <summary>Gets the initial configuration, with which the original nodes are started.</summary>
    public ConfigurationRecord First { get; private set; }

    /// <summary>Gets the latest configuration that any node has installed.</summary>
    public ConfigurationRecord Newest { get; private set; }

    /// <summary>Gets the group's members and spare nodes.</summary>
    public SimNode[] Nodes => field ??= Array.FindAll(_simulation.Nodes, node => node.Group == this);

    /// <summary>Gets or sets a value indicating whether the group is a removed cell, whose nodes never start again.</summary>
    public bool IsRemoved { get; set; }

    public static Member CreateMember(int node) => Members[node];

    public static int NodeOf(Member member) => member.Port - FirstPort;

    /// <summary>Returns the index of the node at a position in the member list, or -1 if the position is vacant.</summary>
    public static int NodeAt(Configuration configuration, int slot) =>
        slot >= configuration.Members.Count || configuration.Members[slot] == Member.Vacant
            ? -1
            : NodeOf(configuration.Members[slot]);

    /// <summary>Returns the position of a node in the member list, or -1 if the node is not a member.</summary>
    public static int SlotOf(Configuration configuration, int node)
    {
        for (var slot = 0; slot < configuration.Members.Count; slot++)
        {
            if (NodeAt(configuration, slot) == node)
                return slot;
        }
        return -1;
    }

    public Configuration GetConfiguration(uint epoch) => _byEpoch[epoch].Configuration;

    /// <summary>
    /// Resets the configuration history to the given configuration after the group has lost a quorum of its stores.
    /// </summary>
    public void Reset(ConfigurationRecord first)
    {
        _byEpoch.Clear();
        _byEpoch[first.Configuration.Epoch] = First = Newest = first;
        _previousEpoch = 0;
    }

    /// <summary>Records that a node has installed a configuration, and starts any members that the configuration adds.</summary>
    public void OnInstalled(ConfigurationRecord record)
    {
        if (record.IsNewerThan(_byEpoch.GetValueOrDefault(record.Configuration.Epoch)))
            _byEpoch[record.Configuration.Epoch] = record;
        if (!record.IsNewerThan(Newest))
            return;
        if (record.Configuration.Epoch != Newest.Configuration.Epoch)
            _previousEpoch = Newest.Configuration.Epoch;
        Newest = record;
        _simulation.Log?.Add(
            $"{_simulation.NowMs, 7} {record.Configuration}, revision {record.Revision}, {record.Unsettled.Count} unsettled"
        );
        _simulation.Cells?.OnInstalled(record);
        _simulation.OnConfigurationChanged(this);
        // Start the newly added members, as an operator would.
        for (var slot = 0; slot < record.Configuration.Members.Count; slot++)
        {
            if (NodeAt(record.Configuration, slot) is >= 0 and var node && record.Configuration.Members[slot].JoinedInEpoch > 1)
                _simulation.ScheduleStart(_simulation.Nodes[node], record);
        }
    }

    /// <summary>Returns the set of members whose nodes match the predicate.</summary>
    public MemberSet GetSlots(Configuration configuration, Func<SimNode, bool> predicate)
    {
        var slots = MemberSet.Empty;
        for (var slot = 0; slot < configuration.Members.Count; slot++)
        {
            if (NodeAt(configuration, slot) is >= 0 and var node && predicate(_simulation.Nodes[node]))
                slots = slots.With(slot);
        }
        return slots;
    }

    /// <summary>
    /// Returns true if the nodes that match the predicate form a quorum in every configuration that can still choose a value.
    /// Nodes that have lost their state are not counted.
    /// </summary>
    public bool IsQuorum(Func<SimNode, bool> predicate)
    {
        foreach (var record in GetActiveConfigurations())
        {
            var slots = GetSlots(record.Configuration, n => predicate(n) && n.HasCompleteStateFor(record.Configuration));
            if (!record.Configuration.Votes.IsQuorum(slots) || !record.Unsettled.All(v => v.IsQuorum(slots)))
                return false;
        }
        return true;
    }

    // Returns the configurations that can still choose a value. This includes any configuration that a replica has accepted,
    // because it may be chosen before any node learns of that.
    private IEnumerable<ConfigurationRecord> GetActiveConfigurations()
    {
        yield return Newest;
        if (_byEpoch.TryGetValue(_previousEpoch, out var previous))
            yield return previous;
        if (!_simulation.Options.ChangesEpochs)
            yield break;
        var shard = ConfigurationRecord.Key.Shard(_simulation.Options.Shards);
        foreach (var node in Nodes)
        {
            if (node.Store?.Get(shard, ConfigurationRecord.Key).Record.Value is not { } bytes)
                continue;
            var record = ConfigurationCodec.Decode(bytes);
            if (record.IsNewerThan(Newest))
                yield return record;
        }
    }
}
