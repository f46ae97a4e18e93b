// The coordinator combines two components of a node. The gateway handles requests from local clients, and the proposer serves
// owned shards and quorum reads. The coordinator also batches messages, keeps each gateway's requests in order and forwards
// requests. It performs no I/O, so the simulator and the actor run the same code.
//
// Inputs only add messages to outboxes. The hosting actor calls Flush after each batch of inputs and sends the result. This
// combines messages into few frames under load, and lets an idle node respond without waiting for a timer.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Protocol.Coordinators;

/// <summary>The capacity limits and intervals of a coordinator.</summary>
/// <param name="Gateway">The limits of the coordinator's gateway.</param>
/// <param name="Proposer">The limits of the coordinator's proposer.</param>
/// <param name="MaxGateways">The maximum number of remote gateways whose batch sequence numbers are tracked.</param>
/// <param name="FrameSize">The approximate maximum size of one outgoing batch, in bytes.</param>
internal sealed record CoordinatorLimits(GatewayLimits Gateway, ProposerLimits Proposer, int MaxGateways, int FrameSize)
{
    /// <summary>Gets the interval between timer ticks on an idle node, in milliseconds.</summary>
    public int TickMs { get; init; }
}

/// <summary>The state machine that executes or forwards the requests that arrive at one node.</summary>
internal sealed class Coordinator
{
    private const int MaxAnnouncementRecipients = 256;
    private const int ExpirationGetTimeoutMs = 2000;

    /// <summary>
    /// The threshold for detecting a process pause, in milliseconds. A timer tick that is late by more than this indicates a
    /// pause.
    /// </summary>
    private const int PauseThresholdMs = 500;

    /// <summary>
    /// The time for which a gateway receives shard ownership announcements after its last request, in milliseconds.
    /// </summary>
    private const int RecentGatewayWindowMs = 1000;

    private readonly CoordinatorLimits _limits;
    private readonly int _self;
    private readonly Rules _rules;
    private readonly ulong _boot;
    private readonly GatewayTable _gateways;
    private readonly ResendChallenges _challenges;
    private readonly Dictionary<GatewayPeer, List<Reply>> _replies = [];

    // The gateways share these lists. A client can fill the gateway table, and a list per entry would keep its largest capacity.
    private readonly Stack<List<Reply>> _unusedReplyLists = [];
    private readonly ForwardedRequests _forwardedRequests;
    private readonly ClientRequestQueue _clientRequests;
    private readonly LockResolver _resolver;
    private readonly PullTable _pulls;
    private readonly Uplink _uplink = new();
    private Configuration _configuration;
    private ProposerContext _context;
    private Admission _admission;
    private CoordinatorView _view;
    private MemberSet _warmedUpEarly;
    private uint? _pausingForEpoch;
    private bool _isStopping;
    private long _epochGraceEndMs = long.MinValue;
    private long _lastInputMs = long.MaxValue;

    /// <summary>Creates the coordinator of one member.</summary>
    /// <param name="configuration">The initial cluster configuration.</param>
    /// <param name="self">The index of the local member.</param>
    /// <param name="boot">
    /// The random boot ID for this coordinator's ballots. The ID is visible to clients as part of each version.
    /// </param>
    /// <param name="limits">The capacity limits and intervals.</param>
    /// <param name="jitter">The random number generator for retry jitter.</param>
    /// <param name="rules">The protocol's safety rules, or null for the standard rules. Tests pass faulty rules here.</param>
    /// <param name="gatewayId">
    /// The ID of the local gateway. Tests pass null to use the boot ID. The ID must be kept secret from clients, because a client
    /// could use it to mark one of this node's requests as already applied.
    /// </param>
    public Coordinator(
        Configuration configuration,
        int self,
        ulong boot,
        CoordinatorLimits limits,
        Random jitter,
        Rules? rules = null,
        ulong? gatewayId = null
    )
    {
        _rules = rules ?? Rules.Protocol;
        _configuration = configuration;
        _self = self;
        _boot = boot;
        _limits = limits;
        Proposer = new Proposer(configuration, self, boot, limits.Proposer, _rules);
        _context = Proposer.Context;
        _admission = new Admission(Proposer);
        Gateway = new Gateway(configuration, self, gatewayId ?? boot, limits.Gateway, jitter, _rules);
        Gateway.AwaitsEviction = pending => Caches.Delays(pending.Key, pending.Operation);
        _clientRequests = new ClientRequestQueue(limits.Gateway, Start, r => _admission.RefuseAsBusy(r));
        _resolver = new LockResolver(Gateway, _context.Node.TransactionCounters, _rules);
        _context.Node.Router = Gateway.Router;
        _context.Node.LargeValues = limits.Gateway.LargeValues;
        _pulls = new PullTable(Gateway, limits.Gateway.MaxPending);
        _gateways = new GatewayTable(limits.MaxGateways);
        _challenges = new ResendChallenges(_gateways);
        Interruptions = limits.Gateway.Interruptions ?? new Interruptions();
        _forwardedRequests = new ForwardedRequests(
            limits.Proposer.MaxInFlightCalls,
            limits.Gateway.AttemptTimeoutMs,
            _clientRequests.Release
        );
    }

