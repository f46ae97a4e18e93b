using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Replicas;

/// <summary>Determines the configuration records that may follow the one that a replica has installed.</summary>
internal static class ConfigurationSuccessors
{
    /// <summary>Returns true if a committed record may replace the installed configuration.</summary>
    public static bool MayFollow(ConfigurationRecord record, Configuration installed, IRecordStore store)
    {
        // The epochs are also compared, because a new store has no saved configuration.
        if (!record.IsNewerThan(store.Configuration) || record.Configuration.Epoch < installed.Epoch)
            return false;
        if (
            store.Identity.IsComplete
            && ListsDiscardedStore(record.Configuration, store.Configuration?.Configuration ?? installed)
        )
            return false;
        // Reject the new configuration if it lists a store that the stored configuration has discarded. If each lists a store
        // that the other has discarded, accept it, because a recovering store may have received its configuration from a
        // discarded member.
        if (store.Configuration is { } stored && IsDiscardedBy(record.Configuration, stored.Configuration))
            return false;
        if (installed.StoredPlacement is not { } own)
            return true;
        // Compare the cell numbers, because an empty store has no cluster ID yet, and another cell may list the same address.
        return own.Cell == record.Configuration.Placement.Cell && !record.PredatesSuspensionOf(installed);
    }

    /// <summary>
    /// Returns true if the other configuration lists a store that the current configuration has discarded. Returns false if the
    /// reverse also holds, so that two groups of members never reject each other's configurations.
    /// </summary>
    public static bool IsDiscardedBy(Configuration other, Configuration current) =>
        other.Placement.Cell == current.Placement.Cell
        && ListsDiscardedStore(other, current)
        && !ListsDiscardedStore(current, other);

    /// <summary>
    /// Returns the configuration record that suspends a newly bootstrapped cell if it replaces a lost cell, or null otherwise.
    /// Each member installs the record before it votes.
    /// </summary>
    public static ConfigurationRecord? AfterBootstrap(Configuration initial, ulong declaredClusterId, Rules rules) =>
        rules.Suspension.ReplacesLostCell(declaredClusterId)
            ? Suspend(new ConfigurationRecord(initial), PlacementStatus.Empty, declaredClusterId).WithEpoch(initial.Epoch + 1)
            : null;

    /// <summary>
    /// Returns the record that ends a forced recovery. It skips to a later epoch, so that new writes take precedence over any
    /// versions that the abandoned members still hold when they return.
    /// </summary>
    public static ConfigurationRecord AfterForcedRecovery(
        Configuration installed,
        IRecordStore store,
        ulong declaredClusterId,
        Rules rules
    )
    {
        var known = store.Configuration ?? new ConfigurationRecord(installed);
        var placement = known.Configuration.Placement;
        if (!placement.IsEmptyOrOutdated && rules.Suspension.MayHaveForgottenMove(placement, declaredClusterId))
            known = Suspend(known, PlacementStatus.Merging, declaredClusterId);
        // The surviving members may have accepted a later record without installing it.
        var accepted = store.Get(ClusterMap.PinnedShard, ConfigurationRecord.Key).Record.Value;
        var epoch = Math.Max(
            known.Configuration.Epoch,
            accepted is null ? 0 : ConfigurationCodec.Decode(accepted).Configuration.Epoch
        );
        return known.WithEpoch(epoch + Epochs.ForcedRecoveryJump) with { Revision = known.Revision };
    }

    // A member that a forced recovery has discarded can return with a higher epoch, if the survivors had missed a restore. A
    // smaller difference stems from a replacement that the survivors missed, and must not keep their record from being installed.
    // The first replacement after a restore also causes a large difference, and is then mistaken for a discarded store.
    private static bool ListsDiscardedStore(Configuration listing, Configuration reference) =>
        Enumerable
            .Range(0, Math.Min(listing.Members.Count, reference.Members.Count))
            .Any(slot =>
                listing.Members[slot] != Member.Vacant
                && listing.Members[slot].JoinedInEpoch + (Epochs.ForcedRecoveryJump / 2) < reference.Members[slot].JoinedInEpoch
            );

    private static ConfigurationRecord Suspend(ConfigurationRecord record, PlacementStatus status, ulong declaredClusterId)
    {
        var placement = record.Configuration.Placement;
        var map = placement.Map.ClusterId == 0 ? placement.Map with { ClusterId = declaredClusterId } : placement.Map;
        return record.WithPlacement(placement with { Map = map, Status = status });
    }
}
