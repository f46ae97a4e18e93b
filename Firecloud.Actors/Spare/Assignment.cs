using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Actors.Spare;

/// <summary>The cell and the member index to which a spare node has been assigned.</summary>
/// <param name="Placement">The cell number, and the first cluster map in which the spare found itself listed.</param>
/// <param name="Slot">The index of the spare in the cell's member list.</param>
internal sealed record Assignment(Placement Placement, int Slot)
{
    private Configuration Configuration => Placement.Map.FindCell(Placement.Cell)!.Configuration;

    /// <summary>Gets the address under which the cell listed the spare.</summary>
    public Member Address => Configuration.Members[Slot];

    /// <summary>Returns the assignment of an address in a cluster map, or null if no cell lists the address.</summary>
    public static Assignment? Find(ClusterMap map, Member address) =>
        map.FindCell(address) is { } cell
            ? new Assignment(new Placement(cell.Id, map), cell.Configuration.Members.ToList().FindIndex(address.HasSameAddress))
            : null;

    /// <summary>Decodes the result of <see cref="Encode"/>.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not an assignment.</exception>
    public static Assignment Decode(byte[] bytes) =>
        bytes is [var slot, .. var frame]
        && Codec.AnyCluster.Decode(frame) is MapUpdate { Sender: var placement }
        && slot < placement.Map.FindCell(placement.Cell)?.Configuration.Members.Count
            ? new Assignment(placement, slot)
            : throw new MalformedBytesException("The bytes do not describe a member of a cell.");

    /// <summary>Serializes the assignment as a one-byte member index followed by a <see cref="MapUpdate"/> frame.</summary>
    public byte[] Encode() => [(byte)Slot, .. Codec.AnyCluster.Encode(new MapUpdate(Placement, IsResponse: true))];

    /// <summary>
    /// Returns true if a cluster map shows that the cell has been removed or no longer uses this node's store. Returns false if
    /// the map is outdated, belongs to another cluster, or only changes the member's address.
    /// </summary>
    public bool IsRevokedBy(ClusterMap map)
    {
        if (!map.IsOfSameCluster(Placement.Map))
            return false;
        var cell = Placement.Map.Merge(map).FindCell(Placement.Cell)!;
        var own = Configuration.Members[Slot];
        var current = cell.Configuration.Members.ElementAtOrDefault(Slot) ?? Member.Vacant;
        // The same address with a lower JoinedInEpoch means that the cell lost all its stores and was bootstrapped again. The
        // assignment remains valid in that case.
        var isBootstrappedAgain = current.HasSameAddress(own) && current.JoinedInEpoch < own.JoinedInEpoch;
        return cell.State == CellState.Removed || !(current.HasSameStore(own) || isBootstrappedAgain);
    }

    /// <summary>Returns true if this node's old store can be deleted, because its former cell no longer needs the data.</summary>
    /// <param name="cell">The cell, as listed in the cluster map that revoked the assignment.</param>
    /// <param name="statuses">The statuses of the cell's responding members.</param>
    public bool IsStoreObsolete(Cell cell, IEnumerable<NodeStatus> statuses)
    {
        // If the cell has added this node again, do not wait for the new member to recover. That member is this node, which
        // cannot start recovery until it has deleted the old store.
        var isOwnSuccessor = cell.Members.Any(Address.HasSameAddress);
        return cell.State == CellState.Removed
            || statuses.Any(status => IsCurrent(status) && (isOwnSuccessor || HasRecovered(status)));

        bool IsCurrent(NodeStatus status) =>
            status is { Serving: true, SuspensionReason: null }
            && status.ScaleOut?.Cell == cell.Id
            && status.Epoch >= cell.Configuration.Epoch;

        bool HasRecovered(NodeStatus status) =>
            status.Change is null && status.Members.All(m => m.Node != Slot || m is { Reachable: true, Voting: true });
    }

    /// <summary>Returns the configuration overrides that make the spare start as its assigned member.</summary>
    public Config ToConfig(NodeSettings spare)
    {
        var members = Hocon.List(
            Configuration.Members.Select(
                (member, slot) =>
                    slot == Slot ? $"{spare.Address}"
                    : member == Member.Vacant ? $"0.0.0.0:{slot + 1}" // The settings need a unique address for each slot.
                    : $"{member}"
            )
        );
        // Omit the cluster ID if there is only one cell, because the ID makes a forced recovery wait for other cells.
        var clusterId = Placement.HasOtherCells ? $"cluster-id = \"{Placement.Map.ClusterId:x}\"" : "";
        return ConfigurationFactory.ParseString(
            $$"""
            akka.remote.firecloud-udp.members = {{members}}
            firecloud {
              join { address = "", seeds = [], discovery = "" }
              advanced.cell = {{Placement.Cell}}
              {{clusterId}}
              node = {{Slot}}
              members = {{members}}
              votes = {{Hocon.List(Configuration.Votes.ToArray())}}
              shards = {{Placement.Map.Shards.Count}}
              storage.data-dir = {{Hocon.Quote(spare.Storage.DataDirectory)}}
            }
            """
        );
    }
}
