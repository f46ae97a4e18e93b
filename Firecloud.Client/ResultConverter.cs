using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Converts the gateway's <see cref="OperationResult"/> to the result types of the public API.</summary>
internal static class ResultConverter
{
    // The delegates are cached in static fields so that operations do not allocate them.
    public static readonly Func<OperationResult, OperationResult> Identity = r => r;
    public static readonly Func<OperationResult, FirecloudResult<Entry?>> ToEntry = r => ToResult(r, CreateEntry);
    public static readonly Func<OperationResult, FirecloudResult<RecordVersion>> ToVersion = r =>
        ToResult(r, done => done.Version);
    public static readonly Func<OperationResult, FirecloudResult<ReplaceResult>> ToReplaceResult = r =>
        ToResult(r, CreateReplaceResult);
    public static readonly Func<OperationResult, FirecloudResult<CompareAndSetResult>> ToCompareAndSetResult = r =>
        ToResult(r, CreateCompareAndSetResult);
    public static readonly Func<OperationResult, FirecloudResult<bool>> ToDone = r => ToResult(r, _ => true);
    public static readonly Func<OperationResult, FirecloudResult<bool>> ToApplied = r =>
        ToResult(r, done => done.Outcome == Outcome.Applied);
    public static readonly Func<OperationResult, FirecloudResult<long>> ToSum = r =>
        r is { Kind: ResultKind.Done, Outcome: Outcome.NotANumber }
            ? new Refused<long>(
                RefusalCode.BadRequest,
                "The stored value is not a 64-bit integer, or the increment would overflow. Nothing was written.",
                0,
                0
            )
            : ToResult(r, done => done.Number);

    public static FirecloudResult<T> ToResult<T>(in OperationResult result, Func<OperationResult, T> getValue) =>
        result.Kind switch
        {
            ResultKind.Done => new Done<T>(getValue(result)),
            ResultKind.Refused => new Refused<T>(result.Reason, result.Message ?? "", result.VotesReachable, result.VotesNeeded),
            _ => new Unknown<T>(result.Message ?? ""),
        };

    public static Entry? CreateEntry(OperationResult result) =>
        result.Value is null
            ? null
            : new Entry(result.Value, result.Version)
            {
                // Times after the end of the year 9999 cannot be represented as a DateTimeOffset and are reported as no
                // expiration.
                ExpiresAt = result.ExpiresAt is 0 or > 253_402_300_799_999
                    ? null
                    : DateTimeOffset.FromUnixTimeMilliseconds(result.ExpiresAt),
            };

    public static ReplaceResult CreateReplaceResult(OperationResult result) =>
        // Use default instead of a null literal, because the implicit conversion from an array would turn null into an empty
        // value.
        new(
            result.Value is null ? default(ReadOnlyMemory<byte>?) : new ReadOnlyMemory<byte>(result.Value),
            result.ValueKnown,
            result.Version
        );

    public static CompareAndSetResult CreateCompareAndSetResult(OperationResult result) =>
        result.Outcome == Outcome.Applied
            ? new CompareAndSetResult(true, result.Version, null)
            : new CompareAndSetResult(false, RecordVersion.None, result.ValueKnown ? CreateEntry(result) : null);
}
