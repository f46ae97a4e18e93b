// The predefined scopes (bounded models) of the model checker.
namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// A named, predefined set of bounds for the model checker, given as command-line options (see <see cref="Scope.Help"/>).
/// </summary>
internal sealed record NamedScope(string Name, string Flags)
{
    /// <summary>Gets the small bounded models, which every build checks exhaustively against the unmodified protocol.</summary>
    public static IReadOnlyList<NamedScope> Small { get; } =
    [
        new("repair", "--calls p,x,g --rounds 1 --with repair,version-checks"),
        new("repair-writes", "--calls p@0,p@1,x@0,g@0:1 --rounds 1 --with repair"),
        new("reads", "--calls p@0,r,r:2 --rounds 1 --with repair"),
        new("eviction", "--calls p@0,x@0,g@0 --rounds 1 --with evict"),
        new("retries", "--calls x,g --attempts 2 --rounds 1"),
        new("reordering", "--calls p@0,x@0:1!,g@0:2 --attempts 2 --with reorder"),
        new("state-loss", "--calls p@0,g@1 --state-losses 1 --rounds 1"),
        new("purge", "--calls p@0,d@0,g@1 --rounds 1 --with purge,repair"),
        new("stream", "--calls p@0,x@1,r:2 --rounds 1 --with stream,repair"),
        new("stream-purge", "--calls p@0,d@0:1,g@0:2 --coordinators 1 --rounds 1 --rewrites 0 --with stream,purge,purge-other"),
        new("master", "--votes 2,1,1,1 --calls p@1,x@0,g@0 --rounds 1 --with repair,version-checks"),
        new("vote-move", "--votes 1,0 --changes +1,-0 --calls p@0,x@1,g --rounds 1"),
        new("replacement", "--changes 2=3 --calls p@0,x@1 --rounds 1"),
    ];

    /// <summary>Gets the large bounded models, which take seconds to minutes each and are checked only on request.</summary>
    public static IReadOnlyList<NamedScope> Large { get; } =
    [
        new("repair-two-rounds", "--calls p,x,g --with repair,version-checks"),
        new("master-two-rounds", "--votes 2,1,1,1 --calls p@1,x@0,g@0 --with repair,version-checks"),
        new("state-loss-three-calls", "--calls p@1,x@0,g@0 --state-losses 1 --rounds 1"),
        new("state-loss-repair", "--calls x@0,x@1 --state-losses 1 --rounds 1 --with repair"),
        new("two-state-losses", "--calls x@0,x@1 --state-losses 2 --rounds 1"),
        new("purge-state-loss", "--calls p@0,d@0,g@1 --state-losses 1 --rounds 1 --rewrites 0 --with purge"),
        // Only with four members can a recovery read the key and the purge watermark from different quorums.
        new(
            "master-purge-state-loss",
            "--votes 2,1,1,1 --calls p@0,d@0:1,g@0:2 --state-losses 1 --rounds 1 --rewrites 0 --with purge"
        ),
        new("stream-cache", "--calls p@0,d,g:2 --rounds 1 --rewrites 0 --with stream,repair,purge,evict"),
        new("stream-master", "--votes 2,1,1,1 --calls p@0,d@0,g@1:2 --rounds 1 --rewrites 0 --with stream,repair,purge"),
        new("stream-state-loss", "--calls p@0,d@0:1,g@0:2 --state-losses 1 --rounds 1 --rewrites 0 --with stream,purge"),
        new("stream-vote-move", "--votes 1,0 --changes +1,-0 --calls p@0,d@1,r:2 --rounds 1 --rewrites 0 --with stream,purge"),
        new("retries-two-rounds", "--calls x,g --attempts 2"),
        new("retries-dedup-eviction", "--calls x@0,x@1 --attempts 2 --dedup-entries 1 --rounds 1"),
        new("retries-purge", "--calls x@0,e@0 --attempts 2 --rounds 1 --rewrites 0 --with purge"),
        new("reordering-dedup-eviction", "--calls x@0,x@0 --attempts 2 --dedup-entries 1 --rounds 1 --with reorder"),
        new("vote-move-repair", "--votes 1,0 --changes +1,-0 --calls p@0,x@1,r,g --rounds 1 --with repair"),
        new("rejoin-same-slot", "--changes 2=3,2=2 --calls p@0,g@1:1 --rounds 1"),
        new("rejoin-other-slot", "--changes 2=3,1=2 --calls p@0,g@1:1 --rounds 1"),
        new("master-move", "--votes 2,1,1 --changes +1,-0 --calls p@0,g@1:1 --rounds 1"),
        new("retries-three-calls", "--calls x@0,x@1,x@0 --attempts 2 --rounds 1"),
    ];

