using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Commands.Collections;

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
    // Looking up one member costs about as much as reading and sorting this many members.
    private const int LookupCost = 2;
    private const int SampleGrowthFactor = 8;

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

    /// <summary>Returns the resulting members in the order of their names.</summary>
    /// <param name="inputs">The collections. A repeated key has the same instance.</param>
    /// <param name="limit">The number of members of an intersection after which the method may stop, or 0.</param>
    /// <param name="maxBytes">The maximum total size of the names that are merged or looked up, in bytes.</param>
    /// <exception cref="CollectionRefusedException">The inputs are too large.</exception>
    public CollectionMember[] Compute(Input[] inputs, long limit, long maxBytes)
    {
        // The order of additions affects their rounding. Redis starts with the smallest input, except in a difference.
        var turns = Enumerable.Range(0, inputCount).OrderBy(i => op == SetOperator.Difference ? 0 : inputs[i].Count).ToArray();
        var first = inputs[turns[0]];
        var count = limit == 0 ? first.Count : Math.Min(limit, first.Count);
        for (; ; count = Math.Min(first.Count, count * SampleGrowthFactor))
        {
            var result = Merge(Read(inputs, first, count, maxBytes), turns);
            if (count == first.Count || result.Length >= limit)
                return result;
        }
    }

    private static void CheckSize(Input input, long size, long maxSize, string unit)
    {
        if (size > maxSize)
            throw new CollectionRefusedException(
                input.Key,
                $"would combine at least {size} {unit}, but the limit is {maxSize}",
                "Combine fewer keys at a time, or iterate over them with SSCAN or ZSCAN."
            );
    }

    // Reads the members of each input. An intersection or difference can contain only members of the first input, so those are
    // looked up in a much larger input instead of reading all of it.
    private CollectionMember[][] Read(Input[] inputs, Input first, long count, long maxBytes)
    {
        var total = inputs.Sum(input => input == first || IsSearched(input) ? count : input.Count);
        CheckSize(inputs.MaxBy(input => input.Count)!, total, CollectionCommands.MaxSortedElements, "members");
        var candidates = first.Read(set => set.Select(new CollectionQuery().Take(0, count)));
        var names = Array.Exists(inputs, IsSearched) ? Array.ConvertAll(candidates, member => member.Name.ToArray()) : [];
        var members = new Dictionary<Input, CollectionMember[]> { [first] = candidates };
        var bytes = 0L;
        var lacksPages = false;
        foreach (var input in inputs)
        {
            try
            {
                if (members.TryAdd(input, []))
                    members[input] = input.Read(set =>
                        IsSearched(input) ? set.Find(names).OfType<CollectionMember>() : CollectionCommands.SelectAll(set)
                    );
            }
            catch (PagesMissingException)
            {
                lacksPages = true; // Continue, so that the missing B-tree pages of all inputs are fetched together.
            }
            bytes += (IsSearched(input) ? candidates : members[input]).Sum(member => (long)member.Name.Count);
            CheckSize(input, bytes, maxBytes, "bytes");
        }
        if (lacksPages)
            throw new PagesMissingException();
        foreach (var each in members.Values)
            Array.Sort(each, CollectionMember.CompareNames);
        return Array.ConvertAll(inputs, input => members[input]);

        bool IsSearched(Input input) => op != SetOperator.Union && input.Count > LookupCost * count;
    }

    private CollectionMember[] Merge(CollectionMember[][] inputs, int[] turns)
    {
        var positions = new int[inputCount];
        var result = new List<CollectionMember>();
        var heads = new PriorityQueue<int, (CollectionMember Member, int Turn)>(ByNameAndTurn);
        for (var turn = 0; turn < inputCount; turn++)
            Advance(turn);
        while (heads.TryDequeue(out var firstTurn, out var first))
        {
            var score = ZeroIfNaN(Weights[turns[firstTurn]] * first.Member.Score);
            var count = 1;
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

    /// <summary>A set or a sorted set with its key and its number of members.</summary>
    internal sealed record Input(Key Key, Collection Collection, long Count)
    {
        /// <summary>
        /// Reads members of this input. A corruption error names this input's key, even during another key's operation.
        /// </summary>
        public CollectionMember[] Read(Func<Collection, IEnumerable<CollectionMember>> select)
        {
            try
            {
                return [.. select(Collection)];
            }
            catch (MalformedBytesException e)
            {
                throw CollectionRefusedException.ForCorruption(Key, e.Message);
            }
        }
    }
}
