using Firecloud.Client.Calls;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Keys;

/// <summary>Implements the writes that return the previous value.</summary>
internal static class Replacements
{
    private const int MaxAttempts = 4;

    /// <summary>
    /// Executes a put or a delete, and returns the previous value. The write must already have <see cref="Operation.ReturnsOld"/>
    /// and the given expiration set.
    /// </summary>
    public static async Task<ReplaceResult> RunAsync(
        StoreOperations store,
        StoreKey key,
        Operation write,
        Expiry expiry,
        CancellationToken token
    )
    {
        if (expiry == default)
            expiry = Expiry.Never; // A put clears the expiration by default, so the conditional write below must too.
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var result = await store.CallAsync(key, write, state => state, token).ConfigureAwait(false);
            if (result.Outcome != Outcome.NeedsTree)
                return ResultConverter.ToReplaceResult(result);
            // The value is a B-tree. Read its elements first, because its pages may be garbage-collected once it is replaced.
            var reader = await CollectionReader.OpenAsync(store, key, token).ConfigureAwait(false);
            var elements = await reader.ReadAllAsync().ConfigureAwait(false);
            if (!ValueKinds.IsTree(reader.State.ValueKind))
                continue;
            var type = ValueKinds.ToType(reader.State.ValueKind);
            var replace = ClientOperations.CreateConditional(UpdateCondition.VersionEquals, write.Value, expiry) with
            {
                ExpectedVersion = reader.State.Version,
            };
            result = await store.CallAsync(key, replace, state => state, token).ConfigureAwait(false);
            if (result.Outcome == Outcome.Applied)
                return new ReplaceResult(null, true, ResultConverter.ToVersion(result))
                {
                    PreviousType = (EntryType)type,
                    PreviousMembers = elements,
                };
        }
        throw new FirecloudRefusedException(
            RefusalReason.Busy,
            $"The collection {Escaping.Word(key.Bytes)} has changed during each of {MaxAttempts} attempts to read it. Nothing "
                + "was written. Pause its writers, or use the Redis command RENAME first."
        );
    }
}
