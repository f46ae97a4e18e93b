namespace Firecloud.Protocol;

/// <summary>
/// Divides a fixed number of slots fairly among clients, without preemption. A client gets another slot only while it holds fewer
/// slots than are free, which limits it to half of the capacity. All clients on one machine together get at most seven eighths.
/// </summary>
/// <param name="places">The total number of slots.</param>
/// <remarks>The algorithm is the dynamic threshold scheme of Choudhury and Hahne (1998).</remarks>
internal sealed class Shares(int places)
{
    // The clients on one machine may hold up to this multiple of the number of free slots.
    private const int OfMachine = 7;

    private readonly Dictionary<Requester, int> _byClient = [];
    private readonly Dictionary<string, int> _byMachine = [];
    private int _taken;

    private int Free => places - _taken;

    /// <summary>Returns an error message if the client cannot get another slot, or null if it can.</summary>
    /// <param name="who">The client that requests a slot.</param>
    /// <param name="what">The plural name of the limited resource, for the error message.</param>
    public string? WhyNot(Requester who, string what)
    {
        var (own, ofMachine) = (_byClient.GetValueOrDefault(who), _byMachine.GetValueOrDefault(who.Host ?? ""));
        return own < Free && ofMachine < OfMachine * Free
            ? null
            : $"This client already has {own} {what} on this node, and its machine has {ofMachine}. The remaining {Free} of {places} are reserved for "
                + "other clients. Use another node, or watch a common prefix.";
    }

    /// <summary>Returns the number of additional slots that a client could get, ignoring the per-machine limit.</summary>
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
