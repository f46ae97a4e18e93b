// Configuration.cs - who is a member in an epoch, in which place, and with how many votes (section 9).
using System.Globalization;

namespace Firecloud.Simulator.Explorer;

/// <summary>Each place's replica, and its votes.</summary>
internal sealed record Configuration(IReadOnlyList<int> Members, IReadOnlyList<int> Votes)
{
    /// <summary>
    /// What a step makes of it: <c>+1</c> is a vote more in place 1, <c>-0</c> one less in place 0, <c>2=3</c> gives place 2 to
    /// replica 3.
    /// </summary>
    /// <exception cref="ArgumentException">It is no such step.</exception>
    public Configuration After(string step)
    {
        var (place, member) = step switch
        {
            ['+' or '-', var p] => (p - '0', 0),
            [var p, '=', var m] => (p - '0', m - '0'),
            _ => (-1, 0),
        };
        if (place < 0 || place >= Votes.Count || member is < 0 or > 9)
            throw new ArgumentException($"'{step}' is no change of {Votes.Count} places: +1, -0, or 2=3.");
        if (step[0] is not ('+' or '-'))
            return this with { Members = [.. Members.Select((m, p) => p == place ? member : m)] };
        var votes = Votes[place] + (step[0] == '+' ? 1 : -1);
        if (votes < 0)
            throw new ArgumentException($"'{step}' takes a vote from place {place}, which has none.");
        return this with { Votes = [.. Votes.Select((v, p) => p == place ? votes : v)] };
    }

    /// <summary>Each quorum of this one shares a place with each of the other.</summary>
    public bool Meets(Configuration other)
    {
        var all = (1 << Votes.Count) - 1;
        return Enumerable.Range(0, all + 1).All(places => !(IsQuorum(places) && other.IsQuorum(all & ~places)));
    }

    /// <summary>0 for who is no member.</summary>
    public int VotesOf(int replica) => Members.Select((m, place) => m == replica ? Votes[place] : 0).Sum();

    public override string ToString() =>
        string.Join(", ", Members.Select((m, place) => string.Create(CultureInfo.InvariantCulture, $"{m} has {Votes[place]}")));

    private bool IsQuorum(int places) => 2 * Votes.Where((_, place) => (places >> place & 1) != 0).Sum() > Votes.Sum();
}
