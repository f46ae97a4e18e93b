namespace Firecloud.Host.Startup;

/// <summary>
/// Checks at startup that enough memory is available. Without this check, a node with too little memory would start and then be
/// killed by the operating system under load.
/// </summary>
internal static class MinimumMemoryCheck
{
    private const long MiB = 1 << 20;

    // Under load, a node runs in a 256 MiB container but runs out of memory in a 192 MiB container. .NET limits the heap to 75%
    // of the container's memory, which is 192 MiB and 144 MiB respectively. This threshold lies between those two heap sizes.
    private const long MinHeapBytes = 160 * MiB;

    /// <summary>Returns an error message if the heap limit is too low, or null if the limit is sufficient.</summary>
    /// <param name="heapBytes">The maximum heap size that the runtime may use, in bytes.</param>
    public static string? Validate(long heapBytes) =>
        heapBytes >= MinHeapBytes
            ? null
            : $"Insufficient memory. A node requires 256 MiB, including a heap of at least {MinHeapBytes / MiB} MiB, but the heap is limited to {heapBytes / MiB} MiB. Increase the memory limit of the container "
                + "or DOTNET_GCHeapHardLimit.";
}
