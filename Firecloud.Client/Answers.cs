using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>Converts the gateway's <see cref="OperationResult"/> to the result types of the public API.</summary>
internal static class Answers
{
    // The delegates are cached in static fields so that operations do not allocate them.
    public static readonly Func<OperationResult, OperationResult> AsItIs = r => r;
    public static readonly Func<OperationResult, Answer<Entry?>> ToEntry = r => Of(r, EntryOf);
    public static readonly Func<OperationResult, Answer<EntryVersion>> ToVersion = r => Of(r, done => done.Version);
    public static readonly Func<OperationResult, Answer<Replaced>> ToReplaced = r => Of(r, ReplacedOf);
    public static readonly Func<OperationResult, Answer<Swap>> ToSwap = r => Of(r, SwapOf);
    public static readonly Func<OperationResult, Answer<bool>> ToDone = r => Of(r, _ => true);
    public static readonly Func<OperationResult, Answer<bool>> ToApplied = r => Of(r, done => done.Outcome == Outcome.Applied);
    public static readonly Func<OperationResult, Answer<long>> ToSum = r =>
        r is { Kind: ResultKind.Done, Outcome: Outcome.NotANumber }
            ? new Refused<long>(
                RefusalReason.BadRequest,
                "The stored value is not a 64-bit integer, or the increment would overflow. Nothing was written.",
                0,
                0
            )
            : Of(r, done => done.Number);

    public static Answer<T> Of<T>(in OperationResult result, Func<OperationResult, T> done) =>
        result.Kind switch
        {
            ResultKind.Done => new Done<T>(done(result)),
            ResultKind.Refused => new Refused<T>(result.Reason, result.Message ?? "", result.VotesReachable, result.VotesNeeded),
            _ => new Unknown<T>(result.Message ?? ""),
        };

    public static Entry? EntryOf(OperationResult result) =>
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

    public static Replaced ReplacedOf(OperationResult result) =>
        // Use default instead of a null literal, because the implicit conversion from an array would turn null into an empty
        // value.
        new(
            result.Value is null ? default(ReadOnlyMemory<byte>?) : new ReadOnlyMemory<byte>(result.Value),
            result.ValueKnown,
            result.Version
        );

    public static Swap SwapOf(OperationResult result) =>
        result.Outcome == Outcome.Applied
            ? new Swap(true, result.Version, null)
            : new Swap(false, EntryVersion.None, result.ValueKnown ? EntryOf(result) : null);
}
