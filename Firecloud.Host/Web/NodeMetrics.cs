// Defines the metrics of a node, which follow the OpenTelemetry naming conventions. The values are read from the node status at
// collection time. docs/metrics.md is generated from these definitions.
using System.Diagnostics.Metrics;
using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Web;

/// <summary>Registers the observable metric instruments of one node.</summary>
internal sealed class NodeMetrics : IDisposable
{
    private const int FreshMs = 500;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);

    private readonly FirecloudNode _node;
    private readonly TimeProvider _time;
    private readonly Meter _meter = new(NodeTelemetry.Name);
    private readonly Lock _lock = new();
    private NodeStatus? _status;
    private long _readMs = long.MinValue / 2;

    public NodeMetrics(FirecloudNode node, TimeProvider time)
    {
        (_node, _time) = (node, time);
        Gauge("firecloud.serving", "{node}", "1 if this node can serve requests, otherwise 0.", s => s.Serving ? 1 : 0);
        Gauge("firecloud.votes.reachable", "{vote}", "The total votes of the voting members that this node can reach, including its own.", s => s.VotesReachable);
        Gauge("firecloud.votes.needed", "{vote}", "The number of votes required for a quorum.", s => s.VotesNeeded);
        Gauge(
            "firecloud.votes.spare",
            "{vote}",
            "The reachable votes in excess of a quorum that would remain if the other member with the most votes failed. If negative, that failure would leave this node without a quorum.",
            s =>
                s.VotesReachable
                    - s.VotesNeeded
                    - s.Members.Where(m => m.Node != s.Node && m is { Reachable: true, Voting: true }).Max(m => (int?)m.Votes)
                ?? 0
        );
        Gauge("firecloud.keys", "{key}", "The number of keys stored on this node, including tombstones that have not been purged yet.", s => s.Counters["keys"]);
        Gauge("firecloud.shards.owned", "{shard}", "The number of shards that this node owns.", s => s.Counters["shardsHeld"]);
        Gauge("firecloud.records.behind", "{record}", "The number of records that were missing or outdated on this node at the last anti-entropy comparison.", s =>
            s.Counters["behind"]
        );
        Gauge("firecloud.store.free", "By", "The free disk space in bytes, or -1 for in-memory storage.", s => s.Store?.FreeBytes ?? -1);
        Gauge("firecloud.store.full", "{node}", "1 if the disk is too full to store new values, otherwise 0.", s =>
            s.Store is { Full: true } ? 1 : 0
        );
        Gauge("firecloud.store.size", "By", "The size of the table files on disk, in bytes.", s => s.Store?.SizeBytes ?? 0);
        Gauge("firecloud.store.pending_compaction", "By", "The number of bytes awaiting compaction. A large backlog stalls writes.", s =>
            s.Store?.ToMergeBytes ?? 0
        );
        Gauge("firecloud.recovering", "{node}", "1 if this node is recovering its state from the other members, otherwise 0.", s =>
            s.State == "recovering" ? 1 : 0
        );
        Gauge("firecloud.recovery.records", "{record}", "The number of records that this node received during its last recovery.", s =>
            s.Counters["recovered"]
        );
        Gauge("firecloud.members.changing", "{change}", "1 if a membership change is in progress, otherwise 0.", s =>
            s.Change is null ? 0 : 1
        );
        Gauge("firecloud.requests.pending", "{request}", "The number of client requests in flight on this node.", s =>
            s.Counters["requestsPending"]
        );
        Count(
            "firecloud.ballot.rejections",
            "{rejection}",
            "The number of requests from this node that a replica rejected because it had promised a higher ballot. An increase means that two nodes are competing for a shard.",
            "questionsRefused"
        );
        Count("firecloud.requests.accepted", "{request}", "The number of requests received from Redis clients and in-process clients.", "requestsTaken");
        Count("firecloud.requests.forwarded", "{batch}", "The number of request batches forwarded to shard owners on other nodes.", "requestsForwarded");
        Count("firecloud.records.repaired", "{record}", "The number of records copied from other members by anti-entropy or read repair.", "heard");
        Count("firecloud.records.divergent", "{key}", "The number of keys found with different values for the same version. Any value above 0 indicates a bug.", "divergent");
        Count("firecloud.frames.bad", "{frame}", "The number of frames dropped because they could not be decoded.", "badFrames");
        Count("firecloud.datagrams.forged", "{datagram}", "The number of datagrams dropped because they failed authentication.", "datagramsForged");
        Count("firecloud.datagrams.replayed", "{datagram}", "The number of datagrams dropped as duplicates or replays.", "datagramsReplayed");
        Count(
            "firecloud.datagrams.dropped",
            "{datagram}",
            "The number of datagrams that the kernel dropped because the receive buffer was full.",
            "datagramsDroppedByKernel"
        );
        Count("firecloud.datagrams.relayed", "{datagram}", "The number of datagrams that this node relayed for other nodes.", "relayed");
        Count("firecloud.routes.changed", "{route}", "The number of times that the route to a member changed.", "routeChanges");
        Count("firecloud.suspicions", "{suspicion}", "The number of times that this node suspected an unresponsive member of having failed.", "suspicions");
        Members("firecloud.member.reachable", "{member}", "1 if the member is reachable from this node, otherwise 0.", m =>
            m.Reachable ? 1 : 0
        );
        Members("firecloud.member.voting", "{member}", "1 if the member is reachable from this node and is voting, otherwise 0.", m =>
            m is { Reachable: true, Voting: true } ? 1 : 0
        );
        Members(
            "firecloud.link.relays",
            "{node}",
            "The number of relay nodes on the route to the member: 0 for a direct link, or -1 if there is no route.",
            RelaysOf
        );
        Members("firecloud.link.round_trip", "s", "The smoothed round-trip time to the member, in seconds.", m =>
            m.Link is { RoundTripMicros: > 0 and var micros } ? micros / 1e6 : null
        );
        Links("firecloud.link.datagrams", "{datagram}", "The number of datagrams sent to the member.", l => l.DatagramsOut);
        Links("firecloud.link.datagrams.lost", "{datagram}", "The number of datagrams sent to the member that were lost.", l => l.DatagramsLost);
        Links("firecloud.link.sent", "By", "The number of bytes sent to the member.", l => l.BytesOut);
        Links("firecloud.link.received", "By", "The number of bytes received from the member.", l => l.BytesIn);
    }

    public void Dispose() => _meter.Dispose();

    /// <summary>Fetches the node status asynchronously before a metrics collection starts.</summary>
    /// <remarks>
    /// Instrument callbacks are synchronous, so without a prefetched status they would block a thread pool thread. The pool would
    /// then add a thread and keep it for a long time, and having more threads than cores slows down every request.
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

    // Caches the status, because a collector invokes the callbacks of all instruments in quick succession.
    private IEnumerable<Measurement<T>> Of<T>(Func<NodeStatus, IEnumerable<Measurement<T>>> values)
        where T : struct
    {
        lock (_lock)
        {
            if (_time.MonotonicMs() - _readMs >= FreshMs)
            {
                // Blocking is acceptable here, because the push exporter runs on a dedicated thread.
                _status = ReadAsync().GetAwaiter().GetResult();
                _readMs = _time.MonotonicMs();
            }
            return _status is null ? [] : values(_status);
        }
    }
}
