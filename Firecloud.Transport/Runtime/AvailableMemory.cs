namespace Firecloud.Transport.Runtime;

/// <summary>
/// Provides the amount of memory available to the managed heap, which derives from the physical memory or the container limit.
/// </summary>
internal static class AvailableMemory
{
    private const long MiB = 1 << 20;

    public static long Bytes { get; } = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;

    /// <summary>
    /// Returns a default size in bytes: a fraction of the available memory, clamped between 1 MiB and an upper limit.
    /// </summary>
    /// <param name="maxBytes">The upper limit in bytes.</param>
    /// <param name="divisor">The number by which the available memory is divided. For example, 4 selects a quarter.</param>
    /// <param name="availableBytes">The available memory in bytes.</param>
    public static long GetFraction(long maxBytes, int divisor, long availableBytes) =>
        Math.Clamp(availableBytes / divisor, MiB, maxBytes);

    /// <inheritdoc cref="GetFraction(long, int, long)"/>
    public static long GetFraction(long maxBytes, int divisor) => GetFraction(maxBytes, divisor, Bytes);
}
