namespace Firecloud.Protocol.Model;

/// <summary>
/// Provides helpers for atomic reads, which read several keys atomically in one request. The owner may decline an atomic read
/// by returning no <see cref="OperationResult.Records"/>. See "Atomic reads" in docs/internals/commit-log.md.
/// </summary>
internal static class AtomicRead
{
    public const int MaxKeys = 1024;

    /// <summary>
    /// The maximum total size of the keys in an atomic read, in bytes. The same limit applies separately to the values.
    /// </summary>
    public const int MaxBytes = 512 << 10;

    /// <summary>
    /// Creates an atomic read, which the caller must submit for the first key. Returns null if the keys exceed the limits or are
    /// not all in the same cell.
    /// </summary>
    public static Operation? TryCreate(Key[] keys, ClusterMap? map)
    {
        if (keys.Length is 0 or > MaxKeys || keys.Sum(key => (long)key.Length) > MaxBytes)
            return null;
        var isInOneCell =
            map is not { HasSeveralLiveCells: true } || keys.All(key => map.IsSettledIn(map.Locate(keys[0]).Cell, key));
        return isInOneCell ? new AtomicReadOperation(keys) : null;
    }

    /// <summary>
    /// Returns true if the owner could not serve the atomic read, or if one of its keys caused an error. The caller must then
    /// use ordinary reads, which also identify the failing key.
    /// </summary>
    public static bool IsDeclined(in OperationResult result) =>
        result is { Kind: ResultKind.Done, Records: null } or { Reason: RefusalCode.BadRequest or RefusalCode.PermissionDenied };

    /// <summary>Returns the result for the key at the given index, including its expiration and the owner's time.</summary>
    public static OperationResult GetResult(in OperationResult result, int index) =>
        result.Records?[index] is not { } record
            ? result
            : OperationResult.Applied with
            {
                Value = record.Value,
                ValueKind = record.ValueKind,
                ValueKnown = true,
                Version = record.VisibleVersion,
                ExpiresAt = record.EffectiveExpiresAt,
                LeaseMs = record.LeaseMs,
                OwnerWallMs = result.OwnerWallMs,
                ClockUncertaintyMs = result.ClockUncertaintyMs,
            };
}
