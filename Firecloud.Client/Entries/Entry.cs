using System.Diagnostics.CodeAnalysis;
using System.Text;
using Firecloud.Client.Entries;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// The stored value of a key. Two entries are equal if they have the same type, bytes, version and expiration time.
/// </summary>
/// <param name="Value">The bytes of a string.</param>
/// <param name="Version">
/// The version of the value. The version increases with every write to the key, even if the key is deleted and recreated.
/// </param>
public sealed record Entry(ReadOnlyMemory<byte> Value, EntryVersion Version)
{
    /// <summary>Gets the bytes of a string value.</summary>
    /// <exception cref="InvalidOperationException">The value is a collection.</exception>
    public ReadOnlyMemory<byte> Value
    {
        get =>
            ValueKind == ValueKind.String
                ? StoredBytes
                : throw new InvalidOperationException(
                    $"The entry has the type {Type}, so it has no string value. Use GetFields, GetMembers or ElementsAsync, "
                        + "or display it with ToString."
                );
        init
        {
            StoredBytes = value;
            ValueKind = ValueKind.String;
        }
    }

    /// <summary>
    /// Gets the time at which the value expires, or null if the value never expires. The time refers to the clock of the node
    /// that owns the key. A write or a renewal moves the time of a sliding expiration.
    /// </summary>
    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>Gets the data type of the value.</summary>
    public EntryType Type => (EntryType)ValueKinds.ToType(ValueKind);

    /// <summary>Gets the number of elements of a collection or entries of a stream, or null for a string.</summary>
    public long? Count =>
        Type == EntryType.String ? null
        : IsSummary ? TreeRoot.GetCount(StoredBytes.Span)
        : HashValue.CountFields(StoredBytes.Span);

    /// <summary>
    /// Gets a value indicating whether the entry contains only the collection's type and element count. This is the case for
    /// lists, streams and large collections. Read their elements with <see cref="IFirecloudClient.ElementsAsync"/>.
    /// </summary>
    public bool IsSummary => ValueKinds.IsTree(ValueKind);

    /// <summary>Gets the string value, decoded as UTF-8.</summary>
    /// <exception cref="InvalidOperationException">The value is a collection.</exception>
    public string Text => Encoding.UTF8.GetString(Value.Span);

    internal ReadOnlyMemory<byte> DisplayBytes => ValueFormat.ToDisplayBytes(StoredBytes, ValueKind);

    internal ValueKind ValueKind { get; init; }

    /// <summary>Gets the value in its internal storage encoding. These bytes must not be exposed to applications.</summary>
    internal ReadOnlyMemory<byte> StoredBytes { get; private init; } = Value;

    private ReadOnlySpan<byte> Elements =>
        IsSummary
            ? throw new InvalidOperationException(
                $"The entry is only a summary of {Count} elements. Read them with ElementsAsync or HashGetAllAsync."
            )
            : StoredBytes.Span;

    /// <summary>Returns the fields of a hash. Each call decodes the fields into a new dictionary.</summary>
    /// <exception cref="InvalidOperationException">The value is not a hash, or the entry is a summary.</exception>
    public IReadOnlyDictionary<StoreKey, StoreValue> GetFields() =>
        Type == EntryType.Hash
            ? Hashes.GetAllFields(Elements)
            : throw new InvalidOperationException($"The entry has the type {Type}, so it has no fields. Check Type first.");

    /// <summary>
    /// Returns the members of a set in byte order, or the members of a sorted set in ascending order of score. Each call decodes
    /// the members into a new list.
    /// </summary>
    /// <exception cref="InvalidOperationException">The value is not a set or sorted set, or the entry is a summary.</exception>
    public IReadOnlyList<StoreKey> GetMembers() =>
        Type is EntryType.Set or EntryType.SortedSet
            ? [.. CollectionValue.Decode(Elements.ToArray()).Order().Select(member => (StoreKey)member.Name.ToArray())]
            : throw new InvalidOperationException($"The entry has the type {Type}, so it has no members. Check Type first.");

    /// <summary>Returns the score of each member of a sorted set. Each call decodes the scores into a new dictionary.</summary>
    /// <exception cref="InvalidOperationException">The value is not a sorted set, or the entry is a summary.</exception>
    public IReadOnlyDictionary<StoreKey, double> GetScores() =>
        Type == EntryType.SortedSet
            ? CollectionValue
                .Decode(Elements.ToArray())
                .ToDictionary(member => (StoreKey)member.Name.ToArray(), member => member.Score)
            : throw new InvalidOperationException($"The entry has the type {Type}, so it has no scores. Check Type first.");

