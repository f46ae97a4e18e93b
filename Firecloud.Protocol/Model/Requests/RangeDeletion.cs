namespace Firecloud.Protocol.Model;

/// <summary>The result of deleting a range of keys.</summary>
/// <param name="Deleted">The number of keys that were certainly deleted.</param>
/// <param name="Remaining">The part of the range that may still contain keys, or null if the deletion is complete.</param>
/// <param name="Failure">The failure that ended the deletion early, or null.</param>
internal sealed record RangeDeletion(long Deleted, KeyInterval? Remaining, OperationResult? Failure)
{
    /// <summary>Gets the number of deletes whose outcome is unknown.</summary>
    public int Unknown { get; init; }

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
