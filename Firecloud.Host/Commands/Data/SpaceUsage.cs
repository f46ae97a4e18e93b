using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Data;

/// <summary>The size of the names and values of one key, or of the keys with one prefix.</summary>
/// <param name="Name">The key or the prefix, with special characters escaped. A prefix ends with an asterisk.</param>
/// <param name="Database">The database.</param>
/// <param name="Bytes">The size before compression.</param>
/// <param name="Keys">The number of keys.</param>
internal readonly record struct UsageEntry(string Name, int Database, long Bytes, long Keys);

/// <summary>Finds the largest keys and prefixes in constant memory. A prefix ends at a colon or a slash.</summary>
/// <param name="commonLength">The length of the prefix that all names share.</param>
internal sealed class SpaceUsage(int commonLength)
{
    public const int MaxEntries = 20;

    private readonly PriorityQueue<UsageEntry, long> _keys = new();
    private readonly PriorityQueue<UsageEntry, long> _prefixes = new();
    private UsageEntry _current = new("", 0, 0, 0);

    // The per-database totals of the keys that have no separator after the common prefix. Such keys are not adjacent.
    private readonly UsageEntry[] _ungrouped = new UsageEntry[DatabaseKeys.Count];

    public long TotalKeys { get; private set; }

    public long TotalBytes { get; private set; }

    public IEnumerable<UsageEntry> Keys => GetLargest(_keys, []);

    public IEnumerable<UsageEntry> Prefixes => GetLargest(_prefixes, [_current, .. _ungrouped]);

    /// <summary>Adds a stored key. The keys of a database must be added in ascending order.</summary>
    public void Add(ReadOnlySpan<byte> key, long valueBytes)
    {
        var name = DatabaseKeys.TrimPrefix(key);
        var database = DatabaseKeys.GetNumber(key);
        var bytes = name.Length + valueBytes;
        TotalKeys++;
        TotalBytes += bytes;
        Offer(_keys, new UsageEntry(Escaping.Word(name), database, bytes, 1));
        var length = name[commonLength..].IndexOfAny(":/"u8) + 1;
        if (length == 0)
        {
            _ungrouped[database] = new(
                "(other keys)",
                database,
                _ungrouped[database].Bytes + bytes,
                _ungrouped[database].Keys + 1
            );
            return;
        }
        var prefix = $"{Escaping.Word(name[..(commonLength + length)])}*";
        if (_current.Name != prefix || _current.Database != database)
        {
            Offer(_prefixes, _current);
            _current = new UsageEntry(prefix, database, 0, 0);
        }
        _current = _current with { Bytes = _current.Bytes + bytes, Keys = _current.Keys + 1 };
    }

    private static void Offer(PriorityQueue<UsageEntry, long> largest, UsageEntry entry)
    {
        if (largest.Count < MaxEntries)
            largest.Enqueue(entry, entry.Bytes);
        else
            largest.EnqueueDequeue(entry, entry.Bytes);
    }

    private static IEnumerable<UsageEntry> GetLargest(PriorityQueue<UsageEntry, long> largest, UsageEntry[] others) =>
        largest
            .UnorderedItems.Select(item => item.Element)
            .Concat(others)
            .Where(entry => entry.Keys > 0)
            .OrderByDescending(entry => entry.Bytes)
            .Take(MaxEntries);
}
