// Program order constraints for the serializability checker: a connection's transactions must take effect in the order sent.
using System.Numerics;

namespace Firecloud.TestSupport.Checker;

/// <summary>The transactions that the same connection sent before a given transaction.</summary>
/// <param name="LastDone">The index of the last completed predecessor, or -1 if there is none.</param>
/// <param name="Unknown">A bit mask of the predecessors whose outcome is unknown.</param>
internal readonly record struct Predecessors(int LastDone, BigInteger Unknown)
{
    public static readonly Predecessors None = new(-1, BigInteger.Zero);
}

/// <summary>Lists, for each transaction in a history, the transactions that were sent earlier on the same connection.</summary>
internal sealed class ProgramOrder
{
    public ProgramOrder(HistoryTransaction[] done, HistoryTransaction[] unknown)
    {
        OfDone = [.. done.Select(_ => Predecessors.None)];
        OfUnknown = [.. unknown.Select(_ => Predecessors.None)];
        var connections = done.Index()
            .Concat(unknown.Index())
            .Where(entry => entry.Item.Connection is not null)
            .GroupBy(entry => entry.Item.Connection);
        foreach (var connection in connections)
        {
            if (connection.CountBy(entry => entry.Item.Sequence).Any(count => count.Value > 1))
                throw new ArgumentException($"Two transactions of connection {connection.Key} have the same sequence position.");
            var earlier = Predecessors.None;
            foreach (var (index, transaction) in connection.OrderBy(entry => entry.Item.Sequence))
            {
                var isDone = transaction.Outcome == Outcome.Done;
                (isDone ? OfDone : OfUnknown)[index] = earlier;
                earlier = isDone
                    ? earlier with
                    {
                        LastDone = index,
                    }
                    : earlier with
                    {
                        Unknown = earlier.Unknown | (BigInteger.One << index),
                    };
            }
        }
    }

    /// <summary>Gets the predecessors of each completed transaction, indexed by transaction.</summary>
    public Predecessors[] OfDone { get; }

    /// <summary>Gets the predecessors of the transactions with an unknown outcome, by index.</summary>
    public Predecessors[] OfUnknown { get; }
}