    /// <summary>Gets the epoch of the coordinator's current configuration.</summary>
    public uint Epoch => _configuration.Epoch;

    public Proposer Proposer { get; private set; }

    public Gateway Gateway { get; }

    public Interruptions Interruptions { get; }

    /// <summary>
    /// Gets or sets a callback that receives each request of a remote gateway when this node has finished with it. The reply is
    /// null if the request was forwarded to the shard owner.
    /// </summary>
    public Action<RemoteRequest, Reply?>? RemoteRequestEnded { get; set; }

    /// <summary>Gets a value indicating whether a request of a remote client is waiting or in flight.</summary>
    public bool HasClientRequests => !_clientRequests.IsIdle;

    /// <summary>
    /// Gets a value indicating whether any local or remote client request is queued because of the in-flight limit.
    /// </summary>
    public bool HasBacklog => Gateway.Queue.HasBacklog || _clientRequests.HasBacklog;

    /// <summary>
    /// Gets or sets a value indicating whether the node has joined a cluster. While false, requests from remote gateways are
    /// refused.
    /// </summary>
    public bool IsReady { get; set; }

    /// <inheritdoc cref="ProposerNode.MayDeleteRanges"/>
    public Func<bool> MayDeleteRanges
    {
        init => _context.Node.MayDeleteRanges = value;
    }

    /// <summary>
    /// Switches to the configuration of a new epoch and gives up the ownership of all shards. The local gateway keeps its pending
    /// requests. Out-of-order request batches from remote gateways are still detected after the switch.
    /// </summary>
    /// <param name="configuration">The new configuration, which the local replica must already have installed.</param>
    public void Adopt(Configuration configuration)
    {
        if (configuration.Epoch <= _configuration.Epoch)
            return;
        var unchangedMembers = configuration.GetUnchangedMembers(_configuration);
        _context.Node.History.EarlierOwners.OnConfiguration(_configuration, configuration, _context.NowMs);
        _configuration = configuration;
        _view = default;
        _pulls.OnEpochChanged();
        _context.Cell.StepDown();
        _admission.CompleteVerifications();
        Proposer = Proposer.CreateForNextEpoch(configuration);
        _context = Proposer.Context;
        _admission = new Admission(Proposer);
        Gateway.Adopt(configuration);
        if (configuration.Placement.HasOtherCells)
            _epochGraceEndMs = _context.NowMs + _limits.Gateway.QuorumGraceMs;
        foreach (var lost in _forwardedRequests.TakeLost(unchangedMembers))
            QueueReply(lost.Gateway, CreateUndecidedReply(lost.Request));
    }

    /// <summary>Asks all members to complete their writes and to hold new requests until the next epoch is installed.</summary>
    /// <param name="epoch">The epoch that the caller is about to distribute.</param>
    /// <remarks>
    /// The coordinator outputs <see cref="PausedForEpoch"/> when the members have responded or the hand-over has timed out. If
    /// this method is called again before then, only the last call gets a response.
    /// </remarks>
    public void PauseForEpoch(uint epoch)
    {
        var mustClaim = epoch > Epoch && _pausingForEpoch is null && _limits.Proposer.HandOverTimeoutMs > 0;
        _pausingForEpoch = epoch;
        if (mustClaim)
            _context.HandOvers.ClaimForNextEpoch();
    }

