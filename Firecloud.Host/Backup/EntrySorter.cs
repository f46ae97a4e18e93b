using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Sorts B-tree entries by key in bounded memory, with an external merge sort.</summary>
/// <param name="maxRunBytes">
/// The buffer size, in bytes, at which the entries are sorted and spilled to a <see cref="Spool"/>.
/// </param>
internal sealed class EntrySorter(int maxRunBytes = 16 << 20) : IDisposable
{
    private const int EntryOverheadBytes = 64;

    private readonly List<Item> _items = [];
    private readonly List<Spool> _runs = [];
    private long _bytes;

    public void Add(TreeEntry entry)
    {
        _items.Add(new Item(entry, _items.Count));
        _bytes += entry.Key.Count + entry.Value.Count + EntryOverheadBytes;
        if (_bytes >= maxRunBytes)
            WriteRun();
    }

    /// <summary>Returns the last entry that was added for each key, in ascending order. Call this method only once.</summary>
    public IEnumerable<TreeEntry> Read()
    {
        _items.Sort();
        var last = _items.Select(item => item.Entry);
        TreeEntry? previous = null;
        foreach (var entry in _runs.Count == 0 ? last : Merge([.. _runs.Select(run => run.ReadEntries()), last]))
        {
            if (previous is not { } other || !other.Key.AsSpan().SequenceEqual(entry.Key))
                yield return entry;
            previous = entry;
        }
    }

    public void Dispose() => _runs.ForEach(run => run.Dispose());

    private static IEnumerable<TreeEntry> Merge(IEnumerable<TreeEntry>[] runs)
    {
        var heads = new PriorityQueue<IEnumerator<TreeEntry>, Item>();
        for (var i = 0; i < runs.Length; i++)
            Advance(runs[i].GetEnumerator(), i);
        while (heads.TryDequeue(out var run, out var head))
        {
            yield return head.Entry;
            Advance(run, head.Sequence);
        }

        void Advance(IEnumerator<TreeEntry> source, int sequence)
        {
            if (source.MoveNext())
                heads.Enqueue(source, new Item(source.Current, sequence));
        }
    }

    private void WriteRun()
    {
        _items.Sort();
        _runs.Add(new Spool());
        foreach (var (entry, _) in _items)
            _runs[^1].WriteEntry(entry);
        _items.Clear();
        _bytes = 0;
    }

    // Among equal keys, the latest entry comes first.
    private readonly record struct Item(TreeEntry Entry, int Sequence) : IComparable<Item>
    {
        public int CompareTo(Item other) =>
            Entry.Key.AsSpan().SequenceCompareTo(other.Entry.Key) is not 0 and var order ? order : other.Sequence - Sequence;
    }
}
