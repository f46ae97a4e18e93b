// The range actor reads ranges of keys from a quorum of replicas and from other cells. Every member runs one.
//
//   Receives                From                        Sends
//   RangeRequest            a client                    RangeSliceRequest to replicas, CellRangeRequest to other cells
//   LocalRangeRequest       a server, SlotCleanerActor  as for RangeRequest
//   CellRangeRequest        RangeActor of another cell  RangeSliceRequest to replicas
//   RangeSlice               the replicas                the response, or PendingRequest for the keys that need a get
//   GetCompleted            the local coordinator       the response
//   PhaseCompleted          the local coordinator       the next step of a snapshot, or the response
//   CellRangeResponse       RangeActor of another cell  the response
//   MembershipViewChanged   NodeActor                   the requests that must go to other members
//   ConfigurationInstalled  NodeActor                   as for MembershipViewChanged
//   OtherCellsChanged       NodeActor                   the requests that waited for a cell
//   Tick                    its timer                   retransmissions, and the responses to reads that have timed out
//
// The response is a RangeResponse, or a CellRangeResponse for another cell.
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Services;

/// <summary>A range read request from a protocol server, such as RESP or HTTP, in the node's own process.</summary>
/// <param name="Request">The request to execute.</param>
/// <param name="Scope">The keys that the user may read.</param>
/// <param name="Flow">The fair-queuing flow to charge for the read.</param>
internal sealed record LocalRangeRequest(RangeRequest Request, RangeScope Scope, Flow Flow)
{
    /// <summary>Gets a value indicating whether the read is restricted to keys stored in the local cell.</summary>
    public bool IsCellOnly { get; init; }

    public TaskCompletionSource<RangeResponse> Completion { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
}

/// <summary>
/// Serves the range reads of this node's clients and of other cells by hosting <see cref="RangeReader"/>,
/// <see cref="CrossCellReader"/> and <see cref="SnapshotReader"/>.
/// </summary>
internal sealed class RangeActor : UntypedActor, IWithTimers
{
    private const int TickMs = 20;

    private readonly DenialAudit _denials = new(Context.System);
    private readonly AuditWriter _deletions = new(Logging.GetLogger(Context.System, "clients"), "requests", time: null);
    private readonly RangeReader _reader;
    private readonly CrossCellReader _cells;
    private readonly SnapshotReader _snapshots;
    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly RemoteActors _otherNodes = new(
        Context.System,
        Context.System.Name,
        $"user/{ActorNames.Node}/{ActorNames.Ranges}"
    );
    private readonly FrameFastPath _fastPath = FrameFastPath.For(Context.System);
    private NodeContext _node;
    private CellView _otherCells;
    private bool _isTicking;

    public RangeActor(NodeContext node)
    {
        var graceMs = node.Settings.Gateway.QuorumGraceMs;
        _node = node;
        _reader = new RangeReader(node.Configuration, node.Self, node.Settings.Limits.MaxKeyBytes, graceMs, Random.Shared);
        _otherCells = CellView.CreateInitial(node.Configuration.Placement);
        _cells = new CrossCellReader(_reader, () => _otherCells, graceMs, Random.Shared);
        _snapshots = new SnapshotReader(
            _reader,
            () => _otherCells.Placement.Map,
            node.Settings.Memory.SnapshotBytes,
            Random.Shared
        );
    }

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void OnReceive(object message)
    {
        var now = _node.Time.MonotonicMs();
        switch (message)
        {
            case LocalRangeRequest { IsCellOnly: true } local:
                KeyInterval[] scope = [.. local.Scope.GetParts(local.Request.Interval)];
                var request = new CellRangeRequest(0, local.Request, scope, local.Flow.Principal, RangeRead.MaxResponseBytes);
                _reader.OnCellRequest(request, new ReplyTarget(local), local.Flow, now);
                break;
            case LocalRangeRequest local:
                Start(local.Request, local.Scope, new ReplyTarget(local), local.Flow, now);
                break;
            case RangeSlice slice:
                _reader.OnSlice(slice, now, _node.Shared.ClusterTime.EarliestMs);
                break;
            case Frame frame:
                OnFrame(frame, now);
                frame.Release();
                break;
            case GetCompleted completed:
                _reader.OnGetCompleted(completed.Get, completed.Result, now);
                break;
            case PhaseCompleted completed:
                _snapshots.OnCompleted(completed.Token);
                break;
            case MembershipViewChanged view:
                if (view.Epoch == _node.Configuration.Epoch)
                    _reader.SetView(view.Usable, view.Avoided, now);
                break;
            case ConfigurationInstalled installed:
                _node = _node.WithConfiguration(installed.Record);
                _reader.SetConfiguration(_node.Configuration, now);
                break;
            case OtherCellsChanged changed:
                _otherCells = changed.Cells;
                break;
            case Tick:
                _isTicking = false;
                _reader.OnTick(now, _node.Shared.ClusterTime.EarliestMs);
                _cells.OnTick(now);
                _snapshots.OnTick(now);
                break;
            default:
                Unhandled(message);
                return;
        }
        do _cells.Poll(now);
        while (_snapshots.Poll(now));
        SendOutput();
    }

