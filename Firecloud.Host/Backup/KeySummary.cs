using System.Buffers;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>A fixed-size summary of a key's state, which does not depend on how the value is stored.</summary>
/// <param name="Digest">The hash of the value.</param>
/// <param name="ExpiresAt">The <see cref="BackupRecord.ExpiresAt"/> of the key.</param>
/// <param name="LeaseMs">The <see cref="BackupRecord.LeaseMs"/> of the key.</param>
/// <param name="Type">The user-visible data type of the value.</param>
internal readonly record struct KeySummary(UInt128 Digest, long ExpiresAt, long LeaseMs, ValueKind Type)
{
    // Redis before version 7 reports only the remaining TTL, so the computed expiration time varies slightly between reads.
    private const int ExpiryToleranceMs = 1000;

    /// <summary>Gets the number of keys that were read before this one.</summary>
    public int Position { get; init; }

    public bool IsUnsupported { get; init; }

    public static KeySummary Decode(TreeEntry entry) => MemoryMarshal.Read<KeySummary>(entry.Value);

    public byte[] Encode() => MemoryMarshal.AsBytes<KeySummary>([this]).ToArray();

    public bool IsLive(long nowMs) => ExpiresAt == 0 || ExpiresAt > nowMs;

    /// <summary>Describes how the key differs in the target, or returns null if it is equal.</summary>
    public string? Compare(KeySummary target) =>
        Digest != target.Digest || Type != target.Type ? "The values differ."
        : !HasSameExpiry(target) ? "The expirations differ."
        : null;

    // Redis has no leases, so a lease matches a fixed expiration if both end at the same time.
    private bool HasSameExpiry(KeySummary other) =>
        LeaseMs > 0 && other.LeaseMs > 0 ? LeaseMs == other.LeaseMs
        : ExpiresAt == 0 || other.ExpiresAt == 0 ? (ExpiresAt, LeaseMs) == (other.ExpiresAt, other.LeaseMs)
        : Math.Abs(ExpiresAt - other.ExpiresAt) <= ExpiryToleranceMs;

    /// <summary>
    /// Builds the summaries of keys, one key at a time. A collection is hashed as if it were stored as one value.
    /// </summary>
    internal sealed class Builder : IDisposable
    {
        private readonly XxHash128 _hash = new();
        private readonly ArrayBufferWriter<byte> _field = new();
        private EntrySorter? _elements;
        private KeySummary _summary;

        /// <summary>Adds a record, and returns the summary if it is the last record of its key.</summary>
        public KeySummary? Add(BackupRecord record)
        {
            if (record.Offset == 0)
            {
                _hash.Reset();
                _summary = new(0, record.ExpiresAt, record.LeaseMs, ValueKinds.ToType(record.ValueKind));
            }
            if (record.ValueKind == ValueKind.Stream)
            {
                foreach (var element in CollectionValue.Decode(record.Value, ValueKind.Stream))
                    Append(element.Name, ToComparable(element).Value);
            }
            else if (record.IsChunk && record.ValueKind != ValueKind.List)
            {
                _elements ??= new EntrySorter();
                foreach (var element in CollectionValue.Decode(record.Value, ValueKind.Hash))
                    _elements.Add(new TreeEntry(element.Name, element.Value));
            }
            else
            {
                _hash.Append(record.Value);
            }
            if (record.EndOffset < record.Count)
                return null;
            foreach (var element in _elements?.Read() ?? [])
                Append(element.Key, element.Value);
            _elements?.Dispose();
            _elements = null;
            return _summary with { Digest = _hash.GetCurrentHashAsUInt128() };
        }

        public void Dispose() => _elements?.Dispose();

        // Clears the times, which Redis reports only as idle times, and the statistics that it lacks before version 7.
        private static CollectionMember ToComparable(CollectionMember record) =>
            (StreamTag)record.Name[0] switch
            {
                StreamTag.Metadata => (StreamMetadata.Decode(record) with { MaxDeletedId = default, EntriesAdded = 0 }).Encode(),
                StreamTag.Group => (StreamGroup.Decode(record) with { EntriesRead = 0 }).Encode(),
                StreamTag.Consumer => record with { Value = default },
                StreamTag.Pending => (StreamPendingEntry.Decode(record) with { DeliveredAtMs = 0 }).Encode(),
                _ => record,
            };

        private void Append(ReadOnlySpan<byte> name, ReadOnlySpan<byte> value)
        {
            _field.ResetWrittenCount();
            HashValue.WriteField(_field, name, value);
            _hash.Append(_field.WrittenSpan);
        }
    }
}
