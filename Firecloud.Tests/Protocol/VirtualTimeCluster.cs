// Runs the coordinators and replicas of one cluster in virtual time, to expose faults that appear only in long runs or with slow
// responses. Messages are never reordered, and are lost only if a test requests it.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;

namespace Firecloud.Tests.Protocol;

internal sealed class VirtualTimeCluster
{
    private const int TickMs = 50;
    private const int RecheckMs = 5;
    private static readonly Requester Member = new(null, null, IsTrusted: true);

    private readonly PriorityQueue<Action, (long AtMs, long Order)> _events = new();
    private readonly Acceptor[] _acceptors;
    private readonly RefreshScanner[] _scanners;
    private readonly double[] _busyUntilMs = new double[Votes.MaxMembers];
    private readonly Configuration _configuration;
    private readonly HashSet<int> _rechecking = [];
    private readonly long[,] _lastDueMs = new long[Votes.MaxMembers, Votes.MaxMembers];
    private readonly double[] _uplinkBusyUntilMs = new double[Votes.MaxMembers];
    private long _order;

    public VirtualTimeCluster(CoordinatorLimits limits, int shards, int keysPerRefresh = 256)
    {
        _configuration = Make.Configuration(shards);
        var members = _configuration.Members.Count;
        Stores = [.. Enumerable.Range(0, members).Select(_ => new MemoryRecordStore(shards, members))];
        _acceptors = [.. Stores.Select((s, i) => ReplicaSet.CreateAcceptor(_configuration, s, i))];
        var replicaLimits = ScannerHarness.Limits with
        {
            KeysPerRefresh = keysPerRefresh,
            TombstonePurgeDelayMs = limits.Proposer.TombstonePurgeDelayMs,
        };
        _scanners =
        [
            .. Stores.Select(
                (s, i) => new RefreshScanner(s, _configuration, i, replicaLimits, (to, request) => Report(i, to, request))
            ),
        ];
        Nodes =
        [
            .. Enumerable
                .Range(0, members)
                .Select(i => new Coordinator(_configuration, i, (ulong)(100 + i), limits, new Random(i)) { IsReady = true }),
        ];
        for (var i = 0; i < members; i++)
            Tick(i);
    }

    public Coordinator[] Nodes { get; }

    public MemoryRecordStore[] Stores { get; }

    public long NowMs { get; private set; }

    /// <summary>Gets or sets the latency of a message to another node, in milliseconds. Local messages have no latency.</summary>
    public int DelayMs { get; set; } = 1;

    /// <summary>Gets or sets the rate at which each node sends the values of requests and records, in bytes per ms.</summary>
    public double UplinkBytesPerMs { get; set; } = double.PositiveInfinity;

    /// <summary>Gets or sets the link delays that all nodes see, or null to derive them from the uplink's queue.</summary>
    public LinkDelays? Links { get; set; }

    /// <summary>Gets or sets a callback that runs when a coordinator outputs <see cref="PausedForEpoch"/>.</summary>
    public Action? Paused { get; set; }

    /// <summary>
    /// Gets the random generator that adds jitter to message delays, or null for no jitter. Jitter varies the order of messages
    /// across links.
    /// </summary>
    public Random? Jitter { get; init; }

    /// <summary>Gets or sets the time that a replica takes to respond, in milliseconds.</summary>
    public int ResponseDelayMs { get; set; }

    /// <summary>Gets or sets the time that a replica takes to sync a batch with Accept requests, in milliseconds.</summary>
    public int SyncMs { get; set; }

    /// <summary>Gets the additional time that each replica takes to respond, in milliseconds.</summary>
    public int[] ExtraResponseDelayMs { get; } = new int[Votes.MaxMembers];

    /// <summary>Gets the number of batches with Accept requests that each replica has received.</summary>
    public int[] AcceptBatches { get; } = new int[Votes.MaxMembers];

    /// <summary>Gets the size of the values and deltas that each replica has received, in bytes.</summary>
    public long[] AcceptedValueBytes { get; } = new long[Votes.MaxMembers];

    /// <summary>Gets a value for each replica that indicates whether its next batch with Accept requests is lost.</summary>
    public bool[] LosesNextAccept { get; } = new bool[Votes.MaxMembers];