    // Only a RangeRequest can come from a client, because ClientRouterActor forwards no other kind to this actor.
    private void OnFrame(Frame frame, long now)
    {
        if (
            !_node.Codec.TryDecode(frame, out var message)
            || message is not (RangeSlice or RangeRequest or CellRangeRequest or CellRangeResponse)
        )
            _node.Counters.CountBadFrame();
        else if (message is RangeSlice slice)
            _reader.OnSlice(slice, now, _node.Shared.ClusterTime.EarliestMs);
        else if (message is CellRangeRequest request)
            _reader.OnCellRequest(request, new ReplyTarget(Sender), new Flow(request.Principal), now);
        else if (message is CellRangeResponse response)
            _cells.OnResponse(response, now);
        else if (_node.TestHooks?.FilterRangeRequest() is { } refusal)
            _reader.Responses.Add((new ReplyTarget(Sender), RangeResponse.Refused(refusal)));
        else if (Caller.Identify(_node, Context.System, Sender, frame) is { } caller)
            OnClientRequest((RangeRequest)message, caller, now);
    }

    private void OnClientRequest(RangeRequest request, Caller caller, long now)
    {
        var replyTo = new ReplyTarget(Sender);
        // A backup reads the statistics of some shards to find the cells that are unavailable.
        var needsBackupRights = request.WithStatistics || !request.MissingShards.IsEmpty;
        var needsAdmin = request.ReadsReservedKeys || (needsBackupRights && !caller.Principal.MayBackUp);
        var needsWriter = request.IsDeletionNotice || request.Transaction is { HoldsRange: true };
        var scope =
            request.ReadsReservedKeys ? RangeScope.Reserved
            : request.InAllDatabases ? RangeScope.ForAllDatabases(caller.Principal.Prefixes)
            : caller.Principal.Scope;
        var error =
            request.InLeafOrder ? "Clients cannot read in leaf order. Read in key order instead."
            : needsAdmin ? caller.GetDenial(AccessLevel.Admin)
            : (needsWriter ? caller.GetDenial(AccessLevel.Write) : null)
                ?? request
                    .GetAll()
                    .Select(each => caller.GetDenial(each.Interval, scope))
                    .FirstOrDefault(denial => denial is not null);
        if (error is not null)
        {
            _denials.Log(_node, caller, GetAuditName(request), DatabaseKeys.TrimPrefix(request.Interval.Start));
            _reader.Responses.Add((replyTo, RangeResponse.Refused(OperationResult.Refused(RefusalCode.PermissionDenied, error))));
        }
        else if (request.IsDeletionNotice && !TryAuditDeletion(request, caller))
            return;
        else if (request.IsDeletionNotice && scope.Contains(request.Interval) && _node.MayDeleteRanges(_peers))
            _reader.Responses.Add((replyTo, new RangeResponse([], null)));
        else
            Start(request, scope, replyTo, new Flow(caller.Requester.Principal ?? ""), now);
    }

    private void Start(RangeRequest request, RangeScope scope, ReplyTarget replyTo, Flow flow, long now)
    {
        if (request.NeedsSnapshot && DoAllNodesTakeSnapshots())
            _snapshots.OnRequest(request, scope, replyTo, flow, now);
        else if (request.Extent == RangeExtent.Whole)
            _reader.Responses.Add((replyTo, RangeResponse.Refused(RangeResponse.NeedsUpgrade)));
        else
            _reader.OnRequest(request with { Extent = RangeExtent.Keys, Others = [] }, scope, replyTo, flow, now);
    }

