using System.Globalization;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Stores;

/// <summary>A store under test. Subclasses define how to start the nodes, check their readiness and create clients.</summary>
/// <param name="network">The network in which the nodes run.</param>
/// <param name="members">The number of members.</param>
internal abstract class LabStore(LabNetwork network, int members) : IAsyncDisposable
{
    protected static readonly TimeSpan ReadyTimeout = TimeSpan.FromSeconds(60);
    private static readonly HttpClient Http = new(new SocketsHttpHandler { UseProxy = false });

    public int Members => members;

    /// <summary>Gets the number of votes of each member.</summary>
    public abstract IReadOnlyList<int> Votes { get; }

    /// <summary>Gets a value indicating whether the store supports increments.</summary>
    public abstract bool SupportsIncrement { get; }

    public LabNetwork Network => network;

    /// <summary>
    /// Creates the store with the given name, "firecloud" or "etcd". The optional HOCON file and the HOCON text apply to
    /// the Firecloud nodes.
    /// </summary>
    public static LabStore Create(string name, LabNetwork network, int members, string? settingsFile, string settings) =>
        name == "etcd" ? new EtcdStore(network, members) : new FirecloudStore(network, members, settingsFile, settings);

    /// <summary>Returns the data directory of a member. Its parent directory may be a separate mount.</summary>
    public virtual string GetDataDirectory(int member) => Path.Combine(network.Slot.WorkDirectory, $"node-{member}", "data");

    /// <summary>Returns the parent of a member's data directory, which serves as the member's disk.</summary>
    public string GetDiskDirectory(int member) => Path.GetDirectoryName(GetDataDirectory(member))!;

    /// <summary>Starts a member's process in its network namespace, with additional environment variables.</summary>
    public abstract ServerProcess Start(int member, IReadOnlyDictionary<string, string> environment);

    /// <summary>Runs the admin commands that are required before a member with a wiped data directory is started.</summary>
    public virtual Task PrepareRejoinAsync(int member) => Task.CompletedTask;

    /// <summary>Runs the admin commands that replace a member with a new node. The caller then starts that node.</summary>
    public virtual Task ReplaceMemberAsync(int member) => PrepareRejoinAsync(member);

    /// <summary>Runs the admin command that makes a member the master.</summary>
    public virtual Task PromoteAsync(int member) => Task.CompletedTask;

    /// <summary>Starts another node on a member's host and adds that node to the cluster.</summary>
    public virtual Task AddExtraMemberAsync(int member) => throw MembershipChangesUnsupported;

    /// <summary>
    /// Removes the given member from the cluster. If <paramref name="extraMember"/> is true, removes the node that
    /// <see cref="AddExtraMemberAsync"/> added instead. The process of the removed node exits.
    /// </summary>
    public virtual Task RemoveAsync(int member, bool extraMember) => throw MembershipChangesUnsupported;

    private static InvalidOperationException MembershipChangesUnsupported =>
        new("The fault-injection tests do not support membership changes for this store.");

    /// <summary>
    /// Waits until every member is serving. Throws a <see cref="TimeoutException"/> if a member does not become ready in time.
    /// </summary>
    public abstract Task WaitUntilReadyAsync();

    /// <summary>Returns the index of the master or, for etcd, the leader.</summary>
    public abstract Task<int> GetMasterAsync();

    /// <summary>Returns the events since the start of the given processes, which must be those of all members.</summary>
    public abstract Task<StoreEvents> ReadEventsAsync(IReadOnlyList<ServerProcess> nodes);

    /// <summary>Creates a client that sends requests only to the given member.</summary>
    public abstract ILabClient CreateNodeClient(int member);

    /// <summary>Creates a client that can send requests to any member.</summary>
    public abstract Task<ILabClient> CreateClusterClientAsync();

    public virtual ValueTask DisposeAsync() => ValueTask.CompletedTask;

    /// <summary>Returns the value of a counter on a page of Prometheus metrics.</summary>
    protected static int ParseCounter(string page, string name)
    {
        var line = page.Split('\n').Single(each => each.Split('{', ' ')[0] == name);
        return int.Parse(line.Split(' ')[^1], CultureInfo.InvariantCulture);
    }

    /// <summary>Returns the page of Prometheus metrics of each member.</summary>
    protected Task<string[]> ReadMetricsAsync(int port) =>
        Task.WhenAll(
            Enumerable.Range(0, members).Select(i => Http.GetStringAsync($"http://{network.Address(i)}:{port}/metrics"))
        );
}
