using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Presents native memory to APIs that need a <see cref="Memory{T}"/>, without copying or owning it.</summary>
internal sealed unsafe class NativeMemoryView : MemoryManager<byte>
{
    private byte* _start;
    private int _length;

    /// <summary>Returns a view of native memory, which is valid until the next call.</summary>
    public Memory<byte> Wrap(ReadOnlySpan<byte> nativeBytes)
    {
        _start = (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetReference(nativeBytes));
        _length = nativeBytes.Length;
        return CreateMemory(_length);
    }

    public override Span<byte> GetSpan() => new(_start, _length);

    public override MemoryHandle Pin(int elementIndex = 0) => new(_start + elementIndex);

    public override void Unpin() { }

    protected override void Dispose(bool disposing) { }
}