    /// <summary>Gets the index of the member that is down and known to be unreachable, or -1 if all members are up.</summary>
    public int FailedMember { get; private set; } = -1;

    /// <summary>Gets the time that each replica needs for one Accept, in milliseconds. Later requests wait meanwhile.</summary>
    public double[] MsPerAccept { get; } = new double[Votes.MaxMembers];

    /// <summary>Gets or sets the offset of each node's wall clock from the virtual time, or null to stop those clocks.</summary>
    public long[]? WallOffsetsMs { get; set; }

    public int RefreshRequests { get; private set; }

    public void RestoreMember() => FailMember(-1);

    public void FailMember(int member)
    {
        FailedMember = member;
        for (var i = 0; i < Nodes.Length; i++)
        {
            if (i == member)
                continue;
            Nodes[i].SetReachable(_configuration.Votes.AllMembers.Without(member));
            Flush(i);
        }
    }

    /// <summary>Submits an operation through the gateway of the given node.</summary>
    public TimedCall Call(int nodeIndex, Key key, Operation operation, int timeoutMs = 5000, Flow? flow = null)
    {
        var call = new TimedCall(this, key, operation, timeoutMs) { CalledAtMs = NowMs, Flow = flow ?? Flow.Local };
        return Submit(nodeIndex, call);
    }

    public T Submit<T>(int nodeIndex, T call)
        where T : PendingRequest
    {
        Nodes[nodeIndex].Wake(NowMs);
        Nodes[nodeIndex].Submit(call);
        Flush(nodeIndex);
        return call;
    }

    /// <summary>Submits several operations in one batch through the gateway of the given node.</summary>
    public List<TimedCall> CallAll(int nodeIndex, IEnumerable<(Key Key, Operation Operation)> requests)
    {
        List<TimedCall> calls = [.. requests.Select(request => new TimedCall(this, request.Key, request.Operation, 5000))];
        calls.ForEach(Nodes[nodeIndex].Submit);
        Flush(nodeIndex);
        return calls;
    }

    /// <summary>Sends a handcrafted request batch from an untrusted client. The replies are discarded.</summary>
    public void SendUntrustedBatch(int nodeIndex, RequestBatch batch)
    {
        Nodes[nodeIndex]
            .TryHandle(batch, new ReplyTarget(Nodes.Length), new Requester("attacker", "elsewhere", IsTrusted: false));
        Flush(nodeIndex);
    }

    public void Schedule(int ms, Action action) => _events.Enqueue(action, (NowMs + ms, ++_order));

    public void RunUntil(long ms)
    {
        while (_events.TryPeek(out _, out var next) && next.AtMs <= ms)
            RunEvents(1);
        NowMs = ms;
    }

    public void RunEvents(int count)
    {
        for (; count > 0 && _events.TryDequeue(out var action, out var due); count--)
        {
            NowMs = due.AtMs;
            action();
        }
    }

    private void Tick(int node)
    {
        var wallMs = WallOffsetsMs is null ? 0 : NowMs + WallOffsetsMs[node];
        if (WallOffsetsMs is not null)
            Nodes[node].SetTime(new ClusterTime(wallMs, wallMs));
        var congested = _configuration.Votes.AllMembers.Where(to => _lastDueMs[node, to] - NowMs - DelayMs >= 100);
        Nodes[node].OnTick(NowMs, Links ?? new([.. congested], new long[Votes.MaxMembers]));
        _scanners[node].OnTick(_configuration, _configuration.Votes.AllMembers.Without(FailedMember), NowMs, wallMs);
        if (Nodes[node].TakeAnnouncements() is { } announcements)
            Send(node, new(Destination.Coordinator, MemberSet.All.Without(node), announcements));
        Flush(node);
        Schedule(TickMs, () => Tick(node));
    }

    private void Report(int from, int to, RefreshRequest request)
    {
        RefreshRequests++;
        Send(from, to, () => Nodes[to].TryHandle(request));
    }

    private void Flush(int from)
    {
        Nodes[from].Wake(NowMs);
        var output = Nodes[from].Flush();
        if (Nodes[from].NeedsRecheck && _rechecking.Add(from))
        {
            Schedule(RecheckMs, () =>
            {
                _rechecking.Remove(from);
                Flush(from);
            });
        }
        output.ForEach(message => Send(from, message));
    }

