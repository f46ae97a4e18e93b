using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// The contribution of one request to <see cref="PendingValueSizes"/>. It is saved for the later removal, because a request drops
/// its operation when it is forwarded.
/// </summary>
/// <param name="GrowthBytes">The number of bytes that the request can add to the value.</param>
/// <param name="IsKeyTracked">True if the request is counted for its key.</param>
internal readonly record struct PendingSize(int GrowthBytes, bool IsKeyTracked);

/// <summary>
/// Predicts the size that the outstanding requests can give a value, which the store does not know yet. Keys are tracked only
/// while the outstanding requests can create a large value.
/// </summary>
internal sealed class PendingValueSizes
{
    private readonly Dictionary<Key, (int Count, long LargestBytes, long GrowthBytes)> _keys = [];
    private long _untrackedGrowthBytes;

    public bool IsEmpty => _keys.Count == 0 && _untrackedGrowthBytes == 0;

    /// <summary>Returns the length to which the offset of an operation extends a shorter value, in bytes.</summary>
    public static long GetPaddedBytes(Operation operation) =>
        operation.Update switch
        {
            { Change: UpdateChange.SetRange } update => Math.Clamp(update.Offset, 0, int.MaxValue),
            { Change: UpdateChange.SetBit } update => Math.Clamp(update.Offset / 8, 0, int.MaxValue),
            _ => 0,
        };

    /// <summary>Returns the largest size that the outstanding requests can give a value, in bytes.</summary>
    public long Predict(Key key, long storedBytes) =>
        _keys.Count > 0 && _keys.TryGetValue(key, out var entry)
            ? Math.Max(storedBytes, entry.LargestBytes) + entry.GrowthBytes
            : storedBytes;

    /// <summary>Records an outstanding request.</summary>
    /// <returns>The value to pass to <see cref="Remove"/>.</returns>
    public PendingSize Add(Key key, Operation operation)
    {
        var growthBytes = GetGrowthBytes(operation);
        var writtenBytes = GetPaddedBytes(operation) + (operation.Value?.Length ?? 0);
        if (writtenBytes + (growthBytes > 0 ? _untrackedGrowthBytes : 0) < LargeValueSizes.MinBytes)
        {
            _untrackedGrowthBytes += growthBytes;
            return new PendingSize(growthBytes, IsKeyTracked: false);
        }
        ref var entry = ref CollectionsMarshal.GetValueRefOrAddDefault(_keys, key, out _);
        entry = (entry.Count + 1, Math.Max(entry.LargestBytes, writtenBytes - growthBytes), entry.GrowthBytes + growthBytes);
        return new PendingSize(growthBytes, IsKeyTracked: true);
    }

    /// <summary>Forgets a request that has ended.</summary>
    public void Remove(Key key, PendingSize size)
    {
        if (!size.IsKeyTracked)
        {
            _untrackedGrowthBytes -= size.GrowthBytes;
            return;
        }
        ref var entry = ref CollectionsMarshal.GetValueRefOrNullRef(_keys, key);
        entry.GrowthBytes -= size.GrowthBytes;
        if (--entry.Count == 0)
            _keys.Remove(key);
    }

    // Returns the number of bytes that an operation can add to a value of any size.
    private static int GetGrowthBytes(Operation operation) =>
        operation.Update?.Change
            is UpdateChange.Append
                or UpdateChange.HashSet
                or UpdateChange.HashSetAbsent
                or UpdateChange.HashAdd
                or UpdateChange.HashAddDecimal
                or UpdateChange.EditCollection
            ? operation.Value?.Length ?? 0
            : 0;
}
