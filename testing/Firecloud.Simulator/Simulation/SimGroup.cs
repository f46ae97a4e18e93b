// Tracks which node occupies which member slot in every configuration of a simulation run. A node can join, leave and rejoin in a
// different slot. Only the simulator has this global view.
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimGroup
{
    private const int FirstPort = 1000;

    private readonly Simulation _world;
    private readonly Dictionary<uint, ConfigurationRecord> _byEpoch = [];

    public SimGroup(Simulation world, Configuration first)
    {
        _world = world;
        First = Newest = new ConfigurationRecord(first);
        _byEpoch.Add(first.Epoch, Newest);
    }

    /// <summary>Gets the initial configuration, with which the original nodes are started.</summary>
    public ConfigurationRecord First { get; }

    /// <summary>Gets the latest configuration that any node has installed.</summary>
    public ConfigurationRecord Newest { get; private set; }

    public static Member MachineOf(int node) => new($"n{node}", FirstPort + node);

    /// <summary>Returns the index of the node in a member slot, or -1 if the slot is vacant.</summary>
    public static int NodeAt(Configuration configuration, int place) =>
        place >= configuration.Members.Count || configuration.Members[place] == Member.Nobody
            ? -1
            : configuration.Members[place].Port - FirstPort;

    /// <summary>Returns the member slot of a node, or -1 if the node is not a member.</summary>
    public static int PlaceOf(Configuration configuration, int node)
    {
        for (var place = 0; place < configuration.Members.Count; place++)
        {
            if (NodeAt(configuration, place) == node)
                return place;
        }
        return -1;
    }

    public Configuration Of(uint epoch) => _byEpoch[epoch].Configuration;

    /// <summary>Records that a node has installed a configuration, and starts any members that the configuration adds.</summary>
    public void Adopted(ConfigurationRecord record)
    {
        if (record.IsNewerThan(_byEpoch.GetValueOrDefault(record.Configuration.Epoch)))
            _byEpoch[record.Configuration.Epoch] = record;
        if (!record.IsNewerThan(Newest))
            return;
        Newest = record;
        _world.Log?.Add(
            $"{_world.NowMs, 7} {record.Configuration}, revision {record.Revision}, {record.Unsettled.Count} unsettled"
        );
        _world.ConfigurationChanged();
        // Start the newly added members, as an operator would.
        for (var place = 0; place < record.Configuration.Members.Count; place++)
        {
            if (NodeAt(record.Configuration, place) is >= 0 and var node && record.Configuration.Members[place].Since > 1)
                _world.StartSoon(_world.Nodes[node], record);
        }
    }

    /// <summary>Returns the bit mask of the member slots whose nodes match the predicate.</summary>
    public uint Places(Configuration configuration, Func<SimNode, bool> which)
    {
        var places = 0u;
        for (var place = 0; place < configuration.Members.Count; place++)
        {
            if (NodeAt(configuration, place) is >= 0 and var node && which(_world.Nodes[node]))
                places |= 1u << place;
        }
        return places;
    }

    /// <summary>
    /// Returns true if the matching nodes that have complete state form a quorum in every configuration that can currently choose
    /// a value.
    /// </summary>
    public bool IsQuorum(Func<SimNode, bool> which)
    {
        foreach (var record in InForce())
        {
            var places = Places(record.Configuration, n => which(n) && n.HasMemoryOf(record.Configuration));
            if (!record.Configuration.Votes.IsQuorum(places) || !record.Unsettled.All(v => v.IsQuorum(places)))
                return false;
        }
        return true;
    }

    // The result includes configurations that a replica has only accepted, because they may be chosen without any node knowing it
    // yet.
    private IEnumerable<ConfigurationRecord> InForce()
    {
        yield return Newest;
        if (_byEpoch.TryGetValue(Newest.Configuration.Epoch - 1, out var before))
            yield return before;
        if (!_world.Options.Changes)
            yield break;
        var shard = ConfigurationRecord.Key.Shard(_world.Options.Shards);
        foreach (var node in _world.Nodes)
        {
            if (node.Store?.Get(shard, ConfigurationRecord.Key).Record.Value is not { } bytes)
                continue;
            var record = ConfigurationCodec.Decode(bytes);
            if (record.IsNewerThan(Newest))
                yield return record;
        }
    }
}
