namespace Firecloud.Protocol.Model;

/// <summary>The result of deleting a range of keys.</summary>
/// <param name="Deleted">The number of keys that were certainly deleted.</param>
/// <param name="Remaining">The part of the range that may still contain keys, or null if the deletion is complete.</param>
/// <param name="Failure">The failure that ended the deletion early, or null.</param>
internal sealed record RangeDeletion(long Deleted, KeyInterval? Remaining, OperationResult? Failure)
{
    /// <summary>Gets the number of deletes whose outcome is unknown.</summary>
    public long Unknown { get; init; }

    /// <summary>Converts the result of a DeleteRange operation, or returns null if the owner has declined.</summary>
    /// <param name="result">The result.</param>
    /// <param name="interval">The range.</param>
    /// <param name="count">The number of keys that the range had just before.</param>
    public static RangeDeletion? FromResult(in OperationResult result, KeyInterval interval, long count) =>
        result switch
        {
            { Kind: ResultKind.Done, Outcome: Outcome.Applied } => new(count, Remaining: null, Failure: null),
            { Kind: ResultKind.Done } => null,
            _ => new(Deleted: 0, interval, result) { Unknown = result.Kind == ResultKind.Unknown ? count : 0 },
        };

    /// <summary>Returns the failure to report for a batch of deletes, or null if all of them completed.</summary>
    /// <remarks>
    /// An unknown outcome takes precedence, because reporting a refusal would wrongly imply that none of the failed deletes took
    /// effect.
    /// </remarks>
    public static OperationResult? SelectFailure(OperationResult[] results) =>
        results
            .Where(r => r.Kind != ResultKind.Done)
            .OrderByDescending(r => r.Kind == ResultKind.Unknown)
            .Cast<OperationResult?>()
            .FirstOrDefault();
}
