using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Calls;

/// <summary>Converts the gateway's <see cref="OperationResult"/> to the results and exceptions of the public API.</summary>
internal static class ResultConverter
{
    // The last millisecond of the year 9999, which is the latest time that DateTimeOffset can represent.
    private const long MaxUnixTimeMs = 253_402_300_799_999;

    /// <summary>Returns the exception that reports a result, or null if the operation succeeded.</summary>
    /// <param name="result">The result of the operation.</param>
    /// <param name="cancellationToken">The caller's token, which a cancellation exception refers to.</param>
    public static Exception? GetException(in OperationResult result, CancellationToken cancellationToken) =>
        result switch
        {
            { Kind: ResultKind.Refused, Reason: RefusalCode.Cancelled } => new OperationCanceledException(cancellationToken),
            { Kind: ResultKind.Unknown } when cancellationToken.IsCancellationRequested => new FirecloudOutcomeUnknownException(
                result.Message ?? "",
                new OperationCanceledException(cancellationToken)
            ),
            _ => GetFailure(result),
        };

    /// <summary>Converts an operation result to the public result type, which is done, refused or unknown.</summary>
    public static FirecloudResult<T> ToResult<T>(in OperationResult result, Func<OperationResult, T> getValue) =>
        GetFailure(result) is { } failure ? FirecloudResult<T>.From(failure) : new Done<T>(getValue(result));

    public static bool IsApplied(OperationResult result) => result.Outcome == Outcome.Applied;

    public static EntryVersion ToVersion(OperationResult result) => new(result.Version);

    public static Entry? ToEntry(OperationResult result) =>
        result.Value is null
            ? null
            : new Entry(result.Value, ToVersion(result))
            {
                ValueKind = result.ValueKind,
                ExpiresAt = result.ExpiresAt is 0 or > MaxUnixTimeMs
                    ? null
                    : DateTimeOffset.FromUnixTimeMilliseconds(result.ExpiresAt),
            };

    public static ReplaceResult ToReplaceResult(OperationResult result) =>
        new(
            result is { Value: { } bytes, ValueKind: ValueKind.String } ? new StoreValue([.. bytes]) : default(StoreValue?),
            result.ValueKnown,
            ToVersion(result)
        )
        {
            PreviousType = (EntryType)ValueKinds.ToType(result.ValueKind),
            PreviousMembers = result is { Value: { } flat, ValueKind: not ValueKind.String }
                ? CollectionValue.Decode(flat, result.ValueKind)
                : null,
        };

    public static CompareAndSetResult ToCompareAndSetResult(OperationResult result) =>
        IsApplied(result)
            ? new CompareAndSetResult(true, ToVersion(result), null)
            : new CompareAndSetResult(false, EntryVersion.None, result.ValueKnown ? ToEntry(result) : null);

    private static FirecloudException? GetFailure(in OperationResult result) =>
        result switch
        {
            { Kind: ResultKind.Done, Outcome: Outcome.NotANumber } => new FirecloudRefusedException(
                RefusalReason.WrongType,
                "The stored value has the wrong type, or the sum would overflow. An increment requires a 64-bit integer, a "
                    + "hash operation requires a hash, and a log or a queue requires a stream. Nothing was written."
            ),
            { Kind: ResultKind.Done, Outcome: Outcome.TooLarge } => new FirecloudRefusedException(
                RefusalReason.InvalidRequest,
                "The resulting value would exceed the size limit (firecloud.limits.value). Nothing was written. Split the value, "
                    + "or raise the limit on every node."
            ),
            { Kind: ResultKind.Done } => null,
            _ when result == Attachment.LockLost => new FirecloudRefusedException(RefusalReason.LockLost, result.Message!),
            { Kind: ResultKind.Refused } => new FirecloudRefusedException(ToReason(result.Reason), result.Message ?? "")
            {
                VotesReachable = result.VotesReachable,
                VotesNeeded = result.VotesNeeded,
            },
            _ => new FirecloudOutcomeUnknownException(result.Message ?? ""),
        };

    private static RefusalReason ToReason(RefusalCode code) =>
        code switch
        {
            RefusalCode.NoQuorum => RefusalReason.NoQuorum,
            RefusalCode.Busy => RefusalReason.Busy,
            RefusalCode.TimedOut => RefusalReason.TimedOut,
            RefusalCode.DiskFull => RefusalReason.DiskFull,
            RefusalCode.BadRequest => RefusalReason.InvalidRequest,
            RefusalCode.PermissionDenied => RefusalReason.PermissionDenied,
            _ => RefusalReason.Unavailable,
        };
}
