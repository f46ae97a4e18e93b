// Backups and exports store a large collection's elements instead of its B-tree pages, so they depend neither on the page format
// nor on a cluster's limits. A chunk is a record with consecutive elements, which are encoded like hash fields but not sorted.
using System.Buffers;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Splits a large collection into chunks whose boundaries do not depend on its page layout.</summary>
/// <param name="root">The record that holds the collection's B-tree root.</param>
/// <param name="total">The number of elements in all chunks. Any further entries are ignored.</param>
internal sealed class Chunks(BackupRecord root, long total)
{
    /// <summary>The maximum size of a chunk that has more than one element, in bytes.</summary>
    public const int MaxBytes = 64 << 10;

    private const int MaxElements = 1000;

    // The highest allowed setting of firecloud.limits.value. A larger element might not fit in a backup file block, which would
    // make the whole file unreadable.
    private const int MaxElementBytes = 8 << 20;

    private readonly ArrayBufferWriter<byte> _elements = new();
    private readonly ChunkValidator _validator = new();
    private long _offset;
    private int _count;

    /// <summary>Returns true if the bytes encode one or more valid elements of the given collection type.</summary>
    public static bool IsWellFormed(ValueKind kind, ReadOnlySpan<byte> elements)
    {
        var remainingBytes = elements.Length;
        for (var fields = new HashFields(elements); fields.MoveNext() && IsValid(kind, fields.Name, fields.Value); )
            remainingBytes -= fields.Name.Length + fields.Value.Length + HashValue.FieldOverheadBytes;
        return remainingBytes == 0 && !elements.IsEmpty;
    }

    /// <summary>
    /// Returns the size to check against firecloud.limits.value: the value's size, or for a chunk that of its largest element.
    /// </summary>
    public static int GetLimitedBytes(BackupRecord record)
    {
        if (!record.IsChunk)
            return record.Value.Length;
        var max = 0;
        for (var fields = new HashFields(record.Value); fields.MoveNext(); )
            max = Math.Max(max, GetElementBytes(record.ValueKind, fields.Name, fields.Value));
        return max;
    }

    /// <summary>
    /// Adds the next entries of the collection's first index, and returns any chunks that are now complete.
    /// </summary>
    /// <exception cref="MalformedBytesException">An element is invalid.</exception>
    public IEnumerable<BackupRecord> Add(IEnumerable<TreeEntry> entries)
    {
        foreach (var entry in entries.TakeWhile(_ => _offset + _count < total))
        {
            var (name, value) = ToElement(entry);
            if (!IsValid(root.ValueKind, name, value))
                throw new MalformedBytesException("An element does not match the type of the collection.");
            var bytes = _elements.WrittenCount + name.Count + value.Count + HashValue.FieldOverheadBytes;
            if (_count == MaxElements || (_count > 0 && bytes > MaxBytes))
                yield return Take();
            HashValue.WriteField(_elements, name, value);
            _count++;
        }
        if (_count > 0 && _offset + _count == total)
            yield return Take();
    }

    private static int GetElementBytes(ValueKind kind, ReadOnlySpan<byte> name, ReadOnlySpan<byte> value) =>
        name.Length + (kind is ValueKind.HashTree or ValueKind.Stream ? value.Length : 0);

    private static bool IsValid(ValueKind kind, ReadOnlySpan<byte> name, ReadOnlySpan<byte> value) =>
        GetElementBytes(kind, name, value) <= MaxElementBytes
        && (
            kind == ValueKind.SortedSetTree
                ? value.Length == CollectionValue.ScoreBytes && !double.IsNaN(CollectionValue.ReadScore(value))
                : kind is ValueKind.HashTree or ValueKind.Stream || value.IsEmpty
        );

    private (ArraySegment<byte> Name, ArraySegment<byte> Value) ToElement(TreeEntry entry) =>
        root.ValueKind == ValueKind.List ? (entry.Value, entry.Key)
        : root.ValueKind == ValueKind.Stream ? (entry.Key, entry.Value)
        : entry.Key.Count >= IndexKeys.HashBytes ? (entry.Key[IndexKeys.HashBytes..], entry.Value)
        : throw new MalformedBytesException("An element has no hash.");

    private BackupRecord Take()
    {
        var chunk = root with { Value = _elements.WrittenSpan.ToArray(), Offset = _offset, Count = total };
        _elements.ResetWrittenCount();
        _offset += _count;
        _count = 0;
        // A chunk that the reader rejects would make the whole file unreadable.
        return _validator.Validate(chunk) is { } error ? throw new MalformedBytesException(error) : chunk;
    }
}
