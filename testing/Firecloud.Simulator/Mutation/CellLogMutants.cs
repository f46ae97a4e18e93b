using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>The faulty variants of the rules under "Cells" in docs/internals/commit-log.md.</summary>
internal static class CellLogMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        PatchedMutants.Create(
            "SealWithoutPause",
            "A cell seals shards without pausing its log.",
            CellLogSwarms.Moves,
            new Patch("else if ([|newest.Configuration.Placement.IsLogPaused|])", "true")
        ),
        PatchedMutants.Create(
            "PauseWithoutEpoch",
            "A pause of the log starts no epoch.",
            CellLogSwarms.Moves,
            new Patch("other.AwaitsRestore, [|other.IsLogPaused|])", "IsLogPaused")
        ),
        PatchedMutants.Create(
            "SealBeforeLogIsEmpty",
            "An owner accepts a seal while its log has writes.",
            CellLogSwarms.Moves,
            new Patch("[|context.Log.IsEarlySeal(request)|]", "false")
        ),
        PatchedMutants.Create(
            "LogWhilePaused",
            "A paused log takes commits.",
            CellLogSwarms.Moves,
            new Patch("=> [|!IsLogPaused|] && !IsSuspended", "true")
        ),
        PatchedMutants.Create(
            "LogImportingKey",
            "The keys of an importing shard commit through the log.",
            CellLogSwarms.Moves,
            new Patch("!IsSuspended && [|GetRole(shard) == ShardRole.Serving|]", "Map.Shards[shard].Cell == Cell")
        ),
        PatchedMutants.Create(
            "LogImportingCommitSlot",
            "A logged commit uses a commit slot in an importing shard.",
            CellLogSwarms.Moves,
            new Patch("[|!slotOwner.LogsCommits|]", "false")
        ),
        PatchedMutants.Create(
            "CommitIgnoresReadsOfOtherCells",
            "A logged commit does not validate a key that it has read in another cell.",
            CellLogSwarms.StaleMaps,
            new Patch(
                "[||]if (FindUnchanged(owner, key, version) is not { } state) return false;",
                "if (!owner.LogsCommits) continue;"
            )
        ),
        PatchedMutants.Create(
            "OverdueSlotsOnlyInCellZero",
            "Only cell 0 replays a log slot that a replica reports.",
            CellLogSwarms.Watches,
            new Patch(
                "[|_refreshScanner.TooOldKeys.Enqueue((slot, 0));|]",
                "if (Configuration.Placement.Cell == 0) _refreshScanner.TooOldKeys.Enqueue((slot, 0));"
            )
        ),
        PatchedMutants.Create(
            "NoMarksAfterMove",
            "A replica marks no keys once a shard has moved.",
            CellLogSwarms.Reads,
            new Patch(
                "[|_marks.OnStored(key, record);|]",
                "if (Configuration.Placement.Map.Shards.All(at => at.Epoch == 0)) _marks.OnStored(key, record);"
            )
        ),
        PatchedMutants.Create(
            "BackupOfOneLog",
            "A backup replays only the log of cell 0.",
            CellLogSwarms.Reads,
            new Patch(
                "[|GetCells(key).Contains(cell)|]",
                "GetCells(key).Contains(cell) && cell.Configuration.Placement.Cell == 0"
            )
        ),
        PatchedMutants.Create(
            "ReplayFromBeforeArrival",
            "An owner replays a write although its shard has left and returned since.",
            CellLogSwarms.Losses,
            new Patch("[|logged.Version.Ballot.Epoch >= GetArrivalEpoch(shard)|]", "true")
        ),
        PatchedMutants.Create(
            "ReplayWhileSuspended",
            "A suspended cell replays its log according to its outdated map.",
            CellLogSwarms.Losses,
            new Patch("Cell == Cell && [|Status == PlacementStatus.Active|])", "true")
        ),
        PatchedMutants.Create(
            "SuspensionDropsLog",
            "A suspended cell discards its log instead of postponing the replay.",
            CellLogSwarms.Losses,
            new Patch(
                "if ([|log.Placement.Replays(key, record)|])",
                "log.Placement.Replays(key, record) && !log.Placement.IsSuspended"
            )
        ) with
        {
            UnitTest = "Suspended_cell_keeps_its_log_until_it_is_active",
        },
        PatchedMutants.Create(
            "LogSlotsThroughCellZero",
            "A re-replication reads the log slots of cell 0 instead of its own.",
            CellLogSwarms.AllFaults,
            new Patch("[|Placement.IsLocal(pending.Key)|]", "pending.Key == ConfigurationRecord.Key")
        ) with
        {
            UnitTest = "Gateway_reads_a_log_slot_in_its_own_cell",
        },
        PatchedMutants.Create(
            "ReuseMovedCommitSlot",
            "A transaction takes a pooled commit slot that has left the cell of its keys.",
            CellLogSwarms.Moves,
            new Patch("[|GetPoolIndex(map, slot.Key, isForLog) == index|]", "true")
        ) with
        {
            UnitTest = "Pooled_commit_slot_is_dropped_when_its_shard_moves",
        },
        PatchedMutants.Create(
            "ReplicatedLocksShareCommitSlots",
            "A transaction with replicated locks takes a commit slot from any shard of its cell.",
            CellLogSwarms.Moves,
            new Patch(": [|isForLog|] && map.Locate(key)", "true")
        ) with
        {
            UnitTest = "Only_logged_commits_share_the_commit_slots_of_a_cell",
        },
    ];
}
