// To edit a B+-tree, this class copies the affected elements into a small flat (single-value) collection, runs the command on
// that copy, and writes the difference back. Flat and tree collections therefore share one implementation of each command.
using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Evaluates operations on collections that are stored as B+-trees.</summary>
internal static class TreeOperations
{
    /// <summary>Adds elements with distinct names to an empty tree.</summary>
    public static TreeCollection Fill(TreeCollection empty, ArraySegment<CollectionMember> members) =>
        empty.Type == ValueKind.List ? empty.Insert(0, members.Select(member => member.Name)) : empty.Replace([], members);

    /// <summary>Evaluates a read or an edit on a tree of the type that the operation requires.</summary>
    /// <returns>The resulting tree, and a result whose value contains only the named or removed elements.</returns>
    public static (TreeCollection Tree, OperationResult Result) Apply(TreeCollection tree, Operation operation)
    {
        if (operation is not CollectionOperation function)
            return CollectionEdit.GetQuery(operation) is { } query ? Remove(tree, query, operation) : Edit(tree, operation);
        function.Reader?.Invoke(tree);
        var changed = function.Editor?.Invoke(tree) ?? tree;
        return (changed, CreateResult(changed != tree || operation.IsRead ? Outcome.Applied : Outcome.NotMatched, changed.Count));
    }

    private static (TreeCollection, OperationResult) Remove(TreeCollection tree, CollectionQuery query, Operation operation)
    {
        var count = tree.CountOf(query);
        var result = CreateResult(count > 0 ? Outcome.Applied : Outcome.NotMatched, count);
        var changed = tree.Remove(query, count);
        if (operation.ReturnsOld)
            result = WithValue(result, CollectionValue.Encode(tree.Type, tree.Select(query)), tree);
        return (changed, result);
    }

    private static (TreeCollection, OperationResult) Edit(TreeCollection tree, Operation operation)
    {
        List<byte[]> names = [];
        for (var fields = new HashFields(CollectionEdit.GetFields(operation)); fields.MoveNext(); )
            names.Add(fields.Name.ToArray());
        CollectionMember[] existing = [.. tree.Find(names).OfType<CollectionMember>()];
        var before = CollectionValue.Encode(tree.Type, existing);
        var outcome = CollectionEdit.Apply(operation, before, out var after, out var number, out _);
        if (outcome != Outcome.Applied)
            return (tree, WithValue(CreateResult(outcome, 0), before, tree));
        var changed = tree.Replace(Subtract(before, after, tree.Type), Subtract(after, before, tree.Type));
        var result = CreateResult(outcome, number);
        var returnsNew = operation.Update!.ReturnsNew;
        return (changed, returnsNew || operation.ReturnsOld ? WithValue(result, returnsNew ? after : before, tree) : result);
    }

    // Returns the elements of the first collection that are missing or different in the second.
    private static Span<CollectionMember> Subtract(byte[]? first, byte[]? second, ValueKind type)
    {
        List<CollectionMember> members = [];
        var others = new HashFields(second);
        for (var fields = new HashFields(first); fields.MoveNext(); )
        {
            if (!others.Find(fields.Name) || !others.Value.SequenceEqual(fields.Value))
                members.Add(CollectionValue.GetMember(first!, fields, type));
        }
        return CollectionsMarshal.AsSpan(members);
    }

    private static OperationResult CreateResult(Outcome outcome, long number) =>
        new(ResultKind.Done) { Outcome = outcome, Number = number };

    private static OperationResult WithValue(in OperationResult result, byte[]? value, TreeCollection tree) =>
        result with
        {
            Value = value,
            ValueKind = tree.Type,
            ValueKnown = true,
        };
}
