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
/// Predicts how large a value can become once the outstanding requests are applied. A key is tracked only while those requests
/// could make its value large.
/// </summary>
internal sealed class PendingValueSizes
{
    private readonly Dictionary<Key, (int Count, long LargestBytes, long GrowthBytes)> _keys = [];
    private long _untrackedGrowthBytes;

    public bool IsEmpty => _keys.Count == 0 && _untrackedGrowthBytes == 0;

    /// <summary>
    /// Returns the length in bytes to which a SetRange or SetBit operation pads a value that is shorter than its offset. Returns
    /// 0 for other operations.
    /// </summary>
    public static long GetPaddedBytes(Operation operation) =>
        operation.Update switch
        {
            { Change: UpdateChange.SetRange } update => Math.Clamp(update.Offset, 0, int.MaxValue),
            { Change: UpdateChange.SetBit } update => Math.Clamp(update.Offset / 8, 0, int.MaxValue),
            _ => 0,
        };

    /// <summary>Returns the maximum size of a key's value after the outstanding requests are applied, in bytes.</summary>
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

    // Returns the number of bytes by which an operation such as an append can grow a value, whatever its current size.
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
