using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>Defines the mutants that let an interrupted write take effect after later operations.</summary>
internal static class SettlementMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create<UnchangedKeyIsSettled>(LateWriteSwarms.SingleKeys),
        Create<TransactionSettlesNothing>(LateWriteSwarms.Transactions),
        Create<WriteOutlivesTakeover>(LateWriteSwarms.SingleKeys),
        Create<AdoptMinorityRecord>(LateWriteSwarms.SingleKeys),
        Create<IgnoreChosenRecord>(Swarms.StaleOwners),
        Create<CopyBelowPromise>(LateWriteSwarms.SingleKeys),
        PatchedMutants.Create(
            "AgreementOutlastsBallot",
            "An agreement of the replicas settles the keys of later ballots too.",
            LateWriteSwarms.SingleKeys,
            new Patch("_ballot.Acquire(); [|context.Agreement.Reset();|]", "")
        ),
        PatchedMutants.Create(
            "AgreementWithoutAllPromises",
            "An owner asks for an agreement of the replicas when only a quorum has promised its ballots.",
            LateWriteSwarms.SingleKeys,
            new Patch("promise.NeedsAllMembers = [|true|]", "false")
        ) with
        {
            UnitTest = "Owner_asks_for_an_agreement_only_when_every_member_has_promised_its_ballot",
        },
        PatchedMutants.Create(
            "KeepFailedOwner",
            "No member replaces a failed owner until a request needs an owner.",
            LateWriteSwarms.SingleKeys,
            new Patch("[|isDue|] && ShouldHandleMaintenance", "false")
        ) with
        {
            UnitTest = "Preferred_member_replaces_a_failed_owner_without_a_request",
        },
        PatchedMutants.Create(
            "EarlierOwnerOvertakesNothing",
            "An owner ignores the records of earlier owners when it looks for a later write.",
            LateWriteSwarms.DepartedClients,
            new Patch("[|context.Node.History.OnLoaded(state.Key, owner.Shard, record, context.NowMs);|]", "")
        ) with
        {
            UnitTest = "Write_of_an_earlier_owner_counts_from_the_takeover",
        },
        PatchedMutants.Create(
            "SettlingOvertakesNothing",
            "A write that changes nothing does not stop the write of a client that has left.",
            LateWriteSwarms.DepartedClients,
            new Patch("[|owner.OnSettled(state, pending.Request, pending.Request.Scope);|] if (owner.Settler.Start", "")
        ) with
        {
            UnitTest = "Write_that_changes_nothing_overtakes_the_write_of_a_departed_client",
        },
        PatchedMutants.Create(
            "GivenUpWriteOutlivesPause",
            "A paused node executes a write that its client has given up, although other nodes have served reads meanwhile.",
            LateWriteSwarms.DepartedClients,
            new Patch("[|DepartedWrites.WasGivenUp(pending, BypassedUntilMs, _nowMs)|]", "false")
        ) with
        {
            UnitTest = "Long_pause_stops_a_write_that_its_client_has_given_up",
        },
        PatchedMutants.Create(
            "GivenUpWriteOutlivesOwner",
            "A new owner executes a write that its client has given up, although reads have passed it meanwhile.",
            LateWriteSwarms.DepartedClients,
            new Patch("if ([|route.LastOwner is not null|])", "false")
        ) with
        {
            UnitTest = "Change_of_the_owner_stops_an_overdue_write_that_its_client_has_given_up",
        },
    ];

    private static Mutant Create<T>(Swarm swarm)
        where T : SettlementRules, new() =>
        new(typeof(T).Name, () => new Rules { Settlement = new T() }) { PreferredSwarm = swarm };

    private sealed class UnchangedKeyIsSettled : SettlementRules
    {
        public override bool IsSettled(RecordVersion decided, Ballot ballot, MemberSet examined, Votes votes) => true;
    }

    private sealed class TransactionSettlesNothing : SettlementRules
    {
        public override bool MustSettle(bool isWriteTarget, bool hasChanges) => false;
    }

    private sealed class WriteOutlivesTakeover : SettlementRules
    {
        public override bool MayExecuteAfterTakeover(Operation operation) => true;
    }

    private sealed class AdoptMinorityRecord : SettlementRules
    {
        public override bool MayIgnoreRecord(Votes votes, MemberSet lacking) => false;
    }

    private sealed class IgnoreChosenRecord : SettlementRules
    {
        public override bool MayIgnoreRecord(Votes votes, MemberSet lacking) => !lacking.IsEmpty;
    }

    private sealed class CopyBelowPromise : SettlementRules
    {
        public override bool MayCopyUndecided(RecordVersion version, Ballot promised) => true;
    }
}
