using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>
/// An operation that applies a function to a collection. The function can run any number of times and can be interrupted by an
/// exception, so each run must replace the results of earlier runs and have no other effect. If the key has another type, the
/// function does not run, and the outcome is <see cref="Outcome.NotANumber"/>.
/// </summary>
internal sealed record CollectionOperation : Operation
{
    private static readonly Update SetValue = new() { Change = UpdateChange.Set };

    // Placeholder limits for opening an empty list. The values are irrelevant, because an empty list has nothing to read.
    private static readonly SizeLimits AnyLimits = new(1, 1);

    /// <summary>Gets the required type, or null if any collection is accepted.</summary>
    public ValueKind? Type { get; private init; }

    public Action<Collection>? Reader { get; private init; }

    public Func<TreeCollection, TreeCollection>? Editor { get; private init; }

    /// <summary>Gets the new elements if the operation replaces the whole collection.</summary>
    public ArraySegment<CollectionMember> Members { get; private init; }

    /// <summary>Gets the new root if the operation replaces the key's value with the copy of a tree.</summary>
    public TreeRoot? CopiedTree { get; private init; }

    /// <summary>
    /// Creates a read of a collection. The shard owner executes it as a get, and <see cref="ReadFlat"/> then applies the function
    /// to the result.
    /// </summary>
    public static CollectionOperation Read(ValueKind? type, Action<Collection> read) =>
        new()
        {
            Kind = OperationKind.Get,
            Type = type,
            Reader = read,
        };

    /// <summary>
    /// Creates an operation that edits a list or a stream. If the function returns its argument, the condition has failed.
    /// </summary>
    public static CollectionOperation Edit(ValueKind type, Func<TreeCollection, TreeCollection> edit) =>
        new()
        {
            Kind = OperationKind.Update,
            Update = SetValue,
            Type = type,
            Editor = edit,
        };

    public static CollectionOperation EditList(Func<TreeCollection, TreeCollection> edit) => Edit(ValueKind.List, edit);

    public static CollectionOperation EditStream(Action<StreamTree> edit) => Edit(ValueKind.Stream, tree =>
        {
            var stream = new StreamTree(tree);
            edit(stream);
            return stream.Tree;
        });

    /// <summary>
    /// Creates an operation that overwrites a key with a collection. It deletes the key if there are no elements.
    /// </summary>
    /// <param name="type">The type of the collection.</param>
    /// <param name="members">The elements, whose names must be distinct unless the collection is a list.</param>
    public static CollectionOperation Replace(ValueKind type, ArraySegment<CollectionMember> members) =>
        new()
        {
            Kind = OperationKind.Put,
            Value = [],
            Type = type,
            Members = members,
        };

    /// <summary>Creates an operation that overwrites a key with a tree that the same transaction has read.</summary>
    public static CollectionOperation Copy(TreeCollection source) =>
        Replace(source.Type, default) with
        {
            CopiedTree = source.CreateCopy(),
        };

    /// <summary>
    /// Returns true if an operation must run in a transaction instead of being sent to the shard owner. The owner could execute a
    /// pop, but only a transaction's commit record preserves the result across a failover.
    /// </summary>
    public static bool NeedsGroup(Operation operation) => operation is CollectionOperation { IsRead: false } or { IsPop: true };

    /// <summary>
    /// Returns true if the operation must be retried in a transaction, because its result shows that the collection is stored as
    /// a B+-tree or must be converted to one.
    /// </summary>
    public static bool NeedsTree(Operation operation, in OperationResult result) =>
        result.Outcome == Outcome.NeedsTree || (operation is CollectionOperation && ValueKinds.IsTree(result.ValueKind));

    /// <summary>Returns true if the key is absent or has the required type.</summary>
    public bool Accepts(in OperationResult state) =>
        state.Value is null || (Type is null ? state.ValueKind != ValueKind.String : ValueKinds.ToType(state.ValueKind) == Type);

    /// <summary>
    /// Applies this operation's read function to the value that a get returned, and returns the operation's result. The value
    /// must not be stored as a B+-tree.
    /// </summary>
    public OperationResult ReadFlat(in OperationResult result)
    {
        if (result.Kind != ResultKind.Done)
            return result;
        if (!Accepts(result))
            return result with { Outcome = Outcome.NotANumber };
        Invariant.That(result.Value is null || !ValueKinds.IsTree(result.ValueKind));
        Reader!(
            Type is { } type && ValueKinds.IsTree(type)
                ? new TreeCollection(default, type, null, new PageSet(null, AnyLimits))
                : new FlatCollection(Type ?? (result.Value is null ? ValueKind.Set : result.ValueKind), result.Value)
        );
        return result;
    }
}