    /// <summary>
    /// Maps the name of each mutant (a deliberately broken protocol variant) to the options of a small model that exposes it.
    /// </summary>
    public static IReadOnlyDictionary<string, string> ByMutant { get; } =
        new Dictionary<string, string>
        {
            ["TwoVotesFormQuorum"] = "--votes 2,1,1 --calls p@0,g@1:1 --rounds 1",
            ["HalfOfMembersFormQuorum"] = "--votes 1,1 --calls p@0,g@1:1 --rounds 1",
            ["CountStaleIncarnationVotes"] = "--calls p@0,g@1:1 --state-losses 1 --rounds 1",
            ["CountUnacceptedRecords"] = "--calls p@0,x@1,r,g@1:3 --rounds 1 --with repair",
            ["UseStaleIncarnationRecords"] = "--calls p@0,d@0:1,g@1:2 --state-losses 1 --rounds 1 --rewrites 0 --with purge",
            ["UnacceptedRecordAbovePromise"] = "--calls p@0,p@1,x@0,g@0:1 --rounds 1 --with repair",
            ["KeepBallotAcrossEpochs"] = "--votes 1,0 --changes +1,-0 --calls p@0,r,g@1:1 --rounds 1",
            ["RecoverAcrossEpochs"] = "--changes 2=3 --calls p@0,g@0:1 --coordinators 1 --rounds 1",
            ["RejoinWithOldStore"] =
                "--changes 2=3,2=2 --calls p@0,d@0:1,g@0:2 --coordinators 1 --rounds 1 --rewrites 0 --with purge",
            ["ReconfigureWithoutQuorumOverlap"] = "--votes 1,0 --changes +1,-0 --calls p@0,g@1:1 --rounds 1",
            ["PrepareWithoutPromise"] = "--calls x@0,x@1 --rounds 1",
            ["BallotWithoutBootId"] = "--calls p@0,p@0,g@1 --restarts 1 --rounds 1",
            ["GetWithoutConfirm"] = "--calls p@0,p@1,g@0:2 --rounds 1 --with cache",
            ["GetReturnsUnchosenWrite"] = "--calls p@0,g@0,g@1:2 --rounds 1",
            ["PrepareWithoutWriteBack"] = "--calls p@0,g@1,g@1:2 --rounds 1",
            ["ReadWithoutQuorumAgreement"] = "--calls p@0,r,r:2 --rounds 1",
            ["EvictKeyWithWriteInFlight"] = "--calls p@0,x@0,g@0 --rounds 1 --with evict",
            ["ExecuteReorderedRequests"] = "--calls p@0,x@0:1!,g@0:2 --attempts 2 --rounds 1",
            ["FirstAttemptUnderAnyBallot"] = "--calls p@0,x@0:1!,g@0:2 --attempts 2 --rounds 2",
            ["RetryBelowFirstAttemptBallot"] = "--calls p@1,x@0:1!,g@1:2 --attempts 2 --rounds 1",
            ["IgnoreOvertakenFirstAttempt"] = "--calls p@0,x@0:1!,g@0:2 --attempts 2 --rounds 1 --with reorder",
            ["BlindWriteOmitsDedupWatermark"] = "--calls x@0,p@0:3!,g@0 --attempts 2 --rounds 1",
            ["RetryIgnoresDedupWatermark"] = "--calls x@0,x@1 --attempts 2 --dedup-entries 1 --rounds 1",
            ["TrustUnrecordedFailedCondition"] = "--calls p@0!,c1@0,g@1:2 --attempts 2 --rounds 1",
            ["RetryDoesNotRecordFailedCondition"] = "--calls p@0!,c1@0,g@1:2 --attempts 2 --rounds 1",
            ["SkipIncarnationRegistration"] = "--calls p@0,g@1:1 --state-losses 1 --rounds 1",
            ["RecoverStalePurgeWatermark"] = "--calls p@0,d@0:1,g@0:2 --state-losses 1 --rounds 1 --rewrites 0 --with purge",
            ["PurgeTombstoneAfterQuorum"] = "--calls p@0,d@0:1,g@1:2 --rounds 1 --rewrites 0 --with purge,repair",
            ["IgnorePurgeWatermark"] = "--calls p@0,d@0:1,g@0:2 --rounds 1 --rewrites 0 --with purge",
            ["RepairIgnoresPurgeWatermark"] = "--calls p@0,d@0:1,g@0:2 --rounds 1 --rewrites 0 --with purge,repair",
            ["RepairAfterPurge"] = "--calls p@0,d@0:1,g@0:2 --rounds 1 --rewrites 0 --with purge,stream",
            ["AbsentKeyOmitsDedupWatermark"] =
                "--calls x@0,e@0!,g@0:2 --coordinators 1 --attempts 2 --rounds 1 --rewrites 0 --with purge",
            ["RewriteRejectedRecord"] = "--calls p@0,x@0,g@0:2 --coordinators 1 --rounds 1 --rewrites 0 --with purge,purge-other",
        };

    /// <summary>
    /// Returns the scopes with the given names. An empty list selects <see cref="Small"/>, and the name <c>large</c> selects all
    /// of <see cref="Large"/>.
    /// </summary>
    /// <exception cref="ArgumentException">No scope has one of the given names.</exception>
    public static IReadOnlyList<NamedScope> Resolve(IReadOnlyList<string> names)
    {
        NamedScope[] all = [.. Small, .. Large];
        if (names.Count == 0)
            return Small;
        return
        [
            .. names.SelectMany(n =>
                n == "large" ? Large : [all.FirstOrDefault(s => s.Name == n) ?? throw CreateUnknownScopeError(n)]
            ),
        ];

        ArgumentException CreateUnknownScopeError(string name) =>
            new($"Unknown scope '{name}'. Valid names: {string.Join(", ", all.Select(s => s.Name))}, large.");
    }
}
