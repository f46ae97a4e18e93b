using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Client.Keys;
using Firecloud.Client.Ranges;
using Firecloud.Client.Transactions;
using Firecloud.Protocol.Model;
using static Firecloud.Client.Json.JsonValues;

namespace Firecloud.Client;

/// <summary>
/// A conditional transaction: if all conditions hold, the <see cref="Then"/> operations run, and otherwise the <see cref="Else"/>
/// operations. Pass it to <see cref="IFirecloudClient.ExecuteAsync"/>. An instance can be executed repeatedly.
/// </summary>
/// <remarks>Changes to an instance are not thread-safe, and do not affect an execution that has started.</remarks>
/// <example>
/// <code>
/// var move = new Txn()
///     .If(TxnCondition.Exists("todo/7"))
///     .Then(TxnOperation.Delete("todo/7"), TxnOperation.Put("done/7", "ok"));
/// </code>
/// </example>
public sealed class Txn
{
    /// <summary>Gets the conditions. A transaction without conditions always runs the <see cref="ThenOperations"/>.</summary>
    public IReadOnlyList<TxnCondition> Conditions { get; private set; } = [];

    /// <summary>Gets the operations that run in order if all conditions hold.</summary>
    public IReadOnlyList<TxnOperation> ThenOperations { get; private set; } = [];

    /// <summary>Gets the operations that run in order if any condition fails.</summary>
    public IReadOnlyList<TxnOperation> ElseOperations { get; private set; } = [];

    /// <summary>Adds conditions, and returns this transaction.</summary>
    /// <param name="conditions">The conditions, all of which must hold.</param>
    /// <exception cref="ArgumentNullException">The list or an element is null.</exception>
    public Txn If(params IEnumerable<TxnCondition> conditions)
    {
        Conditions = Append(Conditions, conditions);
        return this;
    }

    /// <summary>Adds operations for the case that all conditions hold, and returns this transaction.</summary>
    /// <param name="operations">The operations. Each one sees the effects of the earlier ones.</param>
    /// <exception cref="ArgumentNullException">The list or an element is null.</exception>
    public Txn Then(params IEnumerable<TxnOperation> operations)
    {
        ThenOperations = Append(ThenOperations, operations);
        return this;
    }

    /// <summary>Adds operations for the case that a condition fails, and returns this transaction.</summary>
    /// <inheritdoc cref="Then" path="/param|/exception"/>
    public Txn Else(params IEnumerable<TxnOperation> operations)
    {
        ElseOperations = Append(ElseOperations, operations);
        return this;
    }

    /// <summary>Returns the operations that run if all conditions hold, or those that run otherwise.</summary>
    internal IReadOnlyList<TxnOperation> GetBranch(bool succeeded) => succeeded ? ThenOperations : ElseOperations;

    /// <summary>Gets the number of conditions and operations on ranges.</summary>
    internal int RangeCount =>
        Conditions.Count(condition => condition.Range is not null)
        + ThenOperations.Concat(ElseOperations).Count(step => step.Range is not null);

    /// <summary>Returns an independent copy. It can share the lists, because every change replaces a list.</summary>
    internal Txn Copy() => (Txn)MemberwiseClone();

    /// <summary>Returns a copy whose keys, ranges and lock names have a prefix.</summary>
    internal Txn WithPrefix(KeyPrefix prefix) =>
        new Txn()
            .If(Conditions.Select(condition => condition.WithPrefix(prefix)))
            .Then(ThenOperations.Select(step => step.WithPrefix(prefix)))
            .Else(ElseOperations.Select(step => step.WithPrefix(prefix)));

    private static T[] Append<T>(IReadOnlyList<T> existing, IEnumerable<T> items)
    {
        ArgumentNullException.ThrowIfNull(items);
        return
        [
            .. existing,
            .. items.Select(item => item ?? throw new ArgumentNullException(nameof(items), "An element is null.")),
        ];
    }
}

/// <summary>
/// A condition of a <see cref="Txn"/>. The factory methods throw <see cref="ArgumentException"/> for an empty key.
/// </summary>
public sealed class TxnCondition
{
    private readonly Func<OperationResult, bool>? _holds;
    private readonly Func<long, bool>? _holdsForCount;

    private TxnCondition(Key key, Func<OperationResult, bool> holds)
    {
        Key = key;
        _holds = holds;
    }

