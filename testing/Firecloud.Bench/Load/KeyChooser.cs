namespace Firecloud.Bench.Load;

/// <summary>
/// Chooses keys from a uniform or Zipfian distribution. The r-th most popular key has a probability proportional to 1 / r^skew.
/// </summary>
/// <remarks>
/// This is the generator that YCSB uses, from Gray et al., "Quickly Generating Billion-Record Synthetic Databases" (SIGMOD 1994).
/// Hot keys are scattered over the key space so that they are not adjacent. This class is not thread-safe.
/// </remarks>
internal sealed class KeyChooser
{
    private readonly int _keys;
    private readonly double _skew;
    private readonly Random _random;
    private readonly double _zeta;
    private readonly double _alpha;
    private readonly double _eta;

    /// <param name="keys">The number of keys, at least 1.</param>
    /// <param name="skew">The Zipf exponent, at least 0 and less than 1. A value of 0 gives a uniform distribution.</param>
    /// <param name="seed">The random seed.</param>
    /// <param name="zeta">
    /// The result of <see cref="Zeta"/> for the same key count and skew. A load computes this value once for all clients.
    /// </param>
    public KeyChooser(int keys, double skew, int seed, double zeta)
    {
        (_keys, _skew, _random, _zeta) = (keys, skew, new Random(seed), zeta);
        if (skew == 0)
            return;
        _alpha = 1 / (1 - skew);
        _eta = (1 - Math.Pow(2.0 / keys, 1 - skew)) / (1 - Zeta(Math.Min(2, keys), skew) / zeta);
    }

    /// <summary>Returns the sum of 1 / r^skew for r from 1 to the number of keys, or 0 if the skew is 0.</summary>
    public static double Zeta(int keys, double skew)
    {
        var sum = 0.0;
        for (var rank = 1; skew > 0 && rank <= keys; rank++)
            sum += Math.Pow(rank, -skew);
        return sum;
    }

    /// <summary>Returns the next key index, from 0 to the number of keys minus 1.</summary>
    public int Next() => _skew == 0 ? _random.Next(_keys) : Scatter(NextRank());

    /// <summary>Returns the next popularity rank, where 0 is the most frequent key.</summary>
    public int NextRank()
    {
        var u = _random.NextDouble();
        var share = u * _zeta;
        if (share < 1)
            return 0;
        if (share < 1 + Math.Pow(0.5, _skew))
            return Math.Min(1, _keys - 1);
        return Math.Min(_keys - 1, (int)(_keys * Math.Pow(_eta * u - _eta + 1, _alpha)));
    }

    /// <summary>Returns true with the given probability.</summary>
    public bool NextBool(double probability) => probability >= 1 || (probability > 0 && _random.NextDouble() < probability);

    // Spreads popular keys over the key space. Each popularity rank maps to a distinct key if the multiplier and the key count
    // are coprime.
    private int Scatter(int rank) => (int)(rank * 2_654_435_761L % _keys);
}
