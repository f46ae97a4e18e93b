namespace Firecloud.Transport;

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
    /// <param name="most">The upper limit in bytes.</param>
    /// <param name="part">The divisor of the available memory. For example, 4 selects a quarter.</param>
    /// <param name="available">The available memory in bytes.</param>
    public static long Share(long most, int part, long available) => Math.Clamp(available / part, MiB, most);

    /// <inheritdoc cref="Share(long, int, long)"/>
    public static long Share(long most, int part) => Share(most, part, Bytes);
}
