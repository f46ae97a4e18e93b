using System.Globalization;
using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Server.Resp.Push;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// The state of one client connection. Only that client's commands modify the state. CLIENT LIST reads it from other connections
/// and may see stale values.
/// </summary>
/// <param name="time">The clock of the server.</param>
internal sealed class RespSession(TimeProvider time)
{
    private CancellationTokenRegistration _revocation;

    /// <summary>The client ID, which is unique on this node.</summary>
    public required long Id { get; init; }

    /// <summary>The remote endpoint of the connection.</summary>
    public required EndPoint? RemoteEndPoint { get; init; }

    /// <summary>The local endpoint of the connection.</summary>
    public required EndPoint? LocalEndPoint { get; init; }

    /// <summary>The mode of the listener to which the client has connected.</summary>
    public ListenerMode Mode { get; init; }

    /// <summary>The name of the mode in HELLO and INFO.</summary>
    public string ModeName => Mode.ToString().ToLowerInvariant();

    public bool IsSentinel => Mode == ListenerMode.Sentinel;

    public bool IsCluster => Mode == ListenerMode.Cluster;

    /// <summary>The redirect state of a Redis Cluster connection, or null for the other listeners.</summary>
    public ClusterRedirects? Redirects => IsCluster ? field ??= new() : null;

    /// <summary>The monotonic time at which the client connected, in milliseconds.</summary>
    public long ConnectedMs { get; } = time.MonotonicMs();

    /// <summary>The time since the client connected, in whole seconds.</summary>
    public long AgeSeconds => SecondsSince(ConnectedMs);

    /// <summary>The monotonic time of the last activity on the connection, in milliseconds.</summary>
    public long LastActivityMs { get; set; } = time.MonotonicMs();

    /// <summary>The RESP protocol version of the connection, 2 or 3.</summary>
    public int Protocol { get; set; } = 2;

    /// <summary>The database of the next command.</summary>
    public int Database { get; set; }

    /// <summary>The database of the latest SELECT if it was refused. No key is accessible then.</summary>
    public long? RefusedDatabase { get; set; }

    /// <summary>The connection name that the client set with CLIENT SETNAME.</summary>
    public string Name { get; set; } = "";

    /// <summary>The name of the client library, as set with CLIENT SETINFO.</summary>
    public string Library { get; set; } = "";

    /// <summary>The version of the client library, as set with CLIENT SETINFO.</summary>
    public string LibraryVersion { get; set; } = "";

    /// <summary>The user of the connection, or null if the client has not authenticated.</summary>
    public Principal? User
    {
        get => field?.Credential?.User ?? field;
        set
        {
            IgnoreRevocation();
            field = value;
        }
    }

    /// <summary>True if the user has the right to write keys.</summary>
    public bool MayWrite => AccessPolicy.Authorize(User, AccessLevel.Write) == AccessDecision.Allowed;

    /// <summary>
    /// The principal that applies while the client is not logged in, or null if anonymous access is not allowed.
    /// </summary>
    public Principal? Anonymous { get; init; }

    /// <summary>The lower-case name of the client's most recent command.</summary>
    public string LastCommand { get; set; } = "NULL";

    /// <summary>False if the client has disabled responses with CLIENT REPLY OFF.</summary>
    public bool WantsReplies { get; set; } = true;

    /// <summary>
    /// The number of responses still to be suppressed because of CLIENT REPLY SKIP, including the response to the current
    /// command.
    /// </summary>
    public int RepliesToSkip { get; set; }

    /// <inheritdoc cref="StackExchangeRules"/>
    public StackExchangeRules StackExchange { get; } = new();

    /// <summary>True while the connection waits in a blocking command.</summary>
    public bool IsBlocked { get; set; }

    /// <summary>The commands queued since MULTI, or null if no transaction is open.</summary>
    public QueuedCommands? Transaction { get; set; }

    /// <summary>The keys that the client watches with the WATCH command, or null if there are none.</summary>
    public WatchedKeys? Watched { get; set; }

    /// <summary>
    /// Formats the session as a line of CLIENT LIST output. Fields that do not apply to Firecloud are omitted or constant.
    /// </summary>
    public string FormatClientInfo(ClientNotifications pushes, int database) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"id={Id} addr={RemoteEndPoint} laddr={LocalEndPoint} fd=-1 name={Name} age={AgeSeconds} idle={SecondsSince(LastActivityMs)} "
                + $"flags={FormatFlags(pushes)} db={database} "
                + $"sub={pushes.SubscriptionCount - pushes.PatternCount - pushes.ShardChannelCount} "
                + $"psub={pushes.PatternCount} ssub={pushes.ShardChannelCount} "
                + $"multi={Transaction?.Count ?? -1} events=r cmd={LastCommand} user={User?.Name ?? "(none)"} redir={(pushes.Tracking is null ? -1 : 0)} resp={Protocol} lib-name={Library} lib-ver={LibraryVersion}"
        );

    /// <summary>Returns true if both connections come from the same IP address.</summary>
    public bool HasSameHost(RespSession other) =>
        Equals((RemoteEndPoint as IPEndPoint)?.Address, (other.RemoteEndPoint as IPEndPoint)?.Address);

    /// <summary>Aborts the connection if the credential of the current login is revoked.</summary>
    public void AbortOnRevocation(Action<string> abort) =>
        _revocation = User?.Credential?.Revoked.Register(() => abort("Its credential was removed, or its user has lost rights."))
            ?? default;

    /// <summary>Ends the effect of <see cref="AbortOnRevocation"/>.</summary>
    public void IgnoreRevocation() => _revocation.Dispose();

    private string FormatFlags(ClientNotifications pushes) =>
        (pushes.SubscriptionCount > 0 ? "P" : "")
        + (IsBlocked ? "b" : "")
        + pushes.Tracking?.Mode switch
        {
            null => pushes.SubscriptionCount > 0 || IsBlocked ? "" : "N",
            TrackingMode.Broadcast => "tB",
            _ => "t",
        };

    private long SecondsSince(long sinceMs) => (time.MonotonicMs() - sinceMs) / 1000;
}
