// Defines the metrics of a node, which follow the OpenTelemetry naming conventions. The values are read from the node status at
// collection time. CounterTable defines the metrics of the status counters. docs/reference/metric-list.md is generated from both.
using System.Diagnostics.Metrics;
using Akka.Actor;
using Firecloud.Actors.Load;
using Firecloud.Actors.Node;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;

namespace Firecloud.Server.Web;

/// <summary>Registers the observable metric instruments of one node.</summary>
internal sealed class NodeMetrics : IDisposable
{
    private const int CacheDurationMs = 500;
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(1);

    private readonly FirecloudNode _node;
    private readonly TimeProvider _time;
    private readonly Meter _meter;
    private readonly Lock _lock = new();
    private readonly LastBackupReader _lastBackup;
    private NodeStatus? _status;
    private long _statusTimeMs = long.MinValue / 2;

    public NodeMetrics(FirecloudNode node, TimeProvider time)
    {
        _node = node;
        _time = time;
        _lastBackup = new LastBackupReader(node, time);
        _meter = new Meter(new MeterOptions(NodeTelemetry.Name) { Scope = this });
        AddCounterMetrics();
        AddMembershipMetrics();
        AddStoreMetrics();
        AddLinkMetrics();
        AddSecurityMetrics();
        AddClientMetrics();
        AddHealthMetrics();
        AddScaleOutMetrics();
    }

    public void Dispose() => _meter.Dispose();

    /// <summary>Fetches the node status asynchronously before a metrics collection starts.</summary>
    /// <remarks>
    /// Instrument callbacks are synchronous, so fetching the status in a callback would block a thread pool thread. The pool
    /// would compensate with an extra, long-lived thread, and having more threads than cores slows down every request.
    /// </remarks>
    public async Task PrefetchStatusAsync()
    {
        if (_time.MonotonicMs() - Volatile.Read(ref _statusTimeMs) < CacheDurationMs)
            return;
        var status = await TryGetStatusAsync();
        lock (_lock)
        {
            _status = status;
            _statusTimeMs = _time.MonotonicMs();
        }
    }

    private void AddMembershipMetrics()
    {
        AddGauge("firecloud.serving", "{node}", "1 if this node can serve requests, otherwise 0.", s => s.Serving ? 1 : 0);
        AddGauge(
            "firecloud.votes.reachable",
            "{vote}",
            "The total votes of the voting members that this node can reach, including its own.",
            s => s.VotesReachable
        );
        AddGauge("firecloud.votes.needed", "{vote}", "The number of votes required for a quorum.", s => s.VotesNeeded);
        AddGauge(
            "firecloud.votes.spare",
            "{vote}",
            "The number of spare votes: the votes of the reachable members that are not slow, minus the quorum size, minus the votes of the peer among them that has the most. A negative value means that losing that peer would leave this node without a healthy quorum.",
            s => s.GetSpareVotes()
        );
        AddGauge(
            "firecloud.recovering",
            "{node}",
            "1 if this node is recovering its state from the other members, otherwise 0.",
            s => s.State == "recovering" ? 1 : 0
        );
        AddGauge("firecloud.members.changing", "{change}", "1 if a membership change is in progress, otherwise 0.", s =>
            s.Change is null ? 0 : 1
        );
        _meter.CreateObservableGauge(
            "firecloud.member.index",
            () => Measure<long>(status => [MeasureIndex(status)]),
            "{member}",
            "The index of this node among the members of its cell. The labels are this node's own address and cell."
        );
        AddMemberGauge("firecloud.member.reachable", "{member}", "1 if the member is reachable from this node, otherwise 0.", m =>
            m.Reachable ? 1 : 0
        );
        AddMemberGauge(
            "firecloud.member.voting",
            "{member}",
            "1 if the member is reachable from this node and is voting, otherwise 0.",
            m => m is { Reachable: true, Voting: true } ? 1 : 0
        );
    }