    /// <summary>Refuses remote requests from now on, and gives up all shards when no write is in flight.</summary>
    /// <returns>
    /// Null if the caller must try again. Otherwise, the announcement that this coordinator holds no ballot. A gateway that has
    /// received it knows that a first attempt without a reply was not executed.
    /// </returns>
    public AnnouncementBatch? TryStop()
    {
        _isStopping = true;
        if (Gateway.HasPendingWrites || HasClientRequests || Proposer.HasUndecidedWrites)
            return null;
        _context.Cell.StepDown();
        var shards = Enumerable.Range(0, _configuration.Shards);
        return new AnnouncementBatch(
            _self,
            [.. shards.Select(shard => new Announcement(shard, Ballot.None, RecordVersion.None))]
        );
    }

    /// <summary>Submits a request from a local client to the node's gateway.</summary>
    public void Submit(PendingRequest pending) => Gateway.Submit(pending);

    /// <summary>Handles a message from a gateway, a replica or another coordinator.</summary>
    /// <param name="message">The message. The caller must already have authorized it.</param>
    /// <param name="replyTo">The address of the sender, if it is a gateway.</param>
    /// <param name="from">The authenticated identity of the sender, if it is a gateway.</param>
    /// <returns>True if the message was handled, or false if a coordinator does not handle its type.</returns>
    public bool TryHandle(object message, ReplyTarget replyTo = default, Requester from = default)
    {
        var before = _context.Cell.HighestSeen;
        var isHandled = Dispatch(message, replyTo, from);
        var after = _context.Cell.HighestSeen;
        if (after != before)
            EndWarmUp(after.Node);
        return isHandled;
    }

    private bool Dispatch(object message, ReplyTarget replyTo, Requester from)
    {
        switch (message)
        {
            case ReplicaResponse response:
                Proposer.OnResponse(response);
                return true;
            case RequestBatch batch:
                OnRequests(batch, replyTo, from);
                return true;
            case ReplyBatch batch:
                OnReplies(batch);
                return true;
            case AnnouncementBatch batch:
                OnAnnouncements(batch);
                return true;
            case HandOverBatch batch:
                OnHandOvers(batch);
                return true;
            case RefreshRequest request:
                OnRefresh(request);
                return true;
            case PromisedBallots promises:
                OnPromises(promises.ByShard);
                return true;
            case AgreementResponse response:
                _context.Agreement.OnResponse(response);
                return true;
            case CacheSpace report:
                Caches.OnReport(report, _context.NowMs);
                return true;
            default:
                return false;
        }
    }

    private void OnRequests(RequestBatch batch, ReplyTarget replyTo, Requester from)
    {
        var peer = _gateways.GetOrAdd(batch.Gateway, from, replyTo, _context.Node.LastSequence);
        if (!_rules.AtMostOnce.IsInOrder(peer, batch.Serial))
            return;
        if (peer.LastSerial == 0)
            _challenges.OnFirstBatch(peer);
        peer.LastSerial = batch.Serial;
        peer.LastUsedMs = _context.NowMs;
        foreach (var received in batch.Requests)
        {
            // A client could otherwise hide its writes from the check of overtaken writes.
            var request = received.Arrival is null || peer.From.IsTrusted ? received : received with { Arrival = null };
            var remote = new RemoteRequest(peer, request, _context.NowMs);
            // Requests from members bypass the client queue. Use the sender's stored identity to decide, not the identity in this
            // batch. Otherwise, a sender that has just become a member would bypass the queue and overtake its own waiting
            // requests.
            var isFromMember = peer.From is { Principal: null, IsOfOtherCell: false };
            var bypassesQueue = !IsReady || isFromMember || request.ValidationError is not null;
            if (request.ValidationError is null && !_challenges.Admit(peer, request))
                Proposer.RequestResend(request, remote);
            else if (bypassesQueue)
                Start(remote);
            else
                _clientRequests.Submit(remote);
        }
    }

    private void OnReplies(ReplyBatch batch)
    {
        foreach (var reply in batch.Replies)
        {
            if (_forwardedRequests.Take(reply) is { } forwarded)
                QueueReply(forwarded.Gateway, reply);
            else
                Gateway.OnReply(batch.From, reply);
        }
    }

    // Records the ballots that the local replica has promised. This coordinator's next ballots must be higher, or the replica
    // would reject its writes.
    private void OnPromises(IReadOnlyList<Ballot> promised)
    {
        for (var shard = 0; shard < promised.Count; shard++)
        {
            if (!promised[shard].IsNone)
                Proposer.ObserveBallot(shard, promised[shard]);
        }
    }

