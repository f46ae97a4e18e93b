// NodeMetrics.cs - what a node measures of itself, by OpenTelemetry's names: read from its status whenever somebody collects
// them. docs/metrics.md is written from here.
using System.Diagnostics.Metrics;
using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Web;

/// <summary>The instruments of one node.</summary>
internal sealed class NodeMetrics : IDisposable
{
    private const int FreshMs = 500;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);

    private readonly FirecloudNode _node;
    private readonly TimeProvider _time;
    private readonly Meter _meter;
    private readonly Lock _lock = new();
    private NodeStatus? _status;
    private long _readMs = long.MinValue / 2;

    public NodeMetrics(FirecloudNode node, TimeProvider time)
    {
        (_node, _time) = (node, time);
        _meter = new Meter(new MeterOptions(NodeTelemetry.Name) { Scope = this });
        Gauge("firecloud.serving", "{node}", "1 while requests at this node can be done, else 0.", s => s.Serving ? 1 : 0);
        Gauge("firecloud.votes.reachable", "{vote}", "Votes that this node reaches.", s => s.VotesReachable);
        Gauge("firecloud.votes.needed", "{vote}", "Votes that decide.", s => s.VotesNeeded);
        Gauge(
            "firecloud.votes.spare",
            "{vote}",
            "Votes beyond those needed that are left when the weightiest other node fails too; below 0 that stops requests here.",
            s =>
                s.VotesReachable
                    - s.VotesNeeded
                    - s.Members.Where(m => m.Node != s.Node && m is { Reachable: true, Voting: true }).Max(m => (int?)m.Votes)
                ?? 0
        );
        Gauge("firecloud.keys", "{key}", "Keys in this node's memory, deleted ones for a while too.", s => s.Counters["keys"]);
        Gauge("firecloud.shards.owned", "{shard}", "Shards whose requests this node runs.", s => s.Counters["shardsHeld"]);
        Gauge("firecloud.records.behind", "{record}", "Records that it lacked when last compared with another.", s =>
            s.Counters["behind"]
        );
        Gauge("firecloud.store.free", "By", "Bytes free on its disk; -1 in memory.", s => s.Store?.FreeBytes ?? -1);
        Gauge("firecloud.store.full", "{node}", "1 while its disk has no room for new values, else 0.", s =>
            s.Store is { Full: true } ? 1 : 0
        );
        Gauge("firecloud.store.size", "By", "Bytes of its tables on disk.", s => s.Store?.SizeBytes ?? 0);
        Gauge("firecloud.store.to_merge", "By", "Bytes on disk that wait to be merged; much of it makes writes wait.", s =>
            s.Store?.ToMergeBytes ?? 0
        );
        Gauge("firecloud.recovering", "{node}", "1 while it takes what it has lost from the others, else 0.", s =>
            s.State == "recovering" ? 1 : 0
        );
        Gauge("firecloud.recovery.records", "{record}", "Records that it took in its last recovery.", s =>
            s.Counters["recovered"]
        );
        Gauge("firecloud.members.changing", "{change}", "1 while members or their votes are changed, else 0.", s =>
            s.Change is null ? 0 : 1
        );
        Gauge("firecloud.requests.pending", "{request}", "Requests of its clients that it has not answered yet.", s =>
            s.Counters["requestsPending"]
        );
        Count(
            "firecloud.questions.refused",
            "{question}",
            "Questions of this owner that a replica refused, for another owner had a higher ballot: two nodes in conflict.",
            "questionsRefused"
        );
        Count("firecloud.requests.taken", "{request}", "Requests of its Redis clients and its own process.", "requestsTaken");
        Count("firecloud.requests.forwarded", "{batch}", "Batches of requests that went to other owners.", "requestsForwarded");
        Count("firecloud.records.heard", "{record}", "Records that it took from others by catching up or repair.", "heard");
        Count("firecloud.records.divergent", "{key}", "Keys found with one version and two values: must stay 0.", "divergent");
        Count("firecloud.frames.bad", "{frame}", "Frames that were no message, and were dropped.", "badFrames");
        Count("firecloud.datagrams.forged", "{datagram}", "Datagrams whose seal was wrong.", "datagramsForged");
        Count("firecloud.datagrams.replayed", "{datagram}", "Datagrams that came again.", "datagramsReplayed");
        Count(
            "firecloud.datagrams.dropped",
            "{datagram}",
            "Datagrams that the kernel had no room for.",
            "datagramsDroppedByKernel"
        );
        Count("firecloud.datagrams.relayed", "{datagram}", "Datagrams of others that it passed on.", "relayed");
        Count("firecloud.routes.changed", "{route}", "How often another way to some member was taken.", "routeChanges");
        Count("firecloud.suspicions", "{suspicion}", "How often a member was silent for too long.", "suspicions");
        Members("firecloud.member.reachable", "{member}", "1 while this node reaches the member, else 0.", m =>
            m.Reachable ? 1 : 0
        );
        Members("firecloud.member.voting", "{member}", "1 if the member is reachable from this node and votes, else 0.", m =>
            m is { Reachable: true, Voting: true } ? 1 : 0
        );
        Members(
            "firecloud.link.relays",
            "{node}",
            "Nodes between this one and the member: 0 directly, -1 without any way.",
            RelaysOf
        );
        Members("firecloud.link.round_trip", "s", "Round trip to the member.", m =>
            m.Link is { RoundTripMicros: > 0 and var micros } ? micros / 1e6 : null
        );
        Links("firecloud.link.datagrams", "{datagram}", "Datagrams sent to the member.", l => l.DatagramsOut);
        Links("firecloud.link.datagrams.lost", "{datagram}", "Of them, those that were lost.", l => l.DatagramsLost);
        Links("firecloud.link.sent", "By", "Bytes sent to the member.", l => l.BytesOut);
        Links("firecloud.link.received", "By", "Bytes received from the member.", l => l.BytesIn);
    }

    public void Dispose() => _meter.Dispose();

    /// <summary>Reads the status ahead, for a collection that begins now.</summary>
    /// <remarks>
    /// The instruments are asked without a way to wait. Where one does on a thread of the pool, the pool adds a thread, and keeps
    /// it for long: with more threads than cores every request is slower.
    /// </remarks>
    public async Task ReadAheadAsync()
    {
        if (_time.MonotonicMs() - Volatile.Read(ref _readMs) < FreshMs)
            return;
        var status = await ReadAsync();
        lock (_lock)
            (_status, _readMs) = (status, _time.MonotonicMs());
    }

    private async Task<NodeStatus?> ReadAsync()
    {
        try
        {
            return await _node.StatusAsync(Patience);
        }
        catch (AskTimeoutException)
        {
            return null;
        }
    }

    private static double? RelaysOf(MemberStatus member) =>
        member.Route switch
        {
            null or "direct" => 0,
            "none" => -1,
            var way => way.Split(" and ").Length,
        };

    private void Gauge(string name, string unit, string what, Func<NodeStatus, long> value) =>
        _meter.CreateObservableGauge(name, () => Of<long>(status => [new Measurement<long>(value(status))]), unit, what);

    private void Count(string name, string unit, string what, string counter) =>
        _meter.CreateObservableCounter(
            name,
            () => Of<long>(status => [new Measurement<long>(Math.Max(0, status.Counters[counter]))]),
            unit,
            what
        );

    private void Members(string name, string unit, string what, Func<MemberStatus, double?> value) =>
        _meter.CreateObservableGauge(
            name,
            () => Of(status => Others(status).Where(m => value(m) is not null).Select(m => Of(m, value(m)!.Value))),
            unit,
            what
        );

    private void Links(string name, string unit, string what, Func<LinkStatus, long> value) =>
        _meter.CreateObservableCounter(
            name,
            () => Of(status => Others(status).Where(m => m.Link is not null).Select(m => Of(m, value(m.Link!)))),
            unit,
            what
        );

    private static IEnumerable<MemberStatus> Others(NodeStatus status) => status.Members.Where(m => m.Node != status.Node);

    private static Measurement<T> Of<T>(MemberStatus member, T value)
        where T : struct => new(value, new KeyValuePair<string, object?>("firecloud.member", member.Address));

    // Whoever collects asks one instrument after the other.
    private IEnumerable<Measurement<T>> Of<T>(Func<NodeStatus, IEnumerable<Measurement<T>>> values)
        where T : struct
    {
        lock (_lock)
        {
            if (_time.MonotonicMs() - _readMs >= FreshMs)
            {
                _status = ReadAsync().GetAwaiter().GetResult(); // the thread that pushes has nothing else to do
                _readMs = _time.MonotonicMs();
            }
            return _status is null ? [] : values(_status);
        }
    }
}
