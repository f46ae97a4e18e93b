// SimGroup.cs - who has which place, in every configuration that there was. Nodes are machines: one may come to a place,
// leave it, and come to another. What the world knows here no node does.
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

    /// <summary>The settings of the nodes that there are from the beginning.</summary>
    public ConfigurationRecord First { get; }

    /// <summary>The newest that any node has adopted.</summary>
    public ConfigurationRecord Newest { get; private set; }

    public static Member MachineOf(int node) => new($"n{node}", FirstPort + node);

    /// <summary>The node that a configuration has in a place, or -1.</summary>
    public static int NodeAt(Configuration configuration, int place) =>
        place >= configuration.Members.Count || configuration.Members[place] == Member.Nobody
            ? -1
            : configuration.Members[place].Port - FirstPort;

    /// <summary>The place of a node, or -1.</summary>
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

    /// <summary>Some node has adopted a record.</summary>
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
        // Whoever is new is started by the operator.
        for (var place = 0; place < record.Configuration.Members.Count; place++)
        {
            if (NodeAt(record.Configuration, place) is >= 0 and var node && record.Configuration.Members[place].Since > 1)
                _world.StartSoon(_world.Nodes[node], record);
        }
    }

    /// <summary>Places of the nodes for which something holds. Bit i is place i.</summary>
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
    /// True when these nodes, as far as they have their memory, are a quorum of every configuration that may decide something
    /// now.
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

    // One that is accepted somewhere may be chosen, though nobody knows.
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