    private void OnAnnouncements(AnnouncementBatch batch)
    {
        foreach (var announcement in batch.Announcements)
        {
            Gateway.OnAnnouncement(batch.From, announcement);
            Proposer.ObserveBallot(announcement.Shard, announcement.Ballot);
            if (!_context.Cell.IsOwner)
                _context.Node.History.EarlierOwners.OnAnnouncement(announcement, _context.NowMs);
        }
    }

    private void OnHandOvers(HandOverBatch batch)
    {
        if (!batch.Claim.IsNone)
            EndWarmUp(batch.From);
        _context.HandOvers.OnMessage(batch);
    }

    // A member that takes the shards is no longer avoided. Otherwise, it and the previous owner would depose each other for the
    // rest of its warm-up.
    private void EndWarmUp(int member)
    {
        if (!(_view.WarmingUp - _warmedUpEarly).Contains(member))
            return;
        _warmedUpEarly = _warmedUpEarly.With(member);
        SetView(_view);
    }

    private void OnRefresh(RefreshRequest request)
    {
        Proposer.Refreshes.Start(request);
        foreach (var key in request.Expired)
        {
            if (request.From == _self && _configuration.GetRole(key.Shard(_configuration.Shards)) == ShardRole.Exporting)
                // The key's new cell may not have the record yet. A get makes that cell fetch it and check its expiration.
                Gateway.Submit(new PendingCall(key, Operation.Get, ExpirationGetTimeoutMs) { IsInternal = true });
        }
    }

    /// <summary>Updates the coordinator's view of the members' reachability, health and disk space.</summary>
    public void SetView(CoordinatorView view)
    {
        // If every quorum needs this member and a suspected one, no takeover can succeed, and giving up would abort writes.
        var votes = _configuration.Votes;
        if (!votes.IsQuorum(view.Usable - view.Suspected) && !votes.IsQuorum(view.Usable.Without(_self)))
            view = view with { Suspected = [] };
        _view = view;
        _warmedUpEarly &= view.WarmingUp;
        var ineligible = view.Demoted | (view.WarmingUp - _warmedUpEarly);
        var hasOutageEnded = Interruptions.SetQuorum(votes.IsQuorum(view.Usable | view.Installing));
        _context.Reachability.InstallingMembers = view.Installing;
        _context.Reachability.DiskFullMembers = view.DiskFull;
        _context.Reserve.Budgets = view.Budgets;
        Proposer.SetReachable(view.Usable, view.Suspected, ineligible);
        Gateway.SetReachable(view.Usable, view.Suspected | ineligible, _context.Reachability.Responding);
        if (hasOutageEnded)
            OnInterruptionEnded();
        // Notify the gateways whose requests were forwarded to an owner that has stopped responding. Those gateways cannot
        // observe the owner's failure and would otherwise wait for a timeout.
        foreach (var lost in _forwardedRequests.TakeLost(_context.Reachability.Responding))
            QueueReply(lost.Gateway, CreateUndecidedReply(lost.Request));
    }

    /// <summary>Sets the maximum size that a value may reach through an update such as an append, in bytes.</summary>
    public void SetMaxValueBytes(int bytes) => _context.MaxValueBytes = bytes;

    public TransactionCounters TransactionCounters => _context.Node.TransactionCounters;

    /// <summary>Gets the numbers of written pages, deleted pages and throttled writes since the coordinator started.</summary>
    public (long PagesWritten, long PagesDeleted, long ThrottledWrites) Totals =>
        (_context.Node.Throttles.Pages.Written, _context.Node.Throttles.Pages.Deleted, _context.Node.Throttles.ThrottledWrites);

    /// <inheritdoc cref="Shards.ReserveGuard.GrowthBudgetBytes"/>
    public long GrowthBudgetBytes => _context.Reserve.GrowthBudgetBytes;

    /// <inheritdoc cref="CacheAdmission"/>
    public CacheAdmission Caches => _context.Node.Caches;

    /// <summary>Sets the cluster time, which is used only for expirations.</summary>
    public void SetTime(ClusterTime time)
    {
        _context.Node.WallMs = time.EarliestMs;
        _context.Node.ClockUncertaintyMs = time.LatestMs - time.EarliestMs;
    }

