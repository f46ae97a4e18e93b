using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Master;

/// <summary>Builds the status of a node, and logs changes in the health of cells. This type is not thread-safe.</summary>
/// <param name="node">The initial context of the node.</param>
/// <param name="system">The node's actor system.</param>
/// <param name="changes">The source of the progress of membership changes and shard moves.</param>
internal sealed class StatusReporter(NodeContext node, ActorSystem system, MembershipChangeRunner changes)
{
    private const int MaxClients = 100;

    // How long the fault is reported after a cluster map arrives from a different cluster. The sender retries with another member
    // every second, so the fault stays visible while the conflict lasts.
    private const int ForeignMapTimeoutMs = 30_000;

    private readonly ActorSystem _system = system;
    private readonly CellHealthLog _cellLog = new(Logging.GetLogger(system, "cells"));
    private readonly TransferMonitor _replicaTransfer = new();
    private readonly TransferMonitor _changeTransfer = new();
    private readonly long _startedMs = node.Time.MonotonicMs();
    private NodeContext _node = node;
    private MembershipViewChanged? _membershipView;
    private (string? Fault, long UntilMs) _foreignMap;

    /// <summary>Sets the current configuration and its membership view, which is null until one has been computed.</summary>
    public void SetMembership(NodeContext current, MembershipViewChanged? view)
    {
        _node = current;
        _membershipView = view;
    }

    /// <summary>
    /// Reports a fault if a cluster map from a different cluster lists this cell. This detects members that lost their data and
    /// then accidentally bootstrapped a second cluster.
    /// </summary>
    public void ObserveMap(ClusterMap map)
    {
        var own = _node.Configuration.Placement;
        if (own.IsSuspended || map.IsOfSameCluster(own.Map) || map.FindCell(own.Cell) is not { } listed)
            return;
        // Require a majority of the addresses to match, because a single address may have been reused from a failed node of an
        // unrelated cluster.
        var members = own.Map.FindCell(own.Cell)!.Members.ToList();
        if (2 * members.Count(member => listed.Members.Any(member.HasSameAddress)) > members.Count)
            _foreignMap = (CellComparison.Compare(map, own.Cell, own).Fault, _node.Time.MonotonicMs() + ForeignMapTimeoutMs);
    }

    public void LogCellHealth()
    {
        if (_node.Configuration.Placement.HasOtherCells)
            _cellLog.OnTick(_node.Time.MonotonicMs(), BuildScaleOutStatus);
    }

    public void SampleStreams()
    {
        var nowMs = _node.Time.MonotonicMs();
        var counters = _node.Counters;
        var (kind, records) =
            _membershipView?.State == NodeState.Recovering
                ? ("recovery", counters.RecordsRecovered)
                : ("repair", counters.Records);
        _replicaTransfer.Update(nowMs, kind, counters.StreamProgress, records + counters.RecordsBehind);
        var change = changes.IsInProgress ? "re-replication" : "move";
        _changeTransfer.Update(nowMs, change, changes.CopyProgress ?? double.NaN, counters.Records);
    }

    public NodeStatus BuildStatus(TransportStatistics? transport)
    {
        SampleStreams();
        var configuration = _node.Configuration;
        var view = _membershipView;
        var usable = view is null ? [] : view.Usable - view.Problems.Stalled;
        return new NodeStatus
        {
            Node = _node.Self,
            Address = _node.GetMemberAddress(_node.Self),
            Zone = _node.Settings.Control.Zone,
            State = view?.State switch
            {
                NodeState.Voting => "voting",
                NodeState.Recovering => "recovering",
                NodeState.StoreFailed => "failed",
                _ => "waiting",
            },
            NotVotingReason = view is null ? "The node is starting." : view.NotVotingReason,
            SuspensionReason = configuration.Placement.SuspensionReason,
            Cluster = view is { ClusterId: not 0 } ? view.ClusterId.ToString("x", null) : null,
            Epoch = configuration.Epoch,
            Revision = _node.Record.Revision,
            Goal = _node.Record.Goal is { } goal ? MemberChange.FormatMembers(goal) : null,
            Change = changes.Progress,
            Transfers = [.. new[] { _replicaTransfer.Status, _changeTransfer.Status }.OfType<TransferStatus>()],
            ScaleOut = BuildScaleOutStatus(),
            Shards = configuration.Shards,
            VotesReachable = configuration.Votes.CountVotes(usable),
            VotesNeeded = configuration.Votes.Quorum,
            Serving = configuration.Votes.IsQuorum(usable) && !_node.Shared.IsWarmingUp,
            Store = _node.Counters.Store,
            RefusesCacheWrites = _node.Shared.CellSpace.RefusesCacheWrites,
            Health = GetHealthStatus(),
            Members = [.. configuration.Votes.AllMembers.Select(member => GetMemberStatus(member, transport))],
            UsersChecksum = _node.Settings.Access.Users.Checksum,
            ClientSecretsChecksum = UdpTransport.GetClientSecretsChecksum(_system),
            ReloadError = _node.Reloader?.Error,
            Clients = GetClientStatuses(transport),
            Counters = CounterTable.Read(_node.Counters, transport),
            Tls = _node.Counters.Tls,
            Operations = _node.Counters.Operations,
            Load = _node.Shared.Load.Status,
            RefusedCommands = _node.Counters.RefusedCommands.GetStatuses(),
            Version = NodeContext.ProgramVersion,
            MaxKeyBytes = _node.Settings.Limits.MaxKeyBytes,
            MaxValueBytes = _node.Settings.Limits.MaxValueBytes,
            MaxTransactionBytes = _node.Settings.Limits.MaxCommitBytes,
            CachesChecksum = _node.Settings.Storage.CachesChecksum,
            MemoryBytes = Environment.WorkingSet,
            ClockMs = _node.Time.UnixMs(),
            UptimeMs = _node.Time.MonotonicMs() - _startedMs,
        };
    }