    private bool DoAllNodesTakeSnapshots() =>
        _peers.DoMembersSupport(RangeRequest.SnapshotVersion)
        && !_otherCells
            .Placement.OtherCells.SelectMany(cell => cell.Members)
            .Any(member =>
                _peers.Find(_otherNodes.Get(member.Host, member.Port).Path.Address)?.Version < RangeRequest.SnapshotVersion
            );

    // The notice is dropped while the audit log has a backlog, so that a client cannot displace other audit entries.
    private bool TryAuditDeletion(RangeRequest notice, Caller caller)
    {
        if (_node.Settings.Security.Audit == AuditKind.Off)
            return true;
        if (LogWriter.Output.HasAuditBacklog)
            return false;
        var address = Caller.DescribeAddress(Context.System, caller.Requester);
        var prefix = DatabaseKeys.ToName(notice.Interval.Start);
        _deletions.Write(caller.Principal.Name, address, AuditWriter.Started, GetAuditName(notice), [prefix]);
        return true;
    }

    private static string GetAuditName(RangeRequest request)
    {
        var name = request.IsDeletionNotice ? "DeletePrefix" : "Range";
        return DatabaseKeys.GetNumber(request.Interval.Start) is not 0 and var database ? $"{name}@{database}" : name;
    }

    private void SendOutput()
    {
        foreach (var (member, request) in _reader.SliceRequests)
            _node.Peers[member].Replica.Tell(member == _node.Self ? request : _node.Codec.Encode(request), Self);
        _reader.SliceRequests.Clear();
        if (_reader.Gets.Count > 0 || _snapshots.Phases.Count > 0)
            SubmitRequests();
        foreach (var (replyTo, response) in _reader.Responses)
        {
            if (replyTo.GetAddress<object>() is LocalRangeRequest local)
                local.Completion.SetResult(response);
            else
                SendToClient(replyTo.GetAddress<IActorRef>(), response);
        }
        _reader.Responses.Clear();
        foreach (var (replyTo, response) in _reader.CellResponses)
        {
            if (replyTo.GetAddress<object>() is LocalRangeRequest local)
                local.Completion.SetResult(response.Response);
            else
                _fastPath.Wrap(replyTo.GetAddress<IActorRef>()).Tell(_node.Codec.EncodeWithoutClusterId(response), Self);
        }
        _reader.CellResponses.Clear();
        foreach (var (member, request) in _cells.Requests)
        {
            var other = _otherNodes.Get(member.Host, member.Port);
            // Only a marked read needs its options in another cell, and it starts only if all nodes understand them.
            var isMarked = request.Request.Extent == RangeExtent.MarkedKeys;
            var sent = isMarked ? request : request with { Request = request.Request with { Extent = RangeExtent.Page } };
            other.Tell(_node.Codec.EncodeWithoutClusterId(sent), Self);
        }
        _cells.Requests.Clear();
        if (_isTicking || (_reader.IsIdle && _cells.IsIdle && _snapshots.IsIdle))
            return;
        _isTicking = true;
        Timers.StartSingleTimer(Tick.Instance, Tick.Instance, TimeSpan.FromMilliseconds(TickMs));
    }

    private void SendToClient(IActorRef client, RangeResponse response) =>
        _node.Codec.EncodeToSend(response, _peers.GetVersion(client)).SendTo(_fastPath.Wrap(client), Self);

    private void SubmitRequests()
    {
        var self = Self;
        List<PendingRequest> requests =
        [
            .. _reader.Gets.Select(get => new PendingGet(get, self) { IsInternal = true, Flow = get.Read.Flow }),
        ];
        foreach (var (phase, flow, token) in _snapshots.Phases)
        {
            phase.Start(requests.Add, flow, () =>
            {
                if (token is not null)
                    self.Tell(new PhaseCompleted(token), ActorRefs.NoSender);
            });
        }
        _node.Peers[_node.Self].Coordinator.Tell(requests, Self);
        _reader.Gets.Clear();
        _snapshots.Phases.Clear();
    }

    private sealed record PhaseCompleted(object Token);

    private sealed class PendingGet(RangeGet get, IActorRef actor) : PendingRequest(get.Key, get.Read.KeyRead, get.TimeoutMs)
    {
        public override void Complete(in OperationResult result) => actor.Tell(new GetCompleted(get, result), ActorRefs.NoSender);
    }

    private sealed record GetCompleted(RangeGet Get, OperationResult Result);
}
