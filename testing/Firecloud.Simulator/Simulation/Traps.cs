// The list of all mutants. Tests verify that the simulator detects each mutant, and docs/protocol.md describes the rule that each
// mutant disables.
using Firecloud.Protocol;
using static Firecloud.Simulator.Simulation.PlantedRules;

namespace Firecloud.Simulator.Simulation;

/// <summary>A variant of the protocol in which one safety rule is deliberately disabled.</summary>
/// <param name="Name">The name of the mutant, as listed in docs/protocol.md.</param>
/// <param name="Make">
/// A factory that creates the rules for one run. Each run needs a new instance, because some mutants keep state.
/// </param>
internal sealed record Trap(string Name, Func<Rules> Make)
{
    public static IReadOnlyList<Trap> All { get; } =
    [
        new("quorum2", () => new TwoVotesDecide()),
        new("countmembers", () => new HalfTheMembersDecide()),
        new("repeated", () => new RepeatedAnswersCount()),
        new("nolives", () => new EarlierLivesCount()),
        new("countheard", () => new HeardCounts()),
        new("newestcounted", () => new OutdatedAnswersTell()),
        new("heardabove", () => new HearingPromisesNothing()),
        new("lookupnopromise", () => new LookupsPromiseNothing()),
        new("keepballot", () => new EpochsMix()),
        new("noboot", () => new OneBootForEver()),
        new("unsyncedread", () => new ReadsOvertakeAnything()) { Worlds = Swarm.ReadingUnsynced },
        new("unsyncedpromise", () => new PromisesOvertakeTheSync()) { Worlds = Swarm.ReadingUnsynced },
        new("joinread", () => new GetsNeedNoConfirm()),
        new("oldconfirm", () => new GetsJoinOldConfirms()),
        new("nochosen", () => new InFlightIsRead()),
        new("nowriteback", () => new LookupsAlwaysDecide()),
        new("anyread", () => new ReadsAlwaysDecide()),
        new("withheldvalue", () => new WithheldIsAbsent()) { Worlds = Swarm.Withholding },
        new("evictinflight", () => new WritesAreEvicted()),
        new("evictlookup", () => new LookupsAreOvertaken()),
        new("reordered", () => new OldRequestsRun()),
        new("repeatedrequests", () => new RequestsRunTwice()),
        new("forgottenorder", () => new ForgottenOrderIsNone()) { Worlds = Swarm.Forgetful },
        new("blindanyballot", () => new AnyBallotIsFresh()),
        new("lowretry", () => new RetriesGoLower()),
        new("samepath", () => new RetriesMayOvertake()),
        new("belowfloor", () => new FloorsAreIgnored()),
        new("blindforgetsnothing", () => new BlindForgetsNothing()),
        new("nofloor", () => new FallenIdsAreForgotten()),
        new("loosenno", () => new EveryNoIsBelieved()),
        new("nofence", () => new RetriesWriteNoNo()),
        new("noregister", () => new LivesAreNotNoted()) { Worlds = Swarm.Recovering },
        new("droppedfirst", () => new DroppedStaysBehind()) { Worlds = Swarm.Deleting },
        new("dropquorum", () => new QuorumMayDrop()) { Worlds = Swarm.Deleting },
        new("nodropped", () => new DroppedIsForgotten()) { Worlds = Swarm.Deleting },
        new("exchangefree", () => new AnythingIsHeard()) { Worlds = Swarm.Deleting },
        new("noforgotten", () => new AbsentForgetsNothing()) { Worlds = Swarm.Deleting },
        new("rewriteold", () => new RefusedIsRewritten()) { Worlds = Swarm.Deleting },
        new("toldexpired", () => new OwnersTellWithoutATombstone()) { Worlds = Swarm.Expiring },
        new("readerexpires", () => new ReadersTellByTheirClock()) { Worlds = Swarm.Expiring },
        new("lateread", () => new ReadersTellWhatExpired()) { Worlds = Swarm.Expiring },
        new("earlyexpiry", () => new ExpiriesComeEarly()) { Worlds = Swarm.Expiring },
        new("leasebyclock", () => new WallClocksEndLeases()) { Worlds = Swarm.Expiring },
        new("lateexpiry", () => new NothingExpires()) { Worlds = Swarm.Expiring },
        new("foundexpired", () => new WritesFindWhatExpired()) { Worlds = Swarm.Expiring },
        new("expiredno", () => new RetriesAreToldWhatIsThereNow()) { Worlds = Swarm.Expiring },
        new("believedreport", () => new ReportsAreBelieved()),
        new("unsynced", () => new AnswersOvertakeTheSync()) { Worlds = Swarm.Crashing },
        new("readdold", () => new RemovedMembersRemember()) { Worlds = Swarm.Changing },
        new("oldchunk", () => new MemoriesCrossEpochs()) { Worlds = Swarm.Changing },
        new("nosettle", () => new WhatIsReadSettles()) { Worlds = Swarm.Watching },
        new("oldlineage", () => new LogsAreAllOne()) { Worlds = Swarm.Watching },
        new("earlytoken", () => new TokensNameWhatWasHeard()) { Worlds = Swarm.Watching },
        new("toldinflight", () => new WhatIsInFlightIsTold()) { Worlds = Swarm.Watching },
        new("listfirst", () => new EarlierListsAreEnough()) { Worlds = Swarm.Watching },
        new("coveredhole", () => new OtherMembersCoverHoles()) { Worlds = Swarm.Overflowing },
        new("latefirstwrite", () => new AbandonedWritesAreIgnored()) { Worlds = Swarm.Stalling },
        new("adoptedlease", () => new AdoptedLeasesCountFromTakeover()) { Worlds = Swarm.Leasing },
        new("jump", () => new VotesJump()) { Worlds = Swarm.Revoting },
    ];

    /// <summary>
    /// Gets the swarm that is most likely to detect this mutant. The broad swarm detects most mutants too, but needs more runs
    /// than the tests can afford.
    /// </summary>
    public Swarm Worlds { get; init; } = Swarm.Deceived;

    /// <summary>Runs one seed with this mutant in the swarm that is most likely to detect it.</summary>
    public SimResult RunFocused(ulong seed) => Run(seed, Worlds);

    /// <summary>Gets the unmodified protocol, in which no rule is disabled.</summary>
    public static Trap None { get; } = new("none", () => Rules.Protocol);

    /// <summary>Runs one seed with this mutant.</summary>
    public SimResult Run(ulong seed, Swarm? worlds = null, List<string>? log = null) =>
        new Simulation(seed, worlds, Make()) { Log = log }.Run();

    public static Trap Named(string name) =>
        All.FirstOrDefault(t => t.Name == name)
        ?? throw new ArgumentException($"Unknown mutant '{name}'. Valid names: {string.Join(", ", All.Select(t => t.Name))}.");
}