    /// <summary>
    /// Advances the clock before an input is processed. After a process pause, the coordinator gives up all shards, because other
    /// nodes may have taken them over in the meantime. The pause threshold grows under CPU starvation, because the other nodes
    /// then extend their timeouts too.
    /// </summary>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void Wake(long nowMs)
    {
        Gateway.Wake(nowMs);
        _clientRequests.Wake(nowMs);
        _limits.Gateway.Pacer?.NowMs = nowMs;
        if (nowMs > _lastInputMs && nowMs - _lastInputMs > _limits.TickMs + (PauseThresholdMs * Gateway.TimeoutMultiplier))
        {
            if (_context.Cell.IsOwner)
                _context.Node.History.EarlierOwners.OnResumedAsOwner(nowMs);
            _context.Cell.StepDown();
        }
        _context.Node.NowMs = nowMs;
        _lastInputMs = nowMs;
        if (!Interruptions.Wake(nowMs, _limits.TickMs, (long)_limits.Gateway.QuorumGraceMs * Gateway.TimeoutMultiplier))
            return;
        if (_configuration.Votes.IsQuorum(_configuration.Votes.AllMembers.Without(_self)))
            Gateway.BypassedUntilMs = nowMs;
        OnInterruptionEnded();
    }

    /// <summary>
    /// Records that a member or a client is unreachable, or that its transport session has stalled. The session then retransmits
    /// requests that the peer may have given up.
    /// </summary>
    /// <param name="address">The <see cref="Requester.Address"/> of the peer.</param>
    public void OnPeerSilent(object address) => _challenges.Challenge(address);

    private void OnInterruptionEnded()
    {
        _challenges.ChallengeAll();
        Gateway.OnInterruptionEnded();
    }

    /// <summary>
    /// Gets a value indicating whether a message may become due without any further input, such as a hedged read, a delayed
    /// Accept or a paced batch. If true, the hosting actor must call <see cref="Flush"/> again within a few milliseconds.
    /// </summary>
    public bool NeedsRecheck =>
        _context.Calls.HedgedReads is { MayNeedHedging: true } or { HasUnsent: true }
        || _context.DelayedAccepts.HasUnsent
        || !_context.HandOvers.IsIdle
        || !_context.Marks.IsIdle
        || _limits.Gateway.Pacer is { IsPausing: true }
        || Proposer.Outbox.ToAll.Count > 0
        || Array.Exists(Gateway.Outbox, requests => requests.Count > 0);

    /// <inheritdoc cref="Uplink.IsFull"/>
    public bool IsUplinkFull => _uplink.IsFull;

    // Postpones the timeouts of messages that may wait in a send queue.
    private void OnLinkDelays(LinkDelays links, long nowMs)
    {
        _uplink.Update(links, (_context.Reachability.Responsive - _view.Demoted).Without(_self), nowMs);
        var delayed = _uplink.IsFull || _uplink.HoldsWrites ? _configuration.Votes.AllMembers : links.Congested;
        Gateway.CongestedMembers = delayed;
        Proposer.OnCongested(delayed, nowMs);
    }

    /// <summary>Advances the clock and handles timeouts and retransmissions.</summary>
    public void OnTick(in CoordinatorTick tick)
    {
        var nowMs = tick.NowMs;
        OnLinkDelays(tick.Links, nowMs);
        Gateway.TimeoutMultiplier = tick.TimeoutMultiplier;
        Gateway.OnTick(nowMs);
        Proposer.OnTick(nowMs);
        _context.Node.Throttles.Pages.OnTick(tick.IsPageCollectorBehind, nowMs);
        _pulls.OnTick(nowMs);
        _forwardedRequests.OnTick(nowMs);
        _clientRequests.OnTick(nowMs);
        _clientRequests.StartWaiting(nowMs);
    }

    /// <summary>
    /// Returns the reply targets of the recently active gateways. These gateways receive announcements of the latest chosen
    /// versions.
    /// </summary>
    public IEnumerable<ReplyTarget> GetRecentGateways() =>
        _gateways.GetRecent(_context.NowMs - RecentGatewayWindowMs, MaxAnnouncementRecipients).Select(g => g.ReplyTo);

    /// <summary>Returns the reply targets of all known gateways.</summary>
    public IEnumerable<ReplyTarget> GetAllGateways() => _gateways.GetRecent(long.MinValue, int.MaxValue).Select(g => g.ReplyTo);