    private TxnCondition(KeyRange range, Func<long, bool> holds)
    {
        ArgumentNullException.ThrowIfNull(range);
        Range = range;
        _holdsForCount = holds;
    }

    /// <summary>Gets the key, unless the condition has a <see cref="Range"/>.</summary>
    internal Key Key { get; }

    internal KeyRange? Range { get; }

    /// <summary>Creates a condition that holds if a key has a value.</summary>
    /// <param name="key">The key.</param>
    public static TxnCondition Exists(StoreKey key) => new(key.CopyToKey(), read => read.Value is not null);

    /// <summary>Creates a condition that holds if a key has no value.</summary>
    /// <param name="key">The key.</param>
    public static TxnCondition Absent(StoreKey key) => Not(Exists(key));

    /// <summary>Creates a condition that holds if a key has the given version.</summary>
    /// <param name="key">The key.</param>
    /// <param name="version">The version, or <see cref="EntryVersion.None"/> to require that the key has no value.</param>
    public static TxnCondition VersionEquals(StoreKey key, EntryVersion version) =>
        new(key.CopyToKey(), read => read.Version == version.Value);

    /// <summary>Creates a condition that holds if a key has the given string value.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value.</param>
    public static TxnCondition ValueEquals(StoreKey key, StoreValue value)
    {
        var expected = value.CopyBytes();
        return new(key.CopyToKey(), read =>
            read is { Value: { } actual, ValueKind: ValueKind.String } && actual.SequenceEqual(expected)
        );
    }

    /// <summary>Creates a condition that holds if a lock is still held by the holder that received a fencing token.</summary>
    /// <param name="name">The name of the lock.</param>
    /// <param name="fencingToken">The holder's <see cref="IFirecloudLock.FencingToken"/>.</param>
    public static TxnCondition LockHeld(StoreKey name, string fencingToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(fencingToken);
        return new(new Key(LockNames.ToKey(name.RequireBytes())), read =>
            read.Value is not null && read.Version.ToToken() == fencingToken
        );
    }

    /// <summary>Creates a condition that holds if a range has the given number of keys.</summary>
    /// <param name="range">The keys to count.</param>
    /// <param name="count">The number of keys.</param>
    public static TxnCondition CountEquals(KeyRange range, long count) => new(range, actual => actual == count);

    /// <summary>Creates a condition that holds if a range has fewer than the given number of keys.</summary>
    /// <inheritdoc cref="CountEquals" path="/param"/>
    public static TxnCondition CountBelow(KeyRange range, long count) => new(range, actual => actual < count);

    /// <summary>Creates a condition that holds if another condition does not.</summary>
    /// <param name="condition">The condition to negate.</param>
    public static TxnCondition Not(TxnCondition condition)
    {
        ArgumentNullException.ThrowIfNull(condition);
        return condition.Range is { } range
            ? new(range, count => !condition.Holds(count))
            : new(condition.Key, read => !condition.Holds(read));
    }

    internal TxnCondition WithPrefix(KeyPrefix prefix) =>
        Range is not null ? new(prefix.Add(Range), _holdsForCount!)
        : LockNames.IsLockKey(Key.Span) ? new(new Key(LockNames.ToKey(prefix.Add(LockNames.TrimPrefix(Key.Span)).Bytes)), _holds!)
        : new(prefix.Add(Key.Bytes).CopyToKey(), _holds!);

    internal bool Holds(in OperationResult read) => _holds!(read);

    internal bool Holds(long count) => _holdsForCount!(count);
}

/// <summary>
/// An operation of a <see cref="Txn"/>. The factory methods throw <see cref="ArgumentException"/> for an empty key.
/// </summary>
public sealed class TxnOperation
{
    private TxnOperation(StoreKey key, Operation operation)
    {
        Key = key.CopyToKey();
        Operation = operation;
    }

    private TxnOperation(RangeAction action, KeyRange range, int? limit = null)
    {
        ArgumentNullException.ThrowIfNull(range);
        ArgumentOutOfRangeException.ThrowIfLessThan(limit ?? 1, 1, nameof(limit));
        if (action == RangeAction.Delete)
            TransactionRanges.ThrowIfAllKeys(range);
        Operation = action == RangeAction.Delete ? ClientOperations.Delete : ClientOperations.Get;
        Range = new RangeOperation(action, range, limit);
    }