    /// <summary>Returns true if both entries have the same type, bytes, version and expiration time.</summary>
    /// <param name="other">The entry to compare with.</param>
    public bool Equals(Entry? other) =>
        other is not null
        && Version == other.Version
        && ValueKind == other.ValueKind
        && ExpiresAt == other.ExpiresAt
        && StoredBytes.Span.SequenceEqual(other.StoredBytes.Span);

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(Version, StoredBytes.Length);

    /// <summary>
    /// Formats the value for display: a string as text, a collection as JSON, and a summary as <c>(hash, count 5000)</c>.
    /// </summary>
    public override string ToString() => Encoding.UTF8.GetString(DisplayBytes.Span);
}

/// <summary>The result of a put or delete that returns the previous value of the key.</summary>
/// <param name="PreviousValue">
/// The value before the write, or null if the key did not exist or the cluster has discarded the value.
/// </param>
/// <param name="IsPreviousValueKnown">
/// True if the previous value is known. The value can be unknown after an internal retry, if the first attempt applied the write
/// and the cluster has since discarded the previous value.
/// </param>
/// <param name="Version">The version of the new value, or <see cref="EntryVersion.None"/> after a delete.</param>
public sealed record ReplaceResult(StoreValue? PreviousValue, bool IsPreviousValueKnown, EntryVersion Version)
{
    /// <summary>Gets the previous string value, or null if the key did not exist or the value is unknown.</summary>
    /// <exception cref="InvalidOperationException">The value was a collection. Use <see cref="PreviousElements"/>.</exception>
    public StoreValue? PreviousValue
    {
        get =>
            PreviousType == EntryType.String
                ? field
                : throw new InvalidOperationException(
                    $"The write was applied, but the previous value has the type {PreviousType}. Use PreviousElements."
                );
        init;
    } = PreviousValue;

    /// <summary>Gets the type of the previous value, or <see cref="EntryType.String"/> if there was none.</summary>
    public EntryType PreviousType { get; init; }

    /// <summary>Gets the elements of the previous value, or null if that value was not a collection.</summary>
    public IReadOnlyList<CollectionElement>? PreviousElements
    {
        get => field ??= PreviousMembers?.Select(member => CollectionElement.From((ValueKind)PreviousType, member)).ToArray();
        init;
    }

    internal IReadOnlyList<CollectionMember>? PreviousMembers { get; init; }

    // Replaces the compiler-generated method, which would read PreviousValue and therefore throw for a collection.
    [SuppressMessage("Style", "IDE0051", Justification = "The generated ToString method calls it.")]
    private bool PrintMembers(StringBuilder builder)
    {
        builder.Append(PreviousType == EntryType.String ? $"PreviousValue = {PreviousValue}" : $"PreviousType = {PreviousType}");
        builder.Append(", IsPreviousValueKnown = ").Append(IsPreviousValueKnown).Append(", Version = ").Append(Version);
        return true;
    }
}

/// <summary>The result of a compare-and-set or compare-and-delete operation.</summary>
/// <param name="Swapped">True if the comparison succeeded and the write was applied.</param>
/// <param name="Version">The version of the new value if one was written; otherwise <see cref="EntryVersion.None"/>.</param>
/// <param name="Current">
/// The entry that the key had when the comparison failed. Null if the write was applied, the key does not exist, or the cluster
/// no longer retains that entry.
/// </param>
public sealed record CompareAndSetResult(bool Swapped, EntryVersion Version, Entry? Current);

/// <summary>The change that the function passed to <see cref="IFirecloudClient.UpdateAsync"/> makes to a key.</summary>
public readonly record struct EntryChange
{
    /// <summary>Gets the change that writes nothing. This is the default value.</summary>
    public static EntryChange None => default;

    /// <summary>Gets the change that deletes the key.</summary>
    public static EntryChange Delete { get; } = new() { IsDelete = true };

    /// <summary>Gets the new value, or null if the change does not set a value.</summary>
    public StoreValue? Value { get; private init; }

    /// <summary>Gets the expiration of the new value.</summary>
    public Expiry Expiry { get; private init; }

    /// <summary>Gets a value indicating whether the change deletes the key.</summary>
    public bool IsDelete { get; private init; }

    /// <summary>Creates a change that sets the value of the key.</summary>
    /// <param name="value">The new value.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    public static EntryChange Set(StoreValue value, Expiry expiry = default) => new() { Value = value, Expiry = expiry };
}