    /// <summary>
    /// Removes and returns the pending announcements for the shards that this node owns, or null if there are none.
    /// </summary>
    public AnnouncementBatch? TakeAnnouncements()
    {
        var announcements = Proposer.Outbox.TakeAnnouncements();
        // The local gateway also needs the announcements, which carry the latest chosen versions. Without them, a request that
        // started on another node and is retried here could have an unknown outcome.
        foreach (var announcement in announcements)
            Gateway.OnAnnouncement(_self, announcement);
        return announcements.Count == 0 ? null : new AnnouncementBatch(_self, announcements);
    }

    /// <summary>Completes a batch of inputs and collects the resulting messages.</summary>
    /// <returns>The messages that the caller must send.</returns>
    public List<CoordinatorMessage> Flush()
    {
        List<CoordinatorMessage> output = [];
        Caches.Update(_configuration.Votes, _view.Usable, _context.NowMs);
        _admission.CompleteVerifications();
        // Held requests arrived before the waiting ones, so they start first. This also ends the hand-overs of a pause.
        Proposer.ResumeHeldRequests();
        var pausedForEpoch = _context.HandOvers.IsSettled ? _pausingForEpoch : null;
        if (pausedForEpoch is not null)
            _pausingForEpoch = null;
        Proposer.SpareCommittingLocks();
        _resolver.Resolve(_context.LockWaits.Overdue);
        foreach (var pull in Drain(Proposer.Outbox.Pulls))
            _pulls.Start(pull, _context.NowMs);
        // The next large request may be due. Remote clients get the turn first, because their requests expire sooner.
        _clientRequests.StartWaiting(_context.NowMs);
        Gateway.StartWaiting();
        RunLocally();
        // No request starts from here on, so that one Confirm call covers all reads of the batch.
        Proposer.Flush();
        var writes = _uplink.HoldsWrites ? [] : _context.LargeAccepts.SendFirst(Proposer.Outbox.TakeToAll(_context.NowMs));
        _context.ContendedKeys.Extend(writes); // Only the last write of a key in the batch needs the extended list.
        SendToReplicas(_context.DelayedAccepts.Add(writes, _context.NowMs), writes);
        var (otherMembers, delayed) = _context.DelayedAccepts.TakeDue(_context.NowMs);
        SendToReplicas(otherMembers, delayed);
        var (recipients, reads) = _context.Calls.HedgedReads.TakeBatch(_context.NowMs, _context.Reachability.Responsive);
        SendToReplicas(recipients, reads);
        for (var member = 0; member < _configuration.Members.Count; member++)
            SendToReplicas([member], Drain(Proposer.Outbox.ToMember[member]));
        foreach (var member in MemberSet.FirstN(_configuration.Members.Count).Without(_self))
        {
            foreach (var part in Batching.Split(Gateway.TakeBatch(member, _context.NowMs), _limits.FrameSize))
                output.Add(new(Destination.Coordinator, [member], Gateway.CreateBatch(part)));
        }
        foreach (var (member, batch) in _context.HandOvers.TakeMessages())
        {
            var listsKeys = batch.HasReleased && Gateway.SendsArrivals;
            var written = listsKeys ? _context.Node.History.Interim.List(member, _context.NowMs) : null;
            output.Add(new(Destination.Coordinator, [member], batch with { Written = written }));
        }
        Proposer.Refreshes.Complete(output);
        if (_context.Agreement.TakeRequest() is { } agreement)
            output.Add(new(Destination.Replica, [_self], agreement));
        foreach (var (peer, replies) in _replies)
        {
            foreach (var part in Batching.Split(Drain(replies), _limits.FrameSize))
                output.Add(new(Destination.Gateway, [], new ReplyBatch(_self, part)) { Gateway = peer.ReplyTo });
            _unusedReplyLists.Push(replies);
        }
        _replies.Clear();
        if (_context.Deleter.TakeChosen() is { } chosen)
            output.Add(new(Destination.Host, [], new ConfigurationChosen(chosen)));
        if (pausedForEpoch is { } epoch)
            output.Add(new(Destination.Host, [], new PausedForEpoch(epoch)));
        return output;

        void SendToReplicas(MemberSet members, ReplicaItem[] items)
        {
            if (items.Length == 0)
                return;
            var request = new ReplicaRequest(_self, _configuration.Epoch, _boot, items);
            foreach (var part in Batching.Split(request, _limits.FrameSize))
                output.Add(
                    new(Destination.Replica, members, part) { DeltaRecipients = members & _context.DeltaRecipients.Members }
                );
        }
    }

