// MemberChanges.cs - drives Protocol/ConfigurationDriver on one node: its requests go to the own gateway, its questions to
// members' replicas, and what was decided to everybody (protocol.md section 9).
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Logs;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Master;

/// <summary>Changes members, at the node whose turn it is. Part of <see cref="MasterActor"/>, on its thread.</summary>
/// <param name="node">What it begins with.</param>
/// <param name="self">The actor; answers come to it as <see cref="Answered"/>.</param>
internal sealed class MemberChanges(NodeContext node, IActorRef self)
{
    private readonly ConfigurationDriver _driver = new(node.Self, node.Record);
    private NodeContext _node = node;
    private uint _whole;
    private ConfigurationRecord? _told;

    // What was decided a moment ago the own replica has not adopted yet.
    private ConfigurationRecord Newest => _driver.News ?? _node.Record;

    private long NowMs => _node.Time.MonotonicMs();

    /// <summary>Something is still to be done, by some node.</summary>
    public bool IsUnderWay => Newest.IsUnderWay;

    /// <summary>For people: what is under way; null where nothing is.</summary>
    public string? Progress =>
        !IsUnderWay ? null
        : _driver.Sweep is { } sweep ? $"bringing all keys to a quorum of the new votes, {100 * sweep.Fraction:0} %"
        : Newest.Goal is { } goal ? $"on the way to {MemberChange.Members(goal)}"
        : "bringing all keys to a quorum of the new votes";

    /// <summary>The own node has adopted a record.</summary>
    public void OnAdopted(RecordAdopted adopted)
    {
        _node = _node.Next(adopted.Record);
        _driver.OnAdopted(adopted.Record);
        OnTick(_whole);
    }

    /// <summary>Time passes.</summary>
    /// <param name="whole">Members that answer and vote. Bit i is member i.</param>
    public void OnTick(uint whole)
    {
        _whole = whole;
        _driver.OnTick(NowMs, whole);
        Send();
    }

    /// <summary>A request of the driver was answered.</summary>
    public void OnAnswered(Answered answered)
    {
        answered.Pending.Complete(answered.Result);
        Send();
    }

    /// <summary>A member has told what it holds.</summary>
    public void OnPage(ScanAnswer page)
    {
        _driver.OnPage(page);
        Send();
    }

    private static AdminReply NoQuorum { get; } =
        new(false, "The membership could not be read from a quorum; see firecloud status. Nothing was changed.")
        {
            IsRetryable = true,
        };

    /// <summary>An operator wants something.</summary>
    /// <param name="request">What.</param>
    /// <param name="told">Gets the answer.</param>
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
        // An answer may come at once, and lead to more.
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

    // The own replica adopts it, then everything else here; a member that misses this hears of it by the greetings.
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

    /// <summary>A request of the driver, and its answer.</summary>
    internal sealed record Answered(PendingRequest Pending, OperationResult Result);

    private sealed class Request(PendingRequest pending, IActorRef self)
        : PendingRequest(pending.Key, pending.Operation, pending.TimeoutMs)
    {
        public override void Complete(in OperationResult result) => self.Tell(new Answered(pending, result), ActorRefs.NoSender);
    }
}