    private void Send(int from, CoordinatorMessage message)
    {
        if (message.Body is PausedForEpoch)
            Paused?.Invoke();
        var members = message.To == Destination.Gateway ? [message.Gateway.GetAddress<int>()] : message.Members;
        foreach (var to in members & _configuration.Votes.AllMembers)
        {
            if (to != from)
                UseUplink(from, to, message.Body);
            if (message.To != Destination.Replica)
                Send(from, to, () => Nodes[to].TryHandle(message.Body, new ReplyTarget(from), Member));
            else if (message.Body is ReplicaRequest request)
                SendToReplica(from, to, message.DeltaRecipients.Contains(to) ? request.ToDeltas() ?? request : request);
            else if (message.Body is RefreshResponse response)
                Send(from, to, () => _scanners[to].OnResponse(response));
        }
    }

    private void UseUplink(int from, int to, object message)
    {
        var bytes = message switch
        {
            ReplicaRequest request => request.Items.Sum(item => item.Record?.Value?.Length ?? 0),
            RequestBatch batch => batch.Requests.Sum(request => request.Operation.PayloadBytes),
            _ => 0,
        };
        if (bytes == 0 || double.IsPositiveInfinity(UplinkBytesPerMs))
            return;
        _uplinkBusyUntilMs[from] = Math.Max(_uplinkBusyUntilMs[from], NowMs) + (bytes / UplinkBytesPerMs);
        _lastDueMs[from, to] = (long)_uplinkBusyUntilMs[from] + DelayMs;
    }

    private void SendToReplica(int from, int to, ReplicaRequest request) => Send(from, to, () =>
        {
            AcceptedValueBytes[to] += request.Items.Sum(item => item.Record?.Value?.Length ?? 0);
            request = new DeltaResolver(Stores[to], _configuration.Shards, () => 0).Resolve(request);
            if (request.Items.Any(item => item.Operation == ReplicaOperation.Accept))
            {
                AcceptBatches[to]++;
                if (Interlocked.Exchange(ref LosesNextAccept[to], false))
                    return;
            }
            if (_acceptors[to].Handle(request) is not { Items.Count: > 0 } response)
                return;
            var accepts = request.Items.Count(item => item.Operation == ReplicaOperation.Accept);
            _busyUntilMs[to] = Math.Max(_busyUntilMs[to], NowMs) + (accepts * MsPerAccept[to]) + (accepts > 0 ? SyncMs : 0);
            Schedule(ResponseDelayMs + ExtraResponseDelayMs[to] + (int)(_busyUntilMs[to] - NowMs), () =>
                Send(to, from, () => Nodes[from].TryHandle(response))
            );
        });

    private void Send(int from, int to, Action action)
    {
        if (from == FailedMember || to == FailedMember)
            return;
        var dueMs = NowMs + (from == to ? 0 : DelayMs);
        if (Jitter is not null)
            dueMs += Jitter.Next(3);
        dueMs = Math.Max(_lastDueMs[from, to], dueMs);
        _lastDueMs[from, to] = dueMs;
        Schedule((int)(dueMs - NowMs), () =>
        {
            Nodes[to].Wake(NowMs);
            action();
            Flush(to);
        });
    }
}

/// <summary>A client call that records its start and completion times.</summary>
internal sealed class TimedCall(VirtualTimeCluster nodes, Key key, Operation operation, int timeoutMs)
    : PendingRequest(key, operation, timeoutMs)
{
    public long CalledAtMs { get; init; }

    /// <summary>Gets the virtual time at which the call completed, in milliseconds, or -1 while the call is pending.</summary>
    public long CompletedAtMs { get; private set; } = -1;

    public OperationResult Result { get; private set; }

    /// <summary>Gets or sets the action that runs after the call completes.</summary>
    public Action? OnCompleted { get; set; }

    public override void Complete(in OperationResult result)
    {
        (Result, CompletedAtMs) = (result, nodes.NowMs);
        if (OnCompleted is not null)
            nodes.Schedule(0, OnCompleted);
    }
}
