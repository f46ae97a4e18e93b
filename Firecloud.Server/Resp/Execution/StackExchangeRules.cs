// StackExchange.Redis connects to every server that Sentinel lists, and selects the first one whose INFO reports the role master.
// It disables the other masters, but not the replicas, and fails writes while it has no enabled master. It therefore leaves a
// node without an error only if it sees these roles in two consecutive checks:
//
//                  leaving node   unused nodes
//   first check    master         slave          The client enables the unused nodes.
//   second check   slave          master         They accept its writes until it has selected another node.
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.PubSub;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// The rules that move StackExchange.Redis away from a member that is stopping or demoted. An instance selects the role that INFO
/// reports on one connection. The default role is master.
/// </summary>
internal sealed class StackExchangeRules
{
    /// <summary>The maximum number of check requests. The client ignores them while it waits for a failed node.</summary>
    public const int MaxCheckRequests = 60;

    public static readonly TimeSpan CheckRequestInterval = TimeSpan.FromMilliseconds(250);

    /// <summary>The message that makes StackExchange.Redis check the roles of all its servers.</summary>
    public static readonly ChannelMessage CheckRequest = new("__Booksleeve_MasterChanged"u8.ToArray(), "*"u8.ToArray());

    private Departure? _lastCheckedDeparture;
    private bool _isInUse;
    private bool _isDirect;
    private bool _isMovable;
    private bool _isReplica;

    /// <summary>True if the client can be moved and still regards this node as a master.</summary>
    public bool NeedsCheck => _isMovable && !_isReplica;

    /// <summary>
    /// Returns true if the client library is StackExchange.Redis. The server must not close such a connection after a response,
    /// because the client would fail the commands that it has already pipelined.
    /// </summary>
    public static bool AppliesTo(RespSession session) => session.Library.StartsWith("SE.Redis", StringComparison.Ordinal);

    /// <summary>Returns true for the GET of the tie-breaker key, which a handshake without Sentinel includes.</summary>
    public static bool ReadsTieBreaker(CommandCall call) =>
        call is { Count: 2, Spec.Name: "GET" } && call[1].AsSpan().SequenceEqual("__Booksleeve_TieBreak"u8);

    /// <summary>Records that the connection has received a command.</summary>
    public void OnCommand(CommandCall call)
    {
        if (_isInUse || !(call.Spec.AccessesKeys || call.Spec.RunsScript))
            return;
        // During a departure, the client also sends a few commands to nodes that it does not select.
        _isInUse = call.Server.Node.Service.Departure is null;
        _isDirect |= ReadsTieBreaker(call);
    }

    /// <summary>Returns the role for the client's current check.</summary>
    public async Task<string> GetRoleAsync(CommandCall call)
    {
        var view = call.Server.Node.Service;
        _isMovable = !_isDirect && AppliesTo(call.Session);
        // A client that completed its handshake now would select this node, and could not be moved in time.
        if (_isMovable && view.IsStopping && call.Session.ConnectedMs > view.Departure!.SinceMs)
            call.Client.Close();
        var wasReplica = _isReplica;
        _isReplica = _isMovable && ShouldReportReplica(view, call.Session) && (wasReplica || UsesSentinel(call));
        _lastCheckedDeparture = view.Departure;
        // The responses of the other nodes to the second check must arrive first.
        if (_isReplica && !wasReplica && view.IsLeaving)
            await Task.Delay(await call.Server.Node.Drain.GetNoticePeriodAsync());
        return _isReplica ? "slave" : "master";
    }

    // A client that knows only this node would have no server left for its writes.
    private static bool UsesSentinel(CommandCall call) =>
        call.Server.Clients.Connections.Any(other => other.Session.IsSentinel && other.Session.HasSameHost(call.Session));

    private bool ShouldReportReplica(ServiceView view, RespSession session)
    {
        if (view.Departure is not { } departure || view.IsPreferred || session.ConnectedMs > departure.SinceMs)
            return false;
        var isFirstCheck = departure != _lastCheckedDeparture;
        return view.IsLeaving ? _isReplica || !isFirstCheck : isFirstCheck && !_isInUse;
    }
}
