using System.Buffers;
using System.Buffers.Text;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;

namespace Firecloud.Bench.Load;

/// <summary>Describes the operations that the benchmark clients send.</summary>
internal sealed record Workload
{
    public const int DefaultKeys = 10_000;
    public const int DefaultBytes = 100;

    /// <summary>Gets the fraction of operations that are gets, from 0 to 1. The remaining operations are puts.</summary>
    public double ReadFraction { get; init; }

    /// <summary>Gets a value indicating whether puts create new keys in random order instead of overwriting keys.</summary>
    public bool InsertsNewKeys { get; init; }

    /// <summary>Gets the number of distinct keys.</summary>
    public int Keys { get; init; } = DefaultKeys;

    /// <summary>Gets the value size, in bytes.</summary>
    public int Bytes { get; init; } = DefaultBytes;

    /// <summary>Gets the number of concurrent clients.</summary>
    public int Clients { get; init; } = 1;

    /// <summary>
    /// Gets the pipeline depth. A client sends this many calls together and waits for all responses before it sends more.
    /// </summary>
    public int Depth { get; init; } = 1;

    /// <summary>
    /// Gets the open-loop rate in calls per second. A value of 0 selects a closed loop, in which each client waits for its
    /// previous call.
    /// </summary>
    public double Rate { get; init; }

    /// <summary>Gets the label of the operation mix: put, insert, get, or the shares of gets and puts, such as 50/50.</summary>
    public string Mix =>
        ReadFraction switch
        {
            0 when InsertsNewKeys => "insert",
            0 => "put",
            1 => "get",
            _ => FormattableString.Invariant($"{100 * ReadFraction:f0}/{100 * (1 - ReadFraction):f0}"),
        };

    /// <summary>Gets the description of the workload, which omits most parameters that have their default value.</summary>
    public string Title =>
        $"{Mix}, {Clients} client{(Clients > 1 ? "s" : "")}"
        + (Depth > 1 ? $", pipeline depth {Depth}" : "")
        + (Keys != DefaultKeys ? $", {Spread.Format(Keys)} keys" : "")
        + (Bytes != DefaultBytes ? $", {Spread.Format(Bytes)} B" : "")
        + (Rate > 0 ? $", fixed rate {Spread.Format(Rate)}/s" : "");

    /// <summary>Returns the kind of the next operation.</summary>
    public Kind NextKind(Random random) => random.NextDouble() < ReadFraction ? Kind.Get : Kind.Put;

    /// <summary>Returns the index of the key for the next operation.</summary>
    /// <remarks>
    /// Inserts choose randomly among two billion keys, so even after ten million inserts only one in 200 hits an existing key.
    /// The choice is not seeded, because runs with the same seed would write the same keys.
    /// </remarks>
    public int NextKey(Random random) => InsertsNewKeys ? Random.Shared.Next(Keys, int.MaxValue) : random.Next(Keys);
}

/// <summary>
/// Generates the keys and values of a workload. Each key has a fixed value. Datasets with different value sizes use different
/// keys.
/// </summary>
internal sealed class Dataset
{
    public const int KeyLength = 16;

    private const int MaxVariants = 251;
    private const int MaxBytes = 16 << 20;

    private readonly byte[] _keyPrefix;
    private readonly byte[][] _values;

    /// <param name="bytes">The value size.</param>
    /// <param name="keyPrefix">The first six characters of every key, or null to derive them from the value size.</param>
    public Dataset(int bytes, string? keyPrefix = null)
    {
        // The default keys are the ones that redis-benchmark uses, so one preload serves both load generators.
        keyPrefix ??= bytes == Workload.DefaultBytes ? "key:00" : bytes.ToString("x6", CultureInfo.InvariantCulture);
        _keyPrefix = Encoding.ASCII.GetBytes(keyPrefix);
        var random = new Random(1);
        _values = [.. Enumerable.Range(0, Math.Clamp(MaxBytes / bytes, 1, MaxVariants)).Select(_ => new byte[bytes])];
        foreach (var value in _values)
            random.NextBytes(value);
        Bytes = bytes;
    }

    /// <summary>Gets the value size, in bytes.</summary>
    public int Bytes { get; }

    /// <summary>Gets the function that maps a key index to the number in the key, or null to use the index itself.</summary>
    public Func<int, int>? Numbering { get; init; }

    /// <summary>
    /// Gets a value indicating whether each key has its own value, so that no file or message can be compressed. Otherwise, the
    /// keys share at most 251 values, which need no allocation.
    /// </summary>
    public bool HasDistinctValues { get; init; }

    /// <summary>Returns the fixed value of a key, which consists of random bytes.</summary>
    public byte[] Value(int key)
    {
        var shared = _values[key % _values.Length];
        if (!HasDistinctValues)
            return shared;
        byte[] value = [.. shared];
        foreach (ref var word in MemoryMarshal.Cast<byte, int>(value.AsSpan()))
            word = HashCode.Combine(word, key);
        return value;
    }

    /// <summary>Returns the 16-byte key for a key index.</summary>
    public byte[] Key(int key)
    {
        var bytes = new byte[KeyLength];
        WriteKey(key, bytes);
        return bytes;
    }

    /// <inheritdoc cref="Key"/>
    public string KeyText(int key) => Encoding.ASCII.GetString(Key(key));

    /// <summary>Writes a key, which consists of the prefix and the key number as ten decimal digits.</summary>
    public void WriteKey(int key, Span<byte> destination)
    {
        var number = Numbering?.Invoke(key) ?? key;
        _keyPrefix.CopyTo(destination);
        Utf8Formatter.TryFormat(number, destination[_keyPrefix.Length..], out _, new StandardFormat('D', 10));
    }
}
