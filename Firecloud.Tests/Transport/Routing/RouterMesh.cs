// Simulates the routers of a cluster over an in-memory network in virtual time. Each directed link is either up or down. Datagram
// delays are random and determined by a seed.
using Firecloud.Transport.Routing;
using Xunit;

namespace Firecloud.Tests.Transport.Routing;

internal sealed class RouterMesh
{
    public static readonly RouteSettings Settings = new(IntervalUs: 50_000, LinkTimeoutUs: 200_000, HoldDownUs: 1_000_000);

    private readonly Random _random;
    private readonly PriorityQueue<(int From, int To, byte[] Bytes), long> _network = new();
    private readonly bool[,] _up;
    private ulong _lastBootId;

    public RouterMesh(int seed, int count = 4)
    {
        _random = new Random(seed);
        _up = new bool[count, count];
        Routers = new Router[count];
        Pairs = [.. from a in Enumerable.Range(0, count) from b in Enumerable.Range(0, count) where a != b select (a, b)];
        Restore();
        for (var i = 0; i < count; i++)
            Restart(i);
    }

    public Router[] Routers { get; }
    public long Now { get; private set; } = 1_000_000;
    public long Probes { get; private set; }
    public double Loss { get; set; }
    public List<(long At, int Node, RouteChange Change)> Changes { get; } = [];
    public int Count => Routers.Length;

    public IReadOnlyList<(int From, int To)> Pairs { get; }

    public void Restart(int node) =>
        Routers[node] = new Router(node, Count, Settings, ++_lastBootId, new Random(_random.Next()), Now + _random.Next(20_000));

    public bool IsUp(int from, int to) => _up[from, to];

    public void SetLink(int from, int to, bool up) => _up[from, to] = up;

    public void FailLink(int a, int b) => _up[a, b] = _up[b, a] = false;

    public void Restore()
    {
        foreach (var (a, b) in Pairs)
            _up[a, b] = true;
    }

    /// <summary>
    /// Sets the state of every directed link from a bit mask. Bit i is 1 if link i of <see cref="Pairs"/> is up.
    /// </summary>
    public void SetDirected(int bits)
    {
        var i = 0;
        foreach (var (a, b) in Pairs)
            _up[a, b] = (bits >> i++ & 1) != 0;
    }

    public void Run(long durationUs, Func<bool>? until = null)
    {
        var end = Now + durationUs;
        var payload = new byte[ProbePayload.MaxSize];
        while (Now < end && until?.Invoke() != true)
        {
            for (var i = 0; i < Count; i++)
            {
                if (Routers[i].DeadlineUs > Now || !Routers[i].OnTimer(Now))
                    continue;
                var length = Routers[i].WriteProbe(payload, Now);
                for (var to = 0; to < Count; to++)
                {
                    if (to != i)
                        Send(i, to, payload.AsSpan(0, length));
                }
            }
            var next = end;
            foreach (var router in Routers)
                next = Math.Min(next, router.DeadlineUs);
            if (_network.TryPeek(out _, out var due))
                next = Math.Min(next, due);
            Now = Math.Max(next, Now + 1);
            while (_network.TryPeek(out var datagram, out due) && due <= Now)
            {
                _network.Dequeue();
                Assert.True(Routers[datagram.To].OnProbe(datagram.From, datagram.Bytes, Now));
            }
            for (var i = 0; i < Count; i++)
            {
                while (Routers[i].TryTakeChange(out var change))
                    Changes.Add((Now, i, change));
            }
        }
    }

    /// <summary>
    /// Returns the nodes that a datagram visits on the current route between two nodes, or null if there is no route or one of
    /// its links is down.
    /// </summary>
    public List<int>? TraceRoute(int from, int to)
    {
        var path = Routers[from].Table.Routes[to];
        if (!path.IsKnown)
            return null;
        var (current, next, hops, visited) = (from, path.FirstHop(to), path.Hops, new List<int> { from });
        while (true)
        {
            if (!_up[current, next])
                return null;
            visited.Add(next);
            Assert.True(visited.Count <= 4, "The route uses more than two relays.");
            if (hops == RoutePath.Arrived)
                break;
            (current, next, hops) = (next, RelayPolicy.GetNextHop(hops, to), RelayPolicy.GetNextHopsField(hops));
        }
        for (var i = 1; i < visited.Count; i++)
            Assert.True(visited.IndexOf(visited[i]) == i, "The route visits a node twice.");
        return current == to || next == to
            ? visited
            : throw new InvalidOperationException($"The route from {from} to {to} ended at node {next}.");
    }

    /// <summary>Returns the number of links on the shortest working path between two nodes, or 0 if no path exists.</summary>
    public int GetDistance(int from, int to)
    {
        var distance = new int[Count];
        var queue = new Queue<int>([from]);
        while (queue.TryDequeue(out var current))
        {
            for (var next = 0; next < Count; next++)
            {
                if (!_up[current, next] || next == from || distance[next] > 0)
                    continue;
                distance[next] = distance[current] + 1;
                queue.Enqueue(next);
            }
        }
        return distance[to];
    }

    /// <summary>
    /// Returns a description of the first routing error, or null if there is none. It is an error if a route uses a failed link,
    /// or if two nodes are connected in both directions but have no route. Nodes that are connected in only one direction need no
    /// route, because route discovery requires a return path.
    /// </summary>
    public string? FindRouteError()
    {
        foreach (var (a, b) in Pairs)
        {
            if (TraceRoute(a, b) is not null)
                continue;
            if (GetDistance(a, b) is > 0 and <= 3 && GetDistance(b, a) > 0)
                return $"Nodes {a} and {b} are connected, but the route {Routers[a].Table.Routes[b]} does not work.";
            if (Routers[a].Table.Routes[b].IsKnown)
                return $"Node {a} has the route {Routers[a].Table.Routes[b]} to node {b}, but that route uses a failed link.";
        }
        return null;
    }

    private void Send(int from, int to, ReadOnlySpan<byte> payload)
    {
        Probes++;
        if (!_up[from, to] || _random.NextDouble() < Loss)
            return;
        _network.Enqueue((from, to, payload.ToArray()), Now + 100 + _random.Next(400));
    }
}
