using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Load;

/// <summary>
/// A uniform sample of the keys of an interval's requests (Vitter, "Random Sampling with a Reservoir", 1985, algorithm R). This
/// class is thread-safe.
/// </summary>
internal sealed class KeySample
{
    private const int Size = 512;

    private readonly Sample?[] _samples = new Sample?[Size];
    private long _count;

    public void Add(in ServedRequest request)
    {
        var count = Interlocked.Increment(ref _count);
        var index = count <= Size ? count - 1 : Random.Shared.NextInt64(count);
        if (index < Size)
            _samples[index] = request.FormatKey() is { } key ? new Sample(key, request.Duration) : null;
    }

    /// <summary>Returns one entry for each sample, scaled to the requests that it represents.</summary>
    public IEnumerable<LoadEntry> GetEntries(TimeSpan interval)
    {
        var perSecond = Math.Max(1, (double)Interlocked.Read(ref _count) / Size) / interval.TotalSeconds;
        return _samples
            .OfType<Sample>()
            .Select(each => new LoadEntry(each.Key, perSecond, perSecond * each.Duration.TotalMilliseconds));
    }

    private sealed record Sample(string Key, TimeSpan Duration);
}
