using System.Globalization;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>The membership of one epoch in the model: the list of member replicas and the votes of each member.</summary>
internal sealed record Configuration(IReadOnlyList<int> Members, IReadOnlyList<int> Votes)
{
    /// <summary>
    /// Returns the configuration after one membership change. <c>+1</c> adds a vote to slot 1, <c>-0</c> removes a vote from slot
    /// 0, and <c>2=3</c> assigns slot 2 to replica 3.
    /// </summary>
    /// <exception cref="ArgumentException">The text is not a valid membership change.</exception>
    public Configuration WithChange(string step)
    {
        var (slot, member) = step switch
        {
            ['+' or '-', var p] => (p - '0', 0),
            [var p, '=', var m] => (p - '0', m - '0'),
            _ => (-1, 0),
        };
        if (slot < 0 || slot >= Votes.Count || member is < 0 or > 9)
            throw new ArgumentException(
                $"'{step}' is not a valid membership change for {Votes.Count} slots. Use +<slot>, -<slot> or <slot>=<replica>."
            );
        if (step[0] is not ('+' or '-'))
            return this with { Members = [.. Members.Select((m, p) => p == slot ? member : m)] };
        var votes = Votes[slot] + (step[0] == '+' ? 1 : -1);
        if (votes < 0)
            throw new ArgumentException($"'{step}' removes a vote from slot {slot}, but that slot has no votes.");
        return this with { Votes = [.. Votes.Select((v, p) => p == slot ? votes : v)] };
    }

    /// <summary>
    /// Returns true if every quorum of this configuration intersects every quorum of the other configuration. Members are
    /// compared by their position in the member list.
    /// </summary>
    public bool QuorumsIntersect(Configuration other)
    {
        var all = (1 << Votes.Count) - 1;
        return Enumerable.Range(0, all + 1).All(slots => !(IsQuorum(slots) && other.IsQuorum(all & ~slots)));
    }

    /// <summary>Returns the number of votes of a replica, or 0 if the replica is not a member.</summary>
    public int VotesOf(int replica) => Members.Select((m, slot) => m == replica ? Votes[slot] : 0).Sum();

    public override string ToString() =>
        string.Join(
            ", ",
            Members.Select((m, slot) => string.Create(CultureInfo.InvariantCulture, $"replica {m} has {Votes[slot]} votes"))
        );

    private bool IsQuorum(int slots) => 2 * Votes.Where((_, slot) => (slots >> slot & 1) != 0).Sum() > Votes.Sum();
}
