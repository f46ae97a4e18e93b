using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Specifies which members a <see cref="Combination"/> keeps.</summary>
internal enum SetOperator
{
    /// <summary>The members of any input are kept.</summary>
    Union,

    /// <summary>The members of all inputs are kept.</summary>
    Intersection,

    /// <summary>The members that only the first input contains are kept.</summary>
    Difference,
}

/// <summary>Computes the union, intersection or difference of collections, and combines the scores as Redis does.</summary>
/// <param name="op">The operator to apply.</param>
/// <param name="inputCount">The number of inputs, which is at least 1.</param>
internal sealed class Combination(SetOperator op, int inputCount)
{
    private static readonly (string Word, Func<double, double, double> Apply)[] Aggregates =
    [
        ("SUM", (total, score) => ZeroIfNaN(total + score)),
        ("MIN", (total, score) => score < total ? score : total),
        ("MAX", (total, score) => score > total ? score : total),
    ];

    private static readonly Comparer<(CollectionMember Member, int Turn)> ByNameAndTurn = Comparer<(
        CollectionMember Member,
        int Turn
    )>.Create((a, b) => CollectionMember.CompareNames(a.Member, b.Member) is not 0 and var order ? order : a.Turn - b.Turn);

    private Func<double, double, double> _aggregate = Aggregates[0].Apply;

    public SetOperator Operator => op;

    /// <summary>Gets the factor for the scores of each input.</summary>
    public double[] Weights { get; } = [.. Enumerable.Repeat(1.0, inputCount)];

    /// <summary>Selects the function that combines scores. Returns false unless the name is SUM, MIN or MAX.</summary>
    public bool TrySetAggregate(byte[] name)
    {
        var (word, aggregate) = Array.Find(Aggregates, candidate => CommandCall.Is(name, candidate.Word));
        _aggregate = aggregate ?? _aggregate;
        return word is not null;
    }

    /// <summary>Merges the inputs in one pass. The inputs and the result are in the order of their names.</summary>
    public CollectionMember[] Compute(CollectionMember[][] inputs)
    {
        // The order of additions affects their rounding. Redis starts with the smallest input, except in a difference.
        var turns = Enumerable.Range(0, inputCount).OrderBy(i => op == SetOperator.Difference ? 0 : inputs[i].Length).ToArray();
        var (positions, result) = (new int[inputCount], new List<CollectionMember>());
        var heads = new PriorityQueue<int, (CollectionMember Member, int Turn)>(ByNameAndTurn);
        for (var turn = 0; turn < inputCount; turn++)
            Advance(turn);
        while (heads.TryDequeue(out var firstTurn, out var first))
        {
            var (score, count) = (ZeroIfNaN(Weights[turns[firstTurn]] * first.Member.Score), 1);
            Advance(firstTurn);
            for (
                ;
                heads.TryPeek(out var turn, out var next) && CollectionMember.CompareNames(first.Member, next.Member) == 0;
                count++
            )
            {
                var weighted = Weights[turns[turn]] * next.Member.Score;
                score = _aggregate(score, op == SetOperator.Union ? ZeroIfNaN(weighted) : weighted);
                Advance(heads.Dequeue());
            }
            if (op == SetOperator.Union || (firstTurn == 0 && count == (op == SetOperator.Difference ? 1 : inputCount)))
                result.Add(first.Member with { Score = score });
        }
        return [.. result];

        void Advance(int turn)
        {
            if (positions[turn] < inputs[turns[turn]].Length)
                heads.Enqueue(turn, (inputs[turns[turn]][positions[turn]++], turn));
        }
    }

    private static double ZeroIfNaN(double score) => double.IsNaN(score) ? 0 : score;
}