    /// <summary>Gets the key, unless the operation has a <see cref="Range"/>.</summary>
    internal Key Key { get; }

    /// <summary>Gets the operation on the key, or on each key of the <see cref="Range"/>.</summary>
    internal Operation Operation { get; }

    internal RangeOperation? Range { get; }

    internal TxnOperation WithPrefix(KeyPrefix prefix) =>
        Range is null ? new(prefix.Add(Key.Bytes), Operation) : new(Range.Action, prefix.Add(Range.Keys), Range.Limit);

    /// <summary>Creates an operation that reads a key. Its result is the entry, or null if the key does not exist.</summary>
    /// <param name="key">The key.</param>
    public static TxnOperation Get(StoreKey key) => new(key, ClientOperations.Get);

    /// <summary>Creates an operation that sets the value of a key. Its result is the new entry.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value, which is copied.</param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    public static TxnOperation Put(StoreKey key, StoreValue value, Expiry expiry = default) =>
        new(key, ClientOperations.CreatePut(value, expiry));

    /// <summary>Creates an operation that sets a key to a value serialized as JSON. Its result is the new entry.</summary>
    public static TxnOperation PutJson<T>(StoreKey key, T value, JsonTypeInfo<T> type, Expiry expiry = default) =>
        Put(key, Serialize(value, type), expiry);

    /// <summary>Creates an operation that sets a key to a value serialized as JSON. Its result is the new entry.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static TxnOperation PutJson<T>(
        StoreKey key,
        T value,
        Expiry expiry = default,
        JsonSerializerOptions? options = null
    ) => PutJson(key, value, GetTypeInfo<T>(options), expiry);

    /// <summary>Creates an operation that deletes a key. Its result is the deleted entry, or null if there was none.</summary>
    /// <param name="key">The key.</param>
    public static TxnOperation Delete(StoreKey key) => new(key, ClientOperations.Delete);

    /// <summary>
    /// Creates an operation that adds to a 64-bit integer, where a missing key counts as 0. Its result is the new entry. If the
    /// value is not an integer or the sum overflows, the whole transaction is refused.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="delta">The amount to add, which may be negative.</param>
    public static TxnOperation Increment(StoreKey key, long delta = 1) => new(key, Operation.Increment(delta));

    /// <summary>
    /// Creates an operation that reads the first keys of a range. Its result is in <see cref="TxnResult.Ranges"/>.
    /// </summary>
    /// <param name="range">The keys to read, and the direction.</param>
    /// <param name="limit">The maximum number of keys to return, or null to return all keys of the range.</param>
    public static TxnOperation Entries(KeyRange range, int? limit = null) => new(RangeAction.List, range, limit);

    /// <summary>Creates an operation that counts the keys of a range. Its result is in <see cref="TxnResult.Ranges"/>.</summary>
    /// <param name="range">The keys to count.</param>
    public static TxnOperation Count(KeyRange range) => new(RangeAction.Count, range);

    /// <summary>
    /// Creates an operation that deletes all keys of a range. They count toward the transaction's limit of 8,192 keys. Its result
    /// is in <see cref="TxnResult.Ranges"/>.
    /// </summary>
    /// <param name="range">The keys to delete, which must not be all keys.</param>
    public static TxnOperation DeleteRange(KeyRange range) => new(RangeAction.Delete, range);
}

/// <summary>The result of a <see cref="TxnOperation"/> on a range.</summary>
/// <param name="Count">The number of keys that were read, counted or deleted.</param>
/// <param name="Entries">The keys that were read, and their entries. The list is empty for a count or a deletion.</param>
public sealed record TxnRangeResult(long Count, IReadOnlyList<KeyValuePair<StoreKey, Entry>> Entries);

/// <summary>The result of a <see cref="Txn"/>.</summary>
/// <param name="Succeeded">True if all conditions held and the Then operations ran, or false if the Else operations ran.</param>
/// <param name="Entries">The result of each operation that ran, in order. See <see cref="TxnOperation"/>.</param>
public sealed record TxnResult(bool Succeeded, IReadOnlyList<Entry?> Entries)
{
    /// <summary>
    /// Gets the result of each operation on a range that ran, in order. In <see cref="Entries"/>, these operations have null.
    /// </summary>
    public IReadOnlyList<TxnRangeResult> Ranges { get; init; } = [];
}
