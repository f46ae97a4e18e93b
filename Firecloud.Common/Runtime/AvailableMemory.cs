namespace Firecloud.Common.Runtime;

/// <summary>
/// Provides the amount of memory available to the managed heap, which derives from the physical memory or the container limit.
/// </summary>
internal static class AvailableMemory
{
    private const long MiB = 1 << 20;
    private const long BytesPerCacheScale = 8L << 30;

    // The garbage collector has to mark every cached object, so caches on the managed heap must not grow without a limit.
    private const int MaxCacheScale = 8;

    public static long Bytes { get; } = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;

    /// <summary>Gets the factor by which the caches on the managed heap exceed their sizes on a small machine.</summary>
    public static int CacheScale { get; } = GetCacheScale(Bytes);

    /// <summary>Returns the <see cref="CacheScale"/> for an amount of memory.</summary>
    /// <remarks>The result is rounded, because a machine reports slightly less than its nominal memory.</remarks>
    public static int GetCacheScale(long availableBytes) =>
        (int)Math.Clamp(Math.Round((double)availableBytes / BytesPerCacheScale), 1, MaxCacheScale);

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
