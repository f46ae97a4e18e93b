using System.Buffers.Binary;
using System.Numerics;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>
/// Estimates the number of distinct elements (Flajolet et al., "HyperLogLog", 2007). The hash function, the number of registers
/// and the estimator are those that Redis uses, so that both servers can extend each other's values and return the same counts.
/// </summary>
internal sealed class HyperLogLog
{
    public const int RegisterCount = 1 << IndexBits;
    public const int RegisterBits = 6;

    private const int IndexBits = 14;
    private const int RankBits = 64 - IndexBits;

    /// <summary>Gets the highest rank in each register. A rank is the position of the first set bit of a hash.</summary>
    public byte[] Registers { get; } = new byte[RegisterCount];

    /// <summary>Returns the hash of an element, which is Austin Appleby's MurmurHash64A with the seed that Redis uses.</summary>
    public static ulong Hash(ReadOnlySpan<byte> element)
    {
        const ulong Seed = 0xADC83B19;
        const ulong Multiplier = 0xC6A4A7935BD1E995;
        unchecked
        {
            var hash = Seed ^ ((ulong)element.Length * Multiplier);
            for (; element.Length >= sizeof(ulong); element = element[sizeof(ulong)..])
            {
                var block = Fold(BinaryPrimitives.ReadUInt64LittleEndian(element) * Multiplier) * Multiplier;
                hash = (hash ^ block) * Multiplier;
            }
            for (var i = 0; i < element.Length; i++)
                hash ^= (ulong)element[i] << (8 * i);
            if (!element.IsEmpty)
                hash *= Multiplier;
            return Fold(Fold(hash) * Multiplier);
        }

        static ulong Fold(ulong bits) => bits ^ (bits >> 47);
    }

    /// <summary>Adds an element, given as its <see cref="Hash"/>. Returns true if a register has changed.</summary>
    public bool Add(ulong hash)
    {
        var rank = Math.Min(BitOperations.TrailingZeroCount(hash >> IndexBits), RankBits) + 1;
        return Raise((int)(hash % RegisterCount), rank);
    }

    /// <summary>Raises a register to a rank. Returns false if the register has already reached it.</summary>
    public bool Raise(int index, int rank)
    {
        if (Registers[index] >= rank)
            return false;
        Registers[index] = (byte)rank;
        return true;
    }

    /// <summary>
    /// Estimates the count. See algorithm 6 in Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017.
    /// </summary>
    public long Estimate()
    {
        const double Count = RegisterCount;
        Span<int> histogram = stackalloc int[1 << RegisterBits];
        histogram.Clear();
        foreach (var rank in Registers)
            histogram[rank]++;
        var denominator = Count * Tau(1 - (histogram[RankBits + 1] / Count));
        for (var rank = RankBits; rank >= 1; rank--)
            denominator = (denominator + histogram[rank]) / 2;
        denominator += Count * Sigma(histogram[0] / Count);
        var alpha = 1 / (2 * Math.Log(2));
        // A crafted value can make the denominator zero.
        return long.CreateSaturating(Math.Round(alpha * Count * Count / denominator, MidpointRounding.AwayFromZero));
    }

    // The correction for the fraction of registers that are still zero. The series is summed until it stops changing.
    private static double Sigma(double fraction)
    {
        if (fraction == 1)
            return double.PositiveInfinity;
        var sum = fraction;
        var previous = double.NaN;
        for (var weight = 1.0; sum != previous; weight *= 2)
        {
            previous = sum;
            fraction *= fraction;
            sum += fraction * weight;
        }
        return sum;
    }

    // The correction for the fraction of registers that have not reached the highest rank.
    private static double Tau(double fraction)
    {
        if (fraction is 0 or 1)
            return 0;
        var sum = 1 - fraction;
        var previous = double.NaN;
        for (var weight = 0.5; sum != previous; weight /= 2)
        {
            previous = sum;
            fraction = Math.Sqrt(fraction);
            sum -= (1 - fraction) * (1 - fraction) * weight;
        }
        return sum / 3;
    }
}
