// Every write to a set or a sorted set is an update with the change UpdateChange.EditCollection. Its operand consists of the
// type of the collection, an action, the options and a payload. An edit first determines which fields change, and HashEdit then
// merges them into the stored value. The result depends only on the operand and on the stored value.
using System.Buffers;

namespace Firecloud.Protocol.Model;

/// <summary>Specifies the options for adding members to a sorted set. The numbers are part of the wire format.</summary>
[Flags]
internal enum ScoreOptions : byte
{
    /// <summary>Members are added or updated, and the result is the number of added members.</summary>
    None = 0,

    /// <summary>Existing members are not updated (the Redis NX option).</summary>
    OnlyAdd = 1,

    /// <summary>New members are not added (the Redis XX option).</summary>
    OnlyUpdate = 2,

    /// <summary>A score is updated only if it increases (the Redis GT option).</summary>
    OnlyGreater = 4,

    /// <summary>A score is updated only if it decreases (the Redis LT option).</summary>
    OnlyLess = 8,

    /// <summary>The result also counts the updated members (the Redis CH option).</summary>
    CountsUpdates = 16,

    /// <summary>
    /// The given score is added to the current one, and the result is the new score's IEEE 754 bit pattern (the Redis INCR
    /// option).
    /// </summary>
    Increment = 32,
}

/// <summary>Creates, validates and applies the changes to sets and sorted sets.</summary>
internal static class CollectionEdit
{
    private const int HeaderBytes = 3;
    private const byte AllOptions = 63;

    private static readonly Update Edit = new() { Change = UpdateChange.EditCollection };

    private enum EditAction : byte
    {
        Add = 1,
        Remove = 2,
        RemoveSelected = 3,
    }

    /// <summary>Creates an operation that adds members to a set and returns the number of added members.</summary>
    public static Operation Add(IEnumerable<byte[]> names) =>
        Create(ValueKind.Set, EditAction.Add, CollectionValue.EncodeSet(names));

    /// <summary>Creates an operation that adds members to a sorted set or updates their scores.</summary>
    /// <param name="members">One or more members. The scores of a repeated member are applied in the given order.</param>
    /// <param name="options">The conditions of the change and the meaning of its numeric result.</param>
    public static Operation Add(IEnumerable<(byte[] Name, double Score)> members, ScoreOptions options)
    {
        var fields = members
            .GroupBy(member => member.Name, member => member.Score, BytesComparer.Instance)
            .Select(scores => (scores.Key, scores.SelectMany(CollectionValue.EncodeScore).ToArray()));
        return Create(ValueKind.SortedSet, EditAction.Add, HashValue.Encode(fields), options);
    }

    /// <summary>Creates an operation that removes members by name and returns how many were removed.</summary>
    public static Operation Remove(ValueKind kind, IEnumerable<byte[]> names) =>
        Create(kind, EditAction.Remove, CollectionValue.EncodeSet(names));

    /// <summary>
    /// Creates an operation that removes the selected members and returns how many were removed. With
    /// <see cref="Operation.ReturnsOld"/>, the operation also returns the removed members as a collection.
    /// </summary>
    public static Operation Remove(ValueKind kind, CollectionQuery query) =>
        Create(kind, EditAction.RemoveSelected, query.Encode());

    /// <summary>Returns the type of the collection that a valid operand changes.</summary>
    public static ValueKind GetKind(byte[] operand) => (ValueKind)operand[0];

    /// <summary>
    /// Returns the collection type (hash, set or sorted set) that an operation edits, or null for any other operation.
    /// </summary>
    public static ValueKind? GetEditedType(Operation operation) =>
        operation.Update?.Change is not { } change ? null
        : change == UpdateChange.EditCollection ? GetKind(operation.Value!)
        : HashEdit.IsHashChange(change) ? ValueKind.Hash
        : null;

    /// <summary>
    /// Returns the query that selects the members to remove, or null if the edit lists its elements explicitly.
    /// </summary>
    public static CollectionQuery? GetQuery(Operation edit) =>
        edit is { Update.Change: UpdateChange.EditCollection, Value: [_, (byte)EditAction.RemoveSelected, ..] }
            ? CollectionQuery.Decode(edit.Value.AsSpan(HeaderBytes))
            : null;

    /// <summary>Returns true if an operation only removes elements from a hash, a set or a sorted set.</summary>
    public static bool IsRemoval(Operation operation) =>
        operation.Update?.Change switch
        {
            UpdateChange.HashRemove => true,
            UpdateChange.EditCollection => operation.Value is [_, not (byte)EditAction.Add, ..],
            _ => false,
        };

    /// <summary>Returns the elements that are listed in an edit's operand, encoded as hash fields.</summary>
    public static ReadOnlySpan<byte> GetFields(Operation edit) =>
        edit.Value.AsSpan(edit.Update!.Change == UpdateChange.EditCollection ? HeaderBytes : 0);

    /// <summary>
    /// Returns true if the operation increments a sorted set score. Such an operation fails if the new score is NaN.
    /// </summary>
    public static bool IsIncrement(Operation operation) =>
        operation is { Update.Change: UpdateChange.EditCollection, Value: [_, _, var options, ..] }
        && ((ScoreOptions)options).HasFlag(ScoreOptions.Increment);