    private void AddStoreMetrics()
    {
        AddGauge("firecloud.store.free", "By", "The space that is left until new values are refused, in bytes.", s =>
            s.Store?.FreeBytes ?? -1
        );
        AddGauge("firecloud.store.capacity", "By", "The size of the data at which new values are refused, in bytes.", s =>
            s.Store?.CapacityBytes ?? 0
        );
        AddGauge("firecloud.store.full", "{node}", "1 if the store is too full to accept new values, otherwise 0.", s =>
            s.Store is { Full: true } ? 1 : 0
        );
        AddGauge("firecloud.store.low", "{node}", "1 if the store is full or nearly full, otherwise 0.", s =>
            s.Store is { Low: true } ? 1 : 0
        );
        AddGauge("firecloud.store.size", "By", "The size of the stored data, in bytes.", s => s.Store?.SizeBytes ?? 0);
        AddGauge(
            "firecloud.store.pending_compaction",
            "By",
            "The number of bytes awaiting compaction. A large backlog stalls writes.",
            s => s.Store?.PendingCompactionBytes ?? 0
        );
        AddCounter(
            "firecloud.store.background_errors",
            "{error}",
            "The number of flushes and compactions that have failed since the store was opened.",
            s => s.Store?.BackgroundErrors ?? 0
        );
        _meter.CreateObservableGauge(
            "firecloud.backup.last_success_timestamp",
            () => Measure<long>(_ => _lastBackup.UnixMs is { } ms ? [new(ms / 1000)] : []),
            "s",
            "The Unix time at which the last successful backup of the cluster started, or 0 if there has been none."
        );
    }

    private void AddLinkMetrics()
    {
        AddMemberGauge(
            "firecloud.link.relays",
            "{node}",
            "The number of relay nodes on the route to the member: 0 for a direct link, or -1 if there is no route.",
            GetRelayCount
        );
        AddMemberGauge("firecloud.link.round_trip", "s", "The smoothed round-trip time to the member, in seconds.", m =>
            m.Link is { RoundTripMicros: > 0 and var micros } ? micros / 1e6 : null
        );
        AddLinkCounter("firecloud.link.datagrams", "{datagram}", "The number of datagrams sent to the member.", l =>
            l.DatagramsOut
        );
        AddLinkCounter(
            "firecloud.link.datagrams.lost",
            "{datagram}",
            "The number of datagrams sent to the member that were lost.",
            l => l.DatagramsLost
        );
        AddLinkCounter("firecloud.link.sent", "By", "The number of bytes sent to the member.", l => l.BytesOut);
        AddLinkCounter("firecloud.link.received", "By", "The number of bytes received from the member.", l => l.BytesIn);
    }

    private void AddSecurityMetrics()
    {
        AddGauge("firecloud.reload.failed", "{node}", "1 if the last reload of the credentials failed, otherwise 0.", s =>
            s.ReloadError is null ? 0 : 1
        );
        AddGauge("firecloud.users.checksum", "{checksum}", "A checksum that is equal on nodes with the same users.", s =>
            s.UsersChecksum
        );
        AddGauge(
            "firecloud.tls.certificate.expiry_timestamp",
            "s",
            "The Unix time at which the server certificate or one of its intermediate certificates expires, or 0 if none is configured.",
            s => (s.Tls?.CertificateExpiryMs ?? 0) / 1000
        );
        AddGauge(
            "firecloud.tls.client_ca.expiry_timestamp",
            "s",
            "The Unix time at which the first authority for client certificates expires, or 0 if none is configured.",
            s => (s.Tls?.ClientCaExpiryMs ?? 0) / 1000
        );
        AddGauge(
            "firecloud.tls.client_crl.expiry_timestamp",
            "s",
            "The Unix time at which the first revocation list expires, or 0 if none is configured.",
            s => (s.Tls?.ClientCrlExpiryMs ?? 0) / 1000
        );
    }

    private void AddClientMetrics()
    {
        _meter.CreateObservableGauge(
            "firecloud.build.info",
            () => new Measurement<long>(1, new KeyValuePair<string, object?>("firecloud.version", NodeContext.ProgramVersion)),
            "{node}",
            "Always 1. The label firecloud_version is the version that this node runs."
        );
        _meter.CreateObservableCounter(
            "firecloud.resp.refused_commands",
            () => Measure(MeasureRefusedCommands),
            "{command}",
            "The number of Redis commands that were refused as unsupported or disabled. The label firecloud_command is the name, or unknown."
        );
        AddLoadCounters("user", totals => totals.User);
        AddLoadCounters("command", totals => totals.Command);
    }