    private HealthStatus GetHealthStatus()
    {
        var problem = _membershipView?.Problems[_node.Self].GetName();
        var blockedMs = Math.Max(_node.Shared.Syncs.BlockedMs, _node.Shared.Reads.BlockedMs);
        return new HealthStatus(
            problem,
            problem is null ? null : _node.Counters.HealthDescription,
            blockedMs,
            _node.Shared.ClockSkewMs
        );
    }

    private MemberStatus GetMemberStatus(int member, TransportStatistics? transport)
    {
        var configuration = _node.Configuration;
        var view = _membershipView;
        var isReachable = view?.Reachable.Contains(member) ?? false;
        var problem = isReachable ? view!.Problems[member] : HealthProblem.None;
        return new MemberStatus(
            member,
            configuration.Members[member].ToString(),
            configuration.Votes[member],
            member == configuration.Votes.Master,
            isReachable,
            view?.Voting.Contains(member) ?? false,
            view?.Full.Contains(member) ?? false,
            DescribeRoute(member, transport),
            transport?.Peers.Any(p => p.Member == member && p.DirectLinkUp) ?? false,
            member < _node.Counters.DifferingShards.Count ? _node.Counters.DifferingShards[member] : 0,
            GetLinkStatus(member, transport)
        )
        {
            HealthProblem = problem.GetName(),
            Slow = problem.IsSlow(),
            Demoted = view?.Demoted.Contains(member) ?? false,
        };
    }

    private ScaleOutStatus BuildScaleOutStatus() =>
        ScaleOutStatus.Create(
            _node.OtherCells,
            [.. (_membershipView?.Usable ?? []).Select(m => _node.Configuration.Members[m])],
            _node.Configuration.Placement.SuspensionReason
                ?? (_node.Time.MonotonicMs() < _foreignMap.UntilMs ? _foreignMap.Fault : null),
            changes.ExportProgress,
            _node.Shared.GetControlPlaneStatus?.Invoke()
        );

    private static ClientStatus[] GetClientStatuses(TransportStatistics? transport) =>
        transport is null
            ? []
            :
            [
                .. transport
                    .Peers.Where(p => p is { Client: not null, Peer: not null })
                    .OrderByDescending(p => p.ReservedBytes)
                    .Take(MaxClients)
                    .Select(p => new ClientStatus(p.Client!, $"{p.Peer!.Host}:{p.Peer.Port}", p.ReservedBytes)),
            ];

    private static LinkStatus? GetLinkStatus(int member, TransportStatistics? transport) =>
        transport?.Peers.FirstOrDefault(p => p.Member == member) is { } peer
            ? new LinkStatus(peer.RoundTripMicros, peer.DatagramsOut, peer.Lost, peer.Retransmitted, peer.BytesIn, peer.BytesOut)
            {
                InboundLossPercent = peer.InboundLossPercent,
            }
            : null;

    private string? DescribeRoute(int member, TransportStatistics? transport)
    {
        if (member == _node.Self)
            return null;
        var peer = transport?.Peers.FirstOrDefault(p => p.Member == member);
        return peer is not { RouteKnown: true } ? "none"
            : peer.Relays.Count == 0 ? "direct"
            : "via " + string.Join(" and ", peer.Relays);
    }
}
