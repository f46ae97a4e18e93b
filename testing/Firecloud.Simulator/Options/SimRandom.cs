// The only source of randomness in a simulation run, including the jitter of the protocol classes. The generator is SplitMix64
// (Steele, Lea and Flood 2014), so that a seed produces the same run on every machine and runtime.
namespace Firecloud.Simulator.Options;

internal sealed class SimRandom(ulong seed) : Random
{
    private ulong _state = seed;

    /// <summary>Creates the generator of one option, which is independent of the swarm and of all other options.</summary>
    public static SimRandom ForOption(ulong seed, string name)
    {
        // String.GetHashCode cannot provide the salt, because it differs between processes.
        foreach (var character in name)
            seed = new SimRandom(seed).NextUInt64() ^ character;
        return new SimRandom(seed);
    }

    public ulong NextUInt64()
    {
        var z = _state += 0x9E3779B97F4A7C15UL;
        z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9UL;
        z = (z ^ z >> 27) * 0x94D049BB133111EBUL;
        return z ^ z >> 31;
    }

    public override int Next(int maxValue) => (int)((NextUInt64() >> 32) * (ulong)maxValue >> 32);

    public override int Next(int minValue, int maxValue) => minValue + Next(maxValue - minValue);

    public override int Next() => Next(int.MaxValue);

    public override double NextDouble() => (NextUInt64() >> 11) * (1.0 / (1UL << 53));

    public override long NextInt64() => (long)(NextUInt64() >> 1);

    // This override keeps runs deterministic, because the base class would use a generator with a random seed.
    public override void NextBytes(byte[] buffer) => NextBytes(buffer.AsSpan());

    protected override double Sample() => NextDouble();

    /// <summary>Returns true with a probability of 1 in <paramref name="n"/>.</summary>
    public bool OneIn(int n) => Next(n) == 0;

    public bool Chance(double probability) => probability > 0 && NextDouble() < probability;

    public T Pick<T>(params ReadOnlySpan<T> from) => from[Next(from.Length)];
}
