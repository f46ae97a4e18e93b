using Firecloud.Common.Runtime;

namespace Firecloud.Host.Startup;

/// <summary>
/// Checks at startup that enough memory is available. Without this check, a node with too little memory would start and then be
/// killed by the operating system under load.
/// </summary>
internal static class MinimumMemoryCheck
{
    private const long MiB = 1 << 20;

    /// <summary>Returns an error message if the heap limit is too low, or null if the limit is sufficient.</summary>
    /// <param name="heapBytes">The maximum heap size that the runtime may use, in bytes.</param>
    public static string? Validate(long heapBytes) =>
        heapBytes >= MemoryPlan.MinHeapBytes
            ? null
            : $"Insufficient memory. A node requires 256 MiB, including a heap of at least {MemoryPlan.MinHeapBytes / MiB} MiB, but the heap is limited to {heapBytes / MiB} MiB. Increase the memory limit of the container "
                + "or DOTNET_GCHeapHardLimit.";
}
