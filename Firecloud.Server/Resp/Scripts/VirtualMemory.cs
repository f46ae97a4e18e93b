using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Takes memory directly from the operating system and returns it, which malloc and free do not guarantee.</summary>
#pragma warning disable IDE1006, SYSLIB1054 // All signatures are blittable.
internal static unsafe class VirtualMemory
{
    private const int ProtectionReadWrite = 0x3;
    private const int MapPrivate = 0x2;
    private const int MapFailed = -1;

    private const uint MemoryCommit = 0x1000;
    private const uint MemoryReserve = 0x2000;
    private const uint MemoryRelease = 0x8000;
    private const uint PageReadWrite = 0x4;

    private static int MapAnonymous => OperatingSystem.IsLinux() ? 0x20 : 0x1000;

    /// <summary>Returns the address of new pages.</summary>
    /// <param name="bytes">A multiple of the page size.</param>
    /// <param name="alignmentBytes">A power of two that is at least the page size.</param>
    /// <exception cref="InsufficientMemoryException">The system has refused the memory.</exception>
    public static nint Map(nint bytes, nint alignmentBytes)
    {
        var paddedBytes = bytes + alignmentBytes;
        var start = OperatingSystem.IsWindows()
            ? VirtualAlloc(0, paddedBytes, MemoryReserve, PageReadWrite)
            : Libc.mmap(0, paddedBytes, ProtectionReadWrite, MapPrivate | MapAnonymous, descriptor: -1, offset: 0);
        var aligned = (start + alignmentBytes) & -alignmentBytes;
        var hasFailed = OperatingSystem.IsWindows()
            ? start == 0 || VirtualAlloc(aligned, bytes, MemoryCommit, PageReadWrite) == 0
            : start == MapFailed;
        if (hasFailed)
            throw new InsufficientMemoryException($"The system has refused {bytes} bytes of memory for a script.");
        if (OperatingSystem.IsWindows())
            return aligned;
        Unmap(start, aligned - start);
        if (aligned < start + alignmentBytes)
            Unmap(aligned + bytes, start + alignmentBytes - aligned);
        return aligned;
    }

    /// <summary>Returns the pages that one call of <see cref="Map"/> has taken.</summary>
    public static void Unmap(nint address, nint bytes)
    {
        if (!OperatingSystem.IsWindows())
        {
            _ = Libc.munmap(address, bytes);
            return;
        }
        // Windows releases only a whole reservation. Its start is the second field of MEMORY_BASIC_INFORMATION.
        const int InformationWords = 8;
        var information = stackalloc nint[InformationWords];
        _ = VirtualQuery(address, information, InformationWords * sizeof(nint));
        _ = VirtualFree(information[1], 0, MemoryRelease);
    }

    [DllImport("kernel32")]
    private static extern nint VirtualAlloc(nint address, nint bytes, uint type, uint protection);

    [DllImport("kernel32")]
    private static extern nint VirtualQuery(nint address, nint* information, nint informationBytes);

    [DllImport("kernel32")]
    private static extern int VirtualFree(nint address, nint bytes, uint type);
}
