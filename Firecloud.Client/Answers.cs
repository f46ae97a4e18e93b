using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>A gateway's result, as callers see it.</summary>
internal static class Answers
{
    // One delegate each for the life of the process: operations are many.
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
                "The value is not a whole number of 64 bits to which that can be added. Nothing was written.",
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
                // The last that there is lies beyond what a date can say.
                ExpiresAt = result.ExpiresAt is 0 or > 253_402_300_799_999
                    ? null
                    : DateTimeOffset.FromUnixTimeMilliseconds(result.ExpiresAt),
            };

    public static Replaced ReplacedOf(OperationResult result) =>
        // Not "null : …": that null would become an empty value, by way of the conversion from an array.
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