    private void AddLoadCounters(string label, Func<CommandTotals, string> getName)
    {
        Add("calls", "{request}", $"The number of requests that this node has served, by {label}.", totals => totals.Calls);
        Add("time", "s", $"The total duration of the requests of each {label}, in seconds.", totals =>
            totals.Duration.TotalSeconds
        );

        void Add(string name, string unit, string description, Func<CommandTotals, double> getValue) =>
            _meter.CreateObservableCounter(
                $"firecloud.{label}.{name}",
                () =>
                    _node
                        .Load.Totals.GroupBy(getName)
                        .Select(group => new Measurement<double>(
                            group.Sum(getValue),
                            new KeyValuePair<string, object?>($"firecloud.{label}", group.Key)
                        )),
                unit,
                description
            );
    }

    private void AddHealthMetrics()
    {
        _meter.CreateObservableGauge(
            "firecloud.unhealthy",
            () => Measure(MeasureProblems),
            "{node}",
            "1 if this node has the health problem that the label firecloud_problem names, otherwise 0."
        );
        _meter.CreateObservableGauge(
            "firecloud.clock.skew",
            () => Measure<double>(status => [new(status.Health.ClockSkewMs / 1000.0)]),
            "s",
            "How far this node's wall clock may be ahead of the cluster time, or behind it if negative, in seconds."
        );

        static IEnumerable<Measurement<long>> MeasureProblems(NodeStatus status) =>
            Enum.GetValues<HealthProblem>()
                .Select(problem => problem.GetName())
                .OfType<string>()
                .Select(name => new Measurement<long>(
                    status.Health.Problem == name ? 1 : 0,
                    new KeyValuePair<string, object?>("firecloud.problem", name)
                ));
    }

    // These metrics report no values until the cluster has a spare node or a second cell (replica group).
    private void AddScaleOutMetrics()
    {
        AddCellGauge("firecloud.cell.local", "{cell}", "1 if this node is a member of the cell, otherwise 0.", (s, c) =>
            c.Id == s.Cell ? 1 : 0
        );
        AddCellGauge(
            "firecloud.cell.quorum_reachable",
            "{cell}",
            "1 if the members of the cell that respond to this node hold a quorum, otherwise 0.",
            (_, c) => c.QuorumReachable ? 1 : 0
        );
        AddCellGauge(
            "firecloud.cell.faulty",
            "{cell}",
            "1 if the cell is suspended or contradicts this node's cluster map, otherwise 0.",
            (_, c) => c.Fault is null ? 0 : 1
        );
        AddCellGauge("firecloud.cell.draining", "{cell}", "1 if the cell is being removed, otherwise 0.", (_, c) =>
            c.IsActive ? 0 : 1
        );
        AddCellGauge(
            "firecloud.cell.shards",
            "{shard}",
            "The number of shards that the cell serves, including those that it is importing.",
            (_, c) => c.Shards
        );
        AddCellGauge(
            "firecloud.cell.shards.importing",
            "{shard}",
            "The number of shards whose records are still being copied to the cell.",
            (_, c) => c.Importing
        );
        AddCellGauge(
            "firecloud.cell.shards.exporting",
            "{shard}",
            "The number of shards whose records are still being copied from the cell.",
            (_, c) => c.Exporting
        );
        AddScaleOutGauge(
            "firecloud.balancer.running",
            "{balancer}",
            "1 if this node knows of a balancer that is neither paused nor in a dry run, otherwise 0.",
            s => [new(s is { Balancer: "running", ControlPlane.BalancerNode: not null } ? 1 : 0)]
        );
        AddScaleOutGauge("firecloud.spares", "{node}", "The number of reachable spare nodes that this node knows of.", s =>
            [new(CellPlanner.FindSpares(s.Cells, s.ControlPlane?.Nodes ?? []).Count)]
        );
    }

    private void AddScaleOutGauge(
        string name,
        string unit,
        string description,
        Func<ScaleOutStatus, IEnumerable<Measurement<long>>> values
    ) =>
        _meter.CreateObservableGauge(
            name,
            () => Measure(status => status.ScaleOut is ({ HasGrown: true } or { Cell: > 0 }) and { } cells ? values(cells) : []),
            unit,
            description
        );