    /// <summary>Validates an operand. Returns an error message, or null if the operand is valid.</summary>
    public static string? Validate(ReadOnlySpan<byte> operand)
    {
        if (operand is not [(byte)ValueKind.Set or (byte)ValueKind.SortedSet, var action, <= AllOptions, .. var payload])
            return "A collection edit must start with the type of a set or a sorted set, an action and known options.";
        var isValid = (EditAction)action switch
        {
            EditAction.Add when operand[0] == (byte)ValueKind.SortedSet => CollectionValue.IsWellFormed(payload, 1, int.MaxValue),
            EditAction.Add or EditAction.Remove => ValueKinds.IsWellFormed(ValueKind.Set, payload),
            EditAction.RemoveSelected => IsQuery(payload),
            _ => false,
        };
        return isValid ? null : $"The collection edit with the action {action} is not known, or its payload is invalid.";
    }

    /// <summary>
    /// Applies a validated edit to a collection that is stored as a single value. A set or sorted set edit that changes nothing
    /// is reported as a failed condition.
    /// </summary>
    /// <param name="edit">The edit of a hash, a set or a sorted set.</param>
    /// <param name="before">The current collection, or null if the key does not exist.</param>
    /// <param name="after">The resulting collection, or null if no members remain.</param>
    /// <param name="number">The numeric result of the edit.</param>
    /// <param name="removed">The members that a query has removed, or null for any other edit.</param>
    /// <returns><see cref="Outcome.Applied"/>, or the reason why the collection is unchanged.</returns>
    public static Outcome Apply(Operation edit, byte[]? before, out byte[]? after, out long number, out byte[]? removed)
    {
        after = null;
        removed = null;
        var operand = edit.Value!;
        if (edit.Update!.Change != UpdateChange.EditCollection)
            return HashEdit.Apply(edit.Update.Change, before, operand, out after, out number);
        var payload = operand.AsSpan(HeaderBytes);
        switch ((EditAction)operand[1])
        {
            case EditAction.Add when GetKind(operand) == ValueKind.Set:
                HashEdit.Apply(UpdateChange.HashSet, before, payload, out after, out number);
                return number > 0 ? Outcome.Applied : Outcome.NotMatched;
            case EditAction.Add:
                var changes = FindScoreChanges(before, payload, (ScoreOptions)operand[2], out number);
                return changes is null ? Outcome.NotANumber
                    : changes.WrittenCount == 0 ? Outcome.NotMatched
                    : HashEdit.Apply(UpdateChange.HashSet, before, changes.WrittenSpan, out after, out _);
            case EditAction.RemoveSelected:
                removed = CollectionValue.Encode(GetKind(operand), CollectionQuery.Decode(payload).Select(before));
                payload = removed;
                break;
        }
        return HashEdit.Apply(UpdateChange.HashRemove, before, payload, out after, out number);
    }

    private static Operation Create(
        ValueKind kind,
        EditAction action,
        byte[] payload,
        ScoreOptions options = ScoreOptions.None
    ) => Operation.FromUpdate(Edit, [(byte)kind, (byte)action, (byte)options, .. payload]);

    private static bool IsQuery(ReadOnlySpan<byte> payload)
    {
        try
        {
            CollectionQuery.Decode(payload);
            return true;
        }
        catch (MalformedBytesException)
        {
            return false;
        }
    }

    // Returns the changed members and their new scores as hash fields, or null if an increment produces NaN.
    private static ArrayBufferWriter<byte>? FindScoreChanges(
        byte[]? before,
        ReadOnlySpan<byte> members,
        ScoreOptions options,
        out long number
    )
    {
        number = 0;
        var changes = new ArrayBufferWriter<byte>();
        var increments = options.HasFlag(ScoreOptions.Increment);
        var stored = new HashFields(before);
        for (var member = new HashFields(members); member.MoveNext(); )
        {
            double? current = stored.Find(member.Name) ? CollectionValue.ReadScore(stored.Value) : null;
            if (options.HasFlag(current is null ? ScoreOptions.OnlyUpdate : ScoreOptions.OnlyAdd))
                continue;
            var isChanged = false;
            for (var scores = member.Value; !scores.IsEmpty; scores = scores[CollectionValue.ScoreBytes..])
            {
                var score = CollectionValue.ReadScore(scores) + (increments ? current ?? 0 : 0);
                if (double.IsNaN(score))
                    return null;
                if (current is { } old && !MayUpdate(old, score, options))
                    continue;
                if (increments)
                    number = BitConverter.DoubleToInt64Bits(score);
                else if (current is null || options.HasFlag(ScoreOptions.CountsUpdates))
                    number++;
                current = score;
                isChanged = true;
            }
            if (isChanged)
                HashValue.WriteField(changes, member.Name, CollectionValue.EncodeScore(current!.Value));
        }
        return changes;
    }

    // Returns true if the options allow the new score to replace the current one. An increment by 0 also counts as an update,
    // because a retried request must return its original result, and results are stored only when the record is written.
    private static bool MayUpdate(double current, double score, ScoreOptions options) =>
        !options.HasFlag(ScoreOptions.OnlyAdd)
        && (score > current || !options.HasFlag(ScoreOptions.OnlyGreater))
        && (score < current || !options.HasFlag(ScoreOptions.OnlyLess))
        && (score != current || options.HasFlag(ScoreOptions.Increment));
}
