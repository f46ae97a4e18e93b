// Redis stores a HyperLogLog in a string. The header has 16 bytes: "HYLL", the encoding (0 dense, 1 sparse), three unused bytes,
// and a cached count as a little-endian 64-bit integer whose highest bit marks it as stale.
//
// The dense encoding packs all registers into 6 bits each, starting at the least significant bit of the first byte. The sparse
// encoding is a sequence of runs that covers each register exactly once. Lengths and ranks are stored minus one:
//
//   00llllll           up to 64 registers that are zero
//   01llllll llllllll  up to 16,384 registers that are zero
//   1rrrrrll           up to 4 registers with the same rank of at most 32
using System.Buffers.Binary;
using static Firecloud.Server.Resp.Commands.Strings.HyperLogLog;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Reads and writes a <see cref="HyperLogLog"/> in the string format of Redis.</summary>
internal static class HyperLogLogFormat
{
    private const int EncodingOffset = 4;
    private const int CountOffset = 8;
    private const int HeaderBytes = 16;
    private const byte Dense = 0;
    private const byte Sparse = 1;

    // Four registers of the dense encoding fill three bytes.
    private const int GroupRegisters = 4;
    private const int GroupBytes = 3;
    private const int DenseBytes = HeaderBytes + (RegisterCount / GroupRegisters * GroupBytes);

    // The default of the Redis setting hll-sparse-max-bytes.
    private const int MaxSparseBytes = 3000;
    private const int LongZeroRunFlag = 0x40;
    private const int RankRunFlag = 0x80;
    private const int MaxShortZeroRun = 64;
    private const int MaxRankRun = 4;
    private const int MaxSparseRank = 32;

    /// <summary>Returns true if a string has a valid header, and the right length if it is dense.</summary>
    public static bool IsHyperLogLog(ReadOnlySpan<byte> value) =>
        value.Length >= HeaderBytes
        && value.StartsWith("HYLL"u8)
        && (value[EncodingOffset] == Sparse || (IsDense(value) && value.Length == DenseBytes));

    public static bool IsDense(ReadOnlySpan<byte> value) => value[EncodingOffset] == Dense;

    /// <summary>Returns the count that Redis has cached in the header, or null if it is stale.</summary>
    public static long? GetCachedCount(ReadOnlySpan<byte> value) =>
        BinaryPrimitives.ReadInt64LittleEndian(value[CountOffset..]) is >= 0 and var count ? count : null;

    /// <summary>Merges a value that passes <see cref="IsHyperLogLog"/> into a sketch. Returns false if it is corrupt.</summary>
    public static bool TryMerge(ReadOnlySpan<byte> value, HyperLogLog sketch)
    {
        if (!IsDense(value))
            return TryMergeSparse(value[HeaderBytes..], sketch);
        var index = 0;
        for (var offset = HeaderBytes; offset < DenseBytes; offset += GroupBytes)
        {
            var group = value[offset] | (value[offset + 1] << 8) | (value[offset + 2] << 16);
            for (var i = 0; i < GroupRegisters; i++)
                sketch.Raise(index++, (group >> (i * RegisterBits)) & ((1 << RegisterBits) - 1));
        }
        return true;
    }

    /// <summary>Encodes a sketch with a stale count. It is dense if requested, or if the sparse form does not fit.</summary>
    public static byte[] Encode(HyperLogLog sketch, bool isDense) =>
        (isDense ? null : TryEncodeSparse(sketch.Registers)) ?? EncodeDense(sketch.Registers);

    private static bool TryMergeSparse(ReadOnlySpan<byte> runs, HyperLogLog sketch)
    {
        var index = 0;
        for (var offset = 0; offset < runs.Length; offset++)
        {
            var code = runs[offset];
            var rank = 0;
            int length;
            if (code >= RankRunFlag)
            {
                rank = ((code - RankRunFlag) / MaxRankRun) + 1;
                length = (code % MaxRankRun) + 1;
            }
            else if (code >= LongZeroRunFlag)
            {
                offset++;
                if (offset == runs.Length)
                    return false;
                length = ((code - LongZeroRunFlag) << 8) + runs[offset] + 1;
            }
            else
            {
                length = code + 1;
            }
            if (length > RegisterCount - index)
                return false;
            for (var i = 0; rank > 0 && i < length; i++)
                sketch.Raise(index + i, rank);
            index += length;
        }
        return index == RegisterCount;
    }

    private static byte[]? TryEncodeSparse(ReadOnlySpan<byte> registers)
    {
        // The run that exceeds the limit takes at most two bytes.
        Span<byte> value = stackalloc byte[MaxSparseBytes + 2];
        WriteHeader(value, Sparse);
        var offset = HeaderBytes;
        while (!registers.IsEmpty)
        {
            var rank = registers[0];
            var candidates = rank == 0 ? registers : registers[..Math.Min(MaxRankRun, registers.Length)];
            var length = candidates.IndexOfAnyExcept(rank) is >= 0 and var end ? end : candidates.Length;
            if (rank > MaxSparseRank)
                return null;
            if (rank > 0)
            {
                value[offset++] = (byte)(RankRunFlag + ((rank - 1) * MaxRankRun) + length - 1);
            }
            else if (length > MaxShortZeroRun)
            {
                value[offset++] = (byte)(LongZeroRunFlag + ((length - 1) >> 8));
                value[offset++] = (byte)((length - 1) & 0xFF);
            }
            else
            {
                value[offset++] = (byte)(length - 1);
            }
            if (offset > MaxSparseBytes)
                return null;
            registers = registers[length..];
        }
        return value[..offset].ToArray();
    }

    private static byte[] EncodeDense(ReadOnlySpan<byte> registers)
    {
        var value = new byte[DenseBytes];
        WriteHeader(value, Dense);
        var index = 0;
        for (var offset = HeaderBytes; offset < DenseBytes; offset += GroupBytes)
        {
            var group = 0;
            for (var i = 0; i < GroupRegisters; i++)
                group |= registers[index++] << (i * RegisterBits);
            for (var i = 0; i < GroupBytes; i++)
                value[offset + i] = (byte)((group >> (8 * i)) & 0xFF);
        }
        return value;
    }

    private static void WriteHeader(Span<byte> value, byte encoding)
    {
        value[..HeaderBytes].Clear();
        "HYLL"u8.CopyTo(value);
        value[EncodingOffset] = encoding;
        BinaryPrimitives.WriteInt64LittleEndian(value[CountOffset..], long.MinValue);
    }
}
