using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// Divides a fixed number of slots fairly among clients, without taking slots back. A client gets another slot only while more
/// slots are free than it already holds. One client can therefore hold at most half of the slots. A similar rule limits all
/// clients of one principal together to seven eighths of the slots.
/// </summary>
/// <param name="capacity">The total number of slots.</param>
/// <remarks>The algorithm is the dynamic threshold scheme of Choudhury and Hahne (1998).</remarks>
internal sealed class FairQuota(int capacity)
{
    // The clients of one principal get another slot only while they hold fewer than this many times the number of free slots.
    // One principal can therefore use at most 7/8 of the quota.
    private const long PrincipalFactor = 7;

    private readonly Dictionary<Requester, int> _byClient = [];
    private readonly Dictionary<string, int> _byPrincipal = [];

    /// <summary>Gets the number of slots that all clients hold.</summary>
    public int Used { get; private set; }

    private int Free => capacity - Used;

    /// <summary>Returns true if the client may use more of the resource.</summary>
    public bool Allows(Requester client) =>
        HeldBy(client) < Free && _byPrincipal.GetValueOrDefault(client.Principal ?? "") < PrincipalFactor * Free;

    /// <summary>Returns an error message if the client may not use any more of the resource, or null if it may.</summary>
    /// <param name="client">The client that requests the resource.</param>
    /// <param name="resourceName">The plural name of the limited resource, for the error message.</param>
    public string? GetRejectionReason(Requester client, string resourceName)
    {
        var clientCount = HeldBy(client);
        var principalCount = _byPrincipal.GetValueOrDefault(client.Principal ?? "");
        return Allows(client)
            ? null
            : $"This client already has {clientCount} {resourceName} on this node, and its principal has {principalCount}. "
                + $"The remaining {Free} of {capacity} are reserved for other clients. "
                + "Use another node, or watch a common prefix.";
    }

    /// <summary>Returns the number of additional slots that a client could get, ignoring the per-principal limit.</summary>
    public int RemainingFor(Requester client) => Math.Max(0, (Free - HeldBy(client) + 1) / 2);

    public int HeldBy(Requester client) => _byClient.GetValueOrDefault(client);

    public void Acquire(Requester client, int slots = 1) => Adjust(client, slots);

    public void Release(Requester client, int slots = 1) => Adjust(client, -slots);

    private void Adjust(Requester client, int delta)
    {
        Used += delta;
        Adjust(_byClient, client, delta);
        Adjust(_byPrincipal, client.Principal ?? "", delta);
    }

    private static void Adjust<T>(Dictionary<T, int> counts, T client, int delta)
        where T : notnull
    {
        var newCount = counts.GetValueOrDefault(client) + delta;
        counts[client] = newCount;
        Invariant.That(newCount >= 0);
        if (newCount == 0)
            counts.Remove(client);
    }
}
