namespace Firecloud.Protocol;

/// <summary>Bounds of one coordinator.</summary>
/// <param name="MaxRounds">Questions under way at one time; above it requests are refused as busy.</param>
/// <param name="MaxCachedKeys">Keys whose newest record an owner remembers.</param>
/// <param name="MaxLingering">Decided Accepts that are still resent to members that have not answered.</param>
/// <param name="ResendAfterMs">Silence of a member that can be reached, after which it is asked again.</param>
/// <param name="ReadPatienceMs">Wait for the remaining answers to a Read before the get goes to the owner.</param>
/// <param name="BlindAfterMs">A shard taken over from another owner is written blindly only after this time.</param>
/// <param name="DropAfterMs">A tombstone that every member has accepted is dropped after this time.</param>
public sealed record ProposerLimits(
    int MaxRounds,
    int MaxCachedKeys,
    int MaxLingering,
    int ResendAfterMs,
    int ReadPatienceMs,
    int BlindAfterMs,
    int DropAfterMs
)
{
    /// <summary>The longest value that an update may leave, in bytes.</summary>
    public int MaxValue { get; init; } = int.MaxValue;

    /// <summary>
    /// Bytes of records and requests that it holds, about. Half of it for what is under way, above which requests are refused
    /// as busy; a quarter for keys that are remembered, a quarter for decided Accepts that linger or wait to be dropped.
    /// </summary>
    public long Memory { get; init; } = long.MaxValue;

    /// <summary>
    /// What only asks goes to a quorum; the others are asked after so many milliseconds at least. 0 asks everybody at once.
    /// </summary>
    public int HedgeAfterMs { get; init; }

    /// <summary>Gets of a shard, answered by Reads, after which its last owner takes it back. 0 is never.</summary>
    public int ReclaimAfterGets { get; init; }

    /// <summary>
    /// Batches of writes, and as many of questions, of which nothing is decided; what comes on top waits, and goes together.
    /// </summary>
    public int MaxBatches { get; init; } = int.MaxValue;
}
