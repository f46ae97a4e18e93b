using System.Numerics;

namespace Firecloud.TestSupport.Checker;

/// <summary>Finds the dead ends of a search for a serial order, in which a value is overwritten before it is read.</summary>
/// <remarks>A set of transactions is a bit mask of indexes into the completed or the unknown-outcome transactions.</remarks>
internal sealed class ObservedValues(HistoryTransaction[] done, HistoryTransaction[] unknown)
{
    private readonly Dictionary<(string Key, string Value), Uses> _uses = [];

    /// <summary>Returns true if a remaining transaction has read a value that no remaining transaction can write.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">A value that the key no longer has.</param>
    /// <param name="ordered">The completed transactions that are already in the order.</param>
    /// <param name="usedUnknown">The unknown-outcome transactions that can no longer take effect.</param>
    public bool IsLost(string key, string value, BigInteger ordered, BigInteger usedUnknown)
    {
        if (!_uses.TryGetValue((key, value), out var uses))
        {
            uses = new(Find(done, key, value, HasRead), Find(done, key, value, MayWrite), Find(unknown, key, value, MayWrite));
            _uses.Add((key, value), uses);
        }
        return !(uses.Readers & ~ordered).IsZero
            && (uses.Writers & ~ordered).IsZero
            && (uses.UnknownWriters & ~usedUnknown).IsZero;
    }

    private static BigInteger Find(
        HistoryTransaction[] transactions,
        string key,
        string value,
        Func<Operation, string, bool> matches
    )
    {
        var found = BigInteger.Zero;
        foreach (var (index, transaction) in transactions.Index())
        {
            if (transaction.Operations.Any(operation => operation.Key == key && matches(operation, value)))
                found |= BigInteger.One << index;
        }
        return found;
    }

    private static bool HasRead(Operation operation, string value) =>
        operation is { IsCertain: true, Response.ValueKnown: true }
        && operation.Response.Value == value
        && (
            RegisterModel.IsReadOnly(operation)
            || operation.Kind is OperationKind.PutReturningOld or OperationKind.DeleteReturningOld
        );

    private bool MayWrite(Operation operation, string value) =>
        operation switch
        {
            { Kind: OperationKind.Increment, IsCertain: true, Response.Number: { } number } => RegisterModel.FormatNumber(number)
                == value,
            { Kind: OperationKind.Increment } => MayResultFromIncrements(operation.Key, value),
            _ => IsUnpredictable(operation) || operation.Value == value,
        };

    // Positive increments lead from a written number, or from 0, to a number that is larger by at most their sum.
    private bool MayResultFromIncrements(string key, string value)
    {
        var operations = done.Concat(unknown).SelectMany(t => t.Operations).Where(o => o.Key == key).ToList();
        if (operations.Exists(o => IsUnpredictable(o) || o is { Kind: OperationKind.Increment, Delta: <= 0 or > int.MaxValue }))
            return true;
        var sum = operations.Sum(o => o.Delta);
        return RegisterModel.TryParseNumber(value, out var result)
            && operations.Exists(o =>
                RegisterModel.TryParseNumber(o.Value, out var start) && start < result && (Int128)result - start <= sum
            );
    }

    private static bool IsUnpredictable(Operation operation) =>
        operation.Kind is OperationKind.Append or OperationKind.SetRange or OperationKind.Function;

    private readonly record struct Uses(BigInteger Readers, BigInteger Writers, BigInteger UnknownWriters);
}
