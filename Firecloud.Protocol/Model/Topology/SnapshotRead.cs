namespace Firecloud.Protocol.Model;

/// <summary>
/// A get that reads several keys at one instant. The owner may decline it by returning no <see cref="OperationResult.Records"/>,
/// as every node of version 1.0 does. See "Snapshot reads" in docs/internals/commit-log.md.
/// </summary>
internal static class SnapshotRead
{
    public const int MaxKeys = 1024;

    /// <summary>The maximum total size of the keys, and that of the values, in bytes.</summary>
    public const int MaxBytes = 512 << 10;

    /// <summary>Returns the operation for the first key, or null if the keys exceed the limits or have no common owner.</summary>
    public static Operation? TryCreate(Key[] keys, ClusterMap? map)
    {
        if (keys.Length is 0 or > MaxKeys || keys.Sum(key => (long)key.Length) > MaxBytes)
            return null;
        var isInOneCell =
            map is not { HasSeveralLiveCells: true } || keys.All(key => map.IsSettledIn(map.Locate(keys[0]).Cell, key));
        return isInOneCell ? new Operation { Kind = OperationKind.Get, SnapshotKeys = keys } : null;
    }

    /// <summary>Returns true if the keys must be read in another way, which also attributes an error to its key.</summary>
    public static bool IsDeclined(in OperationResult result) =>
        result is { Kind: ResultKind.Done, Records: null } or { Reason: RefusalCode.BadRequest or RefusalCode.PermissionDenied };

    /// <summary>Returns the result for the key at the given index, including its expiration and the owner's time.</summary>
    public static OperationResult GetResult(in OperationResult snapshot, int index) =>
        snapshot.Records?[index] is not { } record
            ? snapshot
            : OperationResult.Applied with
            {
                Value = record.Value,
                ValueKind = record.ValueKind,
                ValueKnown = true,
                Version = record.VisibleVersion,
                ExpiresAt = record.EffectiveExpiresAt,
                LeaseMs = record.LeaseMs,
                OwnerWallMs = snapshot.OwnerWallMs,
                ClockUncertaintyMs = snapshot.ClockUncertaintyMs,
            };
}