    private void AddCellGauge(string name, string unit, string description, Func<ScaleOutStatus, CellStatus, long> value) =>
        AddScaleOutGauge(name, unit, description, status =>
            status.Cells.Select(cell => new Measurement<long>(
                value(status, cell),
                new KeyValuePair<string, object?>("firecloud.cell", cell.Id)
            ))
        );

    private async Task<NodeStatus?> TryGetStatusAsync()
    {
        try
        {
            var status = await _node.StatusAsync(StatusTimeout);
            if (status.Serving)
                await _lastBackup.RefreshAsync();
            return status;
        }
        catch (AskTimeoutException)
        {
            return null;
        }
    }

    // One series always exists, so that the metric is exported before the first refusal.
    private static IEnumerable<Measurement<long>> MeasureRefusedCommands(NodeStatus status) =>
        status
            .RefusedCommands.UnionBy([new(RefusedCommands.Unknown, 0, 0, "")], refused => refused.Command)
            .Select(refused => new Measurement<long>(
                refused.Count,
                new KeyValuePair<string, object?>("firecloud.command", refused.Command)
            ));

    private static Measurement<long> MeasureIndex(NodeStatus status) =>
        new(
            status.Node,
            new KeyValuePair<string, object?>("firecloud.member", status.Address),
            new KeyValuePair<string, object?>("firecloud.cell", status.ScaleOut?.Cell ?? 0)
        );

    private static double? GetRelayCount(MemberStatus member) =>
        member.Route switch
        {
            null or "direct" => 0,
            "none" => -1,
            var route => route.Split(" and ").Length,
        };

    private void AddGauge(string name, string unit, string description, Func<NodeStatus, long> value) =>
        _meter.CreateObservableGauge(
            name,
            () => Measure<long>(status => [new Measurement<long>(value(status))]),
            unit,
            description
        );

    private void AddCounterMetrics()
    {
        foreach (var counter in CounterTable.Rows)
        {
            if (counter.Metric is not { } metric)
                continue;
            if (metric.IsCumulative)
                AddCounter(metric.Name, metric.Unit, metric.Description, s => Math.Max(0, s.Counters[counter.Name]));
            else
                AddGauge(metric.Name, metric.Unit, metric.Description, s => s.Counters[counter.Name]);
        }
    }

    private void AddCounter(string name, string unit, string description, Func<NodeStatus, long> value) =>
        _meter.CreateObservableCounter(name, () => Measure<long>(status => [new(value(status))]), unit, description);

    private void AddMemberGauge(string name, string unit, string description, Func<MemberStatus, double?> value) =>
        _meter.CreateObservableGauge(
            name,
            () =>
                Measure(status =>
                    GetOtherMembers(status).Where(m => value(m) is not null).Select(m => Measure(m, value(m)!.Value))
                ),
            unit,
            description
        );

    private void AddLinkCounter(string name, string unit, string description, Func<LinkStatus, long> value) =>
        _meter.CreateObservableCounter(
            name,
            () =>
                Measure(status => GetOtherMembers(status).Where(m => m.Link is not null).Select(m => Measure(m, value(m.Link!)))),
            unit,
            description
        );

    private static IEnumerable<MemberStatus> GetOtherMembers(NodeStatus status) =>
        status.Members.Where(m => m.Node != status.Node);

    private static Measurement<T> Measure<T>(MemberStatus member, T value)
        where T : struct => new(value, new KeyValuePair<string, object?>("firecloud.member", member.Address));

    // Computes measurements from the node status. The status is cached briefly, because a collector invokes the callbacks of all
    // instruments in quick succession.
    private IEnumerable<Measurement<T>> Measure<T>(Func<NodeStatus, IEnumerable<Measurement<T>>> values)
        where T : struct
    {
        lock (_lock)
        {
            if (_time.MonotonicMs() - _statusTimeMs >= CacheDurationMs)
            {
                // Blocking is acceptable here. Prometheus scrapes prefetch the status, and the OTLP exporter runs on a dedicated
                // thread.
                _status = TryGetStatusAsync().GetAwaiter().GetResult();
                _statusTimeMs = _time.MonotonicMs();
            }
            return _status is null ? [] : values(_status);
        }
    }
}