    private void Start(RemoteRequest remote)
    {
        // A demoted node sends a gateway to the other members, unless the gateway may be unable to reach them.
        var hasAlternative = _context.Reachability.IsDemoted && (remote.Request.Mode & RequestMode.Forward) == 0;
        if (IsReady && !_isStopping && !hasAlternative)
            _admission.Submit(remote);
        else
            Proposer.Refuse(remote.Request, remote);
    }

    // Passes requests and replies directly between the local gateway and the local proposer until both outboxes are empty.
    private void RunLocally()
    {
        var requests = Gateway.Outbox[_self];
        var replies = Proposer.Outbox.Replies;
        _context.Log.Advance();
        while (requests.Count > 0 || replies.Count > 0)
        {
            Gateway.Router.Home.RemoveWithdrawn();
            foreach (var request in Drain(requests))
                Proposer.Submit(request, LocalOrigin.Instance);
            foreach (var (origin, reply) in Drain(replies))
            {
                if (origin is RemoteRequest remote)
                    ReplyOrForward(remote, reply);
                else if (origin is AtomicReadAttempt atomicRead)
                    Proposer.Resume(atomicRead, reply);
                else
                    Gateway.OnReply(_self, reply);
            }
            _clientRequests.StartWaiting(_context.NowMs);
            _context.Log.Advance();
        }
    }

    // Forwards a request to the shard owner if the reply is a redirect, because the gateway may be unable to reach the owner. Any
    // other reply is returned to the gateway. A forwarded request travels in this node's batches, so it may overtake the
    // gateway's other requests.
    private void ReplyOrForward(RemoteRequest remote, Reply reply)
    {
        var responsive = _context.Reachability.Responsive;
        var mayForward = remote.IsForwardable && !remote.Gateway.MayHaveAbandoned(remote.Request);
        var mustForward = mayForward && reply.Status == ReplyStatus.Redirect;
        var owner = mustForward ? _configuration.GetOwner(reply.Ballot, responsive) : -1;
        if (mustForward && _context.Reachability.IsDemoted && !responsive.Contains(owner))
            owner = _configuration.GetPreferredOwner(responsive);
        if (owner < 0 || !responsive.Contains(owner))
        {
            _clientRequests.Release(remote, isDone: reply.Status == ReplyStatus.Done);
            if (reply.Status != ReplyStatus.Waiting)
                RemoteRequestEnded?.Invoke(remote, reply);
            QueueReply(remote.Gateway, reply);
            return;
        }
        var request = remote.Request with
        {
            Mode = (remote.Request.Mode | RequestMode.AsOwner) & ~RequestMode.Forward,
            PrincipalTag = remote.PrincipalTag,
        };
        // Clear the ballot and the minimum version before forwarding a get, which needs neither. This node has not validated
        // these fields, and the shard owner would trust them.
        if (request.Operation.IsRead)
            request = request with { FirstAttemptBallot = Ballot.None, Floor = RecordVersion.None };
        if (owner == _self)
        {
            remote.IsForwardable = false;
            Proposer.Submit(request, remote);
            return;
        }
        RemoteRequestEnded?.Invoke(remote, null);
        if (_forwardedRequests.TryAdd(remote, owner, _context.NowMs))
            Gateway.Outbox[owner].Add(request);
    }

    private Reply CreateUndecidedReply(Request request) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = ReplyStatus.Deposed,
            Shard = request.Key.Shard(_configuration.Shards),
            VotesReachable = _context.Reachability.Votes,
        };

    private void QueueReply(GatewayPeer peer, Reply reply)
    {
        // Every shard move starts a new epoch, which briefly has no quorum. Report NotReady during that time, so that the remote
        // gateway retries the request instead of refusing it.
        if (reply.Status == ReplyStatus.NoQuorum && _context.NowMs < _epochGraceEndMs)
            reply = reply with { Status = ReplyStatus.NotReady };
        if (!_replies.TryGetValue(peer, out var replies))
        {
            replies = _unusedReplyLists.TryPop(out var unused) ? unused : [];
            _replies.Add(peer, replies);
        }
        replies.Add(reply);
    }

    private static T[] Drain<T>(List<T> list)
    {
        var items = list.ToArray();
        list.Clear();
        return items;
    }
}
