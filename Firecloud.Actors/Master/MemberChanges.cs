// This class hosts the Reconfigurator state machine. The class sends the Reconfigurator's reads and writes to the local gateway,
// its scan requests to the replicas, and each chosen configuration to all members.
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Logs;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Master;

/// <summary>
/// Carries out membership changes when this node is responsible for them. This class runs inside <see cref="MasterActor"/> and is
/// not thread-safe.
/// </summary>
/// <param name="node">The initial node context.</param>
/// <param name="self">The hosting actor, which receives operation results as <see cref="Answered"/> messages.</param>
internal sealed class MemberChanges(NodeContext node, IActorRef self)
{
    private readonly ConfigurationDriver _driver = new(node.Self, node.Record);
    private NodeContext _node = node;
    private uint _whole;
    private ConfigurationRecord? _told;

    // Prefer the configuration that was just chosen, because the local replica may not have installed it yet.
    private ConfigurationRecord Newest => _driver.News ?? _node.Record;

    private long NowMs => _node.Time.MonotonicMs();

    /// <summary>Gets a value indicating whether a membership change is in progress on any node.</summary>
    public bool IsUnderWay => Newest.IsUnderWay;

    /// <summary>Gets a human-readable description of the membership change in progress, or null if there is none.</summary>
    public string? Progress =>
        !IsUnderWay ? null
        : _driver.Sweep is { } sweep ? $"re-replicating all keys to a quorum of the new configuration, {100 * sweep.Fraction:0} %"
        : Newest.Goal is { } goal ? $"changing the membership to {MemberChange.Members(goal)}"
        : "re-replicating all keys to a quorum of the new configuration";

    /// <summary>Updates the state after the local node has installed a new configuration.</summary>
    public void OnAdopted(RecordAdopted adopted)
    {
        _node = _node.Next(adopted.Record);
        _driver.OnAdopted(adopted.Record);
        OnTick(_whole);
    }

    /// <summary>Advances the timers of the reconfiguration and sends any resulting messages.</summary>
    /// <param name="whole">A bit mask of the members that are responsive and can vote. Bit i represents member i.</param>
    public void OnTick(uint whole)
    {
        _whole = whole;
        _driver.OnTick(NowMs, whole);
        Send();
    }

    /// <summary>Passes the result of a read or write to the reconfiguration state machine.</summary>
    public void OnAnswered(Answered answered)
    {
        answered.Pending.Complete(answered.Result);
        Send();
    }

    /// <summary>Passes a page of keys from a member's replica to the re-replication.</summary>
    public void OnPage(ScanAnswer page)
    {
        _driver.OnPage(page);
        Send();
    }

    private static AdminReply NoQuorum { get; } =
        new(false, "The membership could not be read from a quorum. Run 'firecloud status' to see which members are reachable. Nothing was changed.")
        {
            IsRetryable = true,
        };

    /// <summary>Executes a membership command from an operator.</summary>
    /// <param name="request">The membership command to execute.</param>
    /// <param name="told">A callback that receives the reply to the command.</param>
    public void Order(MemberRequest request, Action<AdminReply> told)
    {
        if (ValidateAddress(request) is { } why)
        {
            told(new AdminReply(false, why));
            return;
        }
        PlannedChange? planned = null;
        _driver.Order(
            newest =>
            {
                planned = Plan(newest, request);
                return request.IsDryRun ? null : planned.Value.Record;
            },
            isDecided => told(planned?.ToReply(request.IsDryRun, isDecided) ?? NoQuorum)
        );
        Send();
    }

    // Planning throws ArgumentException if the request would produce an invalid configuration. Because planning has no side
    // effects, it is safe to catch the exception and refuse the request instead of letting the exception stop the node.
    private PlannedChange Plan(ConfigurationRecord record, MemberRequest request)
    {
        try
        {
            return MemberChange.Of(record, request, _whole);
        }
        catch (ArgumentException e)
        {
            return new PlannedChange(null, $"The resulting configuration would be invalid. {e.Message} Nothing was changed.");
        }
    }

    // Rejects an address that is not in canonical form. Member addresses are compared and printed as text, so two spellings of
    // one address would be treated as two different members.
    private static string? ValidateAddress(MemberRequest request) =>
        request.Order is MemberOrder.Add or MemberOrder.Replace or MemberOrder.Move && !HostPort.IsCanonical(request.Address)
            ? $"'{Escaping.Line(request.Address)}' is not a valid address. Write host:port, with a host name or an IPv4 address "
                + "and a port from 1 to 65535 without leading zeros. Nothing was changed."
            : null;

    private void Send()
    {
        // Loop because a request can complete synchronously and produce further requests.
        while (_driver.Requests.Count > 0)
        {
            var requests = _driver.Requests.ToArray();
            _driver.Requests.Clear();
            foreach (var each in requests)
                _node.Peers[_node.Self].Coordinator.Tell(new Request(each, self) { Least = each.Least }, ActorRefs.NoSender);
        }
        if (_driver.Sweep is { } sweep)
        {
            foreach (var (member, question) in sweep.Questions)
                _node.Peers[member].Scans.Tell(_node.Encode(question), self);
            sweep.Questions.Clear();
        }
        if (_driver.News is { } news)
            Tell(news);
    }

    // Sends a newly chosen configuration to the local replica, which installs it, and to all other members. A member that misses
    // the message detects the new configuration through heartbeats.
    private void Tell(ConfigurationRecord news)
    {
        if (!news.IsNewerThan(_told))
            return;
        _told = news;
        _node.Peers[_node.Self].Replica.Tell(new ConfigurationNews(news), ActorRefs.NoSender);
        var frame = _node.Encode(new ConfigurationNews(news));
        foreach (var peer in _node.Others)
            peer.Links.Tell(frame, ActorRefs.NoSender);
    }

    /// <summary>Carries the result of a reconfiguration read or write back to the hosting actor.</summary>
    internal sealed record Answered(PendingRequest Pending, OperationResult Result);

    private sealed class Request(PendingRequest pending, IActorRef self)
        : PendingRequest(pending.Key, pending.Operation, pending.TimeoutMs)
    {
        public override void Complete(in OperationResult result) => self.Tell(new Answered(pending, result), ActorRefs.NoSender);
    }
}
