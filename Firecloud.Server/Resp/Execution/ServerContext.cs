using System.Collections.Concurrent;
using System.Net;
using System.Security.Cryptography;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client.Calls;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Scripts;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The part of the Redis server that commands use: the node, the settings and the state that clients share.</summary>
internal sealed class ServerContext
{
    private readonly ConcurrentDictionary<string, UserScripts> _scripts = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, WaitQueues> _waitQueues = new(StringComparer.Ordinal);

    public ServerContext(ActorSystem system, FirecloudNode node, UserRegistry users, TimeProvider time)
    {
        Node = node;
        Settings = node.Settings.Resp;
        Users = users;
        Time = time;
        StartedMs = time.MonotonicMs();
        Log = Logging.GetLogger(system, "resp");
        Warnings = new ClientWarnings(Log, time);
        Work = new FairWorkQueue(node.Contention, system.Time());
        Memory = new RespMemory(Settings, time);
        var timeout = TimeSpan.FromMilliseconds(node.Settings.RequestTimeoutMs);
        Budget = new ClientBudget(Work, new MemoryLimit(Settings.MemoryBytes), Memory.OutputReservations, timeout, time);
        Channels = new ChannelHub(Work, node.Counters);
        ScanAnchors = new ScanAnchors(node);
        Groups = new GroupExecutor(this);
        Watches = new KeyWatches(StoreOperations.ForLocalNode(system), Work, time, node.Settings.Watches.MaxRedisPrefixes, text =>
            Warnings.LogWarning(315, text)
        );
        Audit = new AuditLog(node.Settings.Security.Audit, Log, time);
    }

    public FirecloudNode Node { get; }

    /// <summary>Gets a value indicating whether the node has no quorum or has not joined a cluster.</summary>
    public bool IsInOutage => Node.Service.Outage is not null;

    public RespSettings Settings { get; }

    /// <summary>
    /// Gets the maximum number of concurrent clients. This is below the configured value if descriptors or memory are scarce.
    /// </summary>
    public required int MaxClients { get; init; }

    public ClientBudget Budget { get; }

    public RespMemory Memory { get; }

    /// <summary>Gets the queue that fairly schedules the expensive work of all connections and notification delivery.</summary>
    public FairWorkQueue Work { get; }

    public UserRegistry Users { get; }

    /// <summary>Gets the key watches that supply clients with change notifications.</summary>
    public KeyWatches Watches { get; }

    /// <summary>Gets the subscriptions to published messages.</summary>
    public ChannelHub Channels { get; }

    /// <summary>Gets the positions of recent SCAN iterations.</summary>
    public ScanAnchors ScanAnchors { get; }

    /// <summary>Gets or sets the topology of the Redis Cluster listener, or null if that listener is disabled.</summary>
    public ClusterTopology? Topology { get; set; }

    public GroupExecutor Groups { get; }

    public EvictedScripts EvictedScripts { get; } = new();

    public HotCollections HotCollections { get; } = new();

    public AuditLog Audit { get; }

    public RespCounters Counters { get; } = new();

    public ILoggingAdapter Log { get; }

    /// <summary>The clock of the server.</summary>
    public TimeProvider Time { get; }

    public long StartedMs { get; }

    /// <summary>Gets the random ID by which clients and monitors detect a restart.</summary>
    public string RunId { get; } = RandomNumberGenerator.GetHexString(40, lowercase: true);

    /// <summary>Gets or sets the endpoint that the server listens on.</summary>
    public IPEndPoint Address { get; set; } = new(IPAddress.None, 0);

    /// <summary>Gets a token that is canceled when the server stops.</summary>
    public required CancellationToken Stopping { get; init; }

    public required IClientTable Clients { get; init; }

    public ClientWarnings Warnings { get; }

    /// <summary>Gets the function that returns the definition of a command, or null if the name is unknown.</summary>
    public required Func<ReadOnlySpan<byte>, CommandSpec?> FindCommand { get; init; }

    /// <summary>Returns the scripts of a session's user.</summary>
    public UserScripts GetScripts(RespSession session) =>
        _scripts.GetOrAdd(session.User!.Name, static (_, server) => server.CreateScripts(), this);

    /// <summary>
    /// Returns the size of a key's value in bytes if it is known to be large and is not a B-tree, and 0 otherwise.
    /// </summary>
    public int GetExpectedBytes(Key key) =>
        Node.LargeValues.Get(key) is > 0 and var bytes && !Node.LargeValues.Trees.Contains(key) ? bytes : 0;

    /// <summary>Returns the blocked connections of a session's user.</summary>
    public WaitQueues GetWaitQueues(RespSession session) =>
        _waitQueues.GetOrAdd(session.User!.Name, static (user, server) => new WaitQueues(server, user), this);

    public void StopServices()
    {
        Audit.LogRefusalCounts();
        Work.Dispose();
        Watches.Dispose();
        foreach (var scripts in _scripts.Values)
            scripts.Close();
    }

    private UserScripts CreateScripts() =>
        new(Settings.Scripts, maxIdleBytes: Math.Max(LuaInterpreter.MaxIdleBytes, Settings.MemoryBytes / 8), Work);
}
