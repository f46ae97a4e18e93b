// The constraints that the order of a connection's commands adds to the search for a serial order.
using System.Numerics;

namespace Firecloud.TestSupport.Checker;

/// <summary>The transactions that the same connection sent before a given transaction.</summary>
/// <param name="LastDone">The index of the last done transaction among them, or -1 if there is none.</param>
/// <param name="Unknown">The indexes of those with an unknown outcome, as a bit mask.</param>
internal readonly record struct Predecessors(int LastDone, BigInteger Unknown)
{
    public static readonly Predecessors None = new(-1, BigInteger.Zero);
}

/// <summary>Lists the predecessors of each transaction of a history.</summary>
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

    /// <summary>Gets the predecessors of the done transactions, by index.</summary>
    public Predecessors[] OfDone { get; }

    /// <summary>Gets the predecessors of the transactions with an unknown outcome, by index.</summary>
    public Predecessors[] OfUnknown { get; }
}
