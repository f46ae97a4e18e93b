// The bounded configurations in which the model checker explores the hand-over of a shard between cells.
namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>A client call in the shard hand-over model.</summary>
/// <param name="Kind">
/// The operation: p (put), i (increment), d (delete that returns the old value), g (get at a new shard owner), r (quorum read),
/// or c (get served from the cache of the owner that executed the first call).
/// </param>
/// <param name="IsRetried">True if the reply to the first attempt is lost, and a second attempt starts at any time.</param>
/// <param name="After">The index of the call that must end before this call starts, or -1.</param>
internal sealed record HandOverCall(char Kind, bool IsRetried, int After);

/// <summary>The bounds of the hand-over model.</summary>
/// <param name="Name">The name by which the command line selects the scope.</param>
/// <param name="Moves">1 if the shard moves to cell 1, or 2 if it also moves back.</param>
/// <param name="Script">
/// Up to four comma-separated calls, each given by its operation letter. The suffix * marks the single call that is retried. The
/// suffix :N makes a call start only after call N has ended.
/// </param>
internal sealed record HandOverScope(string Name, int Moves, string Script)
{
    /// <summary>Gets the small bounded models, which every build checks exhaustively.</summary>
    public static IReadOnlyList<HandOverScope> Small { get; } =
    [
        new("move-put", 1, "p,g:1") { HasValue = true },
        new("move-read", 1, "i,r:1"),
        new("move-retry", 1, "i*") { HasValue = true },
        new("move-delete", 1, "d,g:1") { HasValue = true, Purges = true },
        new("move-lease", 1, "p,r:1") { HasValue = true, HasLease = true },
        new("move-state-loss", 1, "g") { HasValue = true, LosesState = true },
        new("move-back", 2, "d,g:1") { HasValue = true, Purges = true },
    ];

    /// <summary>Gets the large bounded models, which are checked only on request.</summary>
    public static IReadOnlyList<HandOverScope> Large { get; } =
    [
        new("move-two-gets", 1, "i,g,g:2") { HasValue = true },
        new("move-race", 1, "p,i,g:1") { HasValue = true },
        new("move-retry-purge", 1, "i*,d,g:1") { Purges = true },
        new("move-cache", 1, "g,p,c:2") { HasValue = true },
        new("move-cache-read", 1, "g,p,r,c:3") { HasValue = true },
        new("move-delete-state-loss", 1, "d,g:1")
        {
            HasValue = true,
            Purges = true,
            LosesState = true,
        },
        new("move-back-retry", 2, "i*,g:1"),
    ];

    /// <summary>
    /// Maps the name of each mutant (a deliberately broken protocol variant) to the name of a bounded model that exposes it.
    /// </summary>
    public static IReadOnlyDictionary<string, string> ByMutant { get; } =
        new Dictionary<string, string>
        {
            ["ServeSealedShard"] = "move-put",
            ["PullBeforeSeal"] = "move-put",
            ["PullAfterRelease"] = "move-put",
            ["PullWithoutWriteBack"] = "move-two-gets",
            ["PullDropsDedupList"] = "move-retry",
            ["PullDropsPurgeWatermark"] = "move-retry-purge",
            ["BlindWriteWhileImporting"] = "move-put",
            ["ReadWithoutPull"] = "move-read",
            ["PurgeWhileImporting"] = "move-delete",
            ["ImportInLowerEpoch"] = "move-put",
            ["KeepRecordFromEarlierMove"] = "move-back",
            ["ArrivalWithoutPurgeWatermark"] = "move-retry-purge",
            ["SealedRecordIsDecided"] = "move-lease",
            ["IngestUndecided"] = "move-two-gets",
            ["IngestOverwrites"] = "move-put",
            ["IngestAfterSettle"] = "move-delete",
            ["IngestAtMinority"] = "move-delete",
            ["IngestDropsDedupList"] = "move-retry",
        };

    /// <summary>Gets a value indicating whether the key starts with a value on all replicas of cell 0.</summary>
    public bool HasValue { get; init; }

    /// <summary>Gets a value indicating whether tombstones are purged.</summary>
    public bool Purges { get; init; }

    /// <summary>
    /// Gets a value indicating whether the key has a lease. A shard move copies a leased key by reading it through the target
    /// cell, instead of sending it in an Ingest message.
    /// </summary>
    public bool HasLease { get; init; }

    /// <summary>Gets a value indicating whether one replica of either cell can lose its state.</summary>
    public bool LosesState { get; init; }

    public HandOverCall[] Calls { get; } =
    [
        .. Script
            .Split(',')
            .Select(call => new HandOverCall(call[0], call is [_, '*', ..], call is [.., ':', var after] ? after - '1' : -1)),
    ];

    /// <summary>
    /// Returns the scopes with the given names, or null if a name does not belong to this model. The name <c>moves</c> selects
    /// <see cref="Small"/>, and <c>large-moves</c> selects <see cref="Large"/>.
    /// </summary>
    public static IReadOnlyList<HandOverScope>? Resolve(IReadOnlyList<string> names)
    {
        var found = names
            .Select(name =>
                name == "moves" ? Small
                : name == "large-moves" ? Large
                : [.. Small.Concat(Large).Where(s => s.Name == name)]
            )
            .ToArray();
        return found.Length > 0 && found.All(scopes => scopes.Count > 0) ? [.. found.SelectMany(scopes => scopes)] : null;
    }

    public override string ToString() => $"{Name}: calls {Script}, moves {Moves}";
}
