namespace Firecloud.Protocol;

/// <summary>
/// Shares a bounded number of places among clients, without taking one away from anybody. A client gets another while it has
/// fewer than are free, so at most half of all. The clients of one machine together get at most seven eighths.
/// </summary>
/// <param name="places">All there are.</param>
/// <remarks>Dynamic thresholds: Choudhury and Hahne 1998.</remarks>
internal sealed class Shares(int places)
{
    private const int OfMachine = 7; // times what is free

    private readonly Dictionary<Requester, int> _byClient = [];
    private readonly Dictionary<string, int> _byMachine = [];
    private int _taken;

    private int Free => places - _taken;

    /// <summary>Why a client gets no further place, for people; null where it gets one.</summary>
    /// <param name="who">The client.</param>
    /// <param name="what">What takes the places, in the plural.</param>
    public string? WhyNot(Requester who, string what)
    {
        var (own, ofMachine) = (_byClient.GetValueOrDefault(who), _byMachine.GetValueOrDefault(who.Host ?? ""));
        return own < Free && ofMachine < OfMachine * Free
            ? null
            : $"This client has {own} {what} at this node, and its machine {ofMachine}. The other {Free} of {places} are kept for "
                + "other clients. Ask another node, or watch a common prefix.";
    }

    /// <summary>How many more places a client would get, its machine aside.</summary>
    public int RoomOf(Requester who) => Math.Max(0, (Free - _byClient.GetValueOrDefault(who) + 1) / 2);

    public void Take(Requester who) => Change(who, 1);

    public void Give(Requester who) => Change(who, -1);

    private void Change(Requester who, int by)
    {
        _taken += by;
        Change(_byClient, who, by);
        Change(_byMachine, who.Host ?? "", by);
    }

    private static void Change<T>(Dictionary<T, int> held, T who, int by)
        where T : notnull
    {
        var now = held[who] = held.GetValueOrDefault(who) + by;
        Invariant.That(now >= 0);
        if (now == 0)
            held.Remove(who);
    }
}
