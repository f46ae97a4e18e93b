// LabStore.cs - what the lab has to know of a store: how its nodes are started, when all of them serve, and how clients reach
// them.
namespace Firecloud.Lab;

/// <summary>A store whose nodes the lab starts and ends.</summary>
/// <param name="network">Where they live.</param>
/// <param name="members">How many.</param>
internal abstract class LabStore(LabNetwork network, int members) : IAsyncDisposable
{
    protected static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    public int Members => members;

    /// <summary>Votes of each member.</summary>
    public abstract IReadOnlyList<int> Votes { get; }

    /// <summary>Whether it adds to numbers.</summary>
    public abstract bool Counts { get; }

    protected LabNetwork Network => network;

    /// <summary>A store by its name: firecloud or etcd. Settings: a HOCON file with more for Firecloud's nodes.</summary>
    public static LabStore Of(string name, LabNetwork network, int members, string? settings) =>
        name == "etcd" ? new EtcdStore(network, members) : new FirecloudStore(network, members, settings);

    /// <summary>Where a member keeps its records: a folder below one that may be a disk of its own.</summary>
    public virtual string FolderOf(int member) => Path.Combine(network.Slot.Folder, $"node-{member}", "data");

    /// <summary>The folder above it.</summary>
    public string DiskOf(int member) => Path.GetDirectoryName(FolderOf(member))!;

    /// <summary>Starts a member's process in its network namespace, with additional environment variables.</summary>
    public abstract ServerProcess Start(int member, IReadOnlyDictionary<string, string> environment);

    /// <summary>What an operator does before a member whose folder was wiped is started.</summary>
    public virtual Task ReplaceAsync(int member) => Task.CompletedTask;

    /// <summary>What an operator does when another machine takes a member's place; it is started next.</summary>
    public virtual Task RenewAsync(int member) => ReplaceAsync(member);

    /// <summary>What an operator does to make a member the master.</summary>
    public virtual Task PromoteAsync(int member) => Task.CompletedTask;

    /// <summary>Starts another node on a member's host and adds that node to the cluster.</summary>
    public virtual Task AddBesideAsync(int member) => throw NoMember;

    /// <summary>An operator removes that machine from the cluster, or the member itself; its process ends.</summary>
    public virtual Task RemoveAsync(int member, bool beside) => throw NoMember;

    private static InvalidOperationException NoMember => new("This store's members are not changed by the lab.");

    /// <summary>Waits until every member serves; throws a TimeoutException that says what is missing.</summary>
    public abstract Task ReadyAsync();

    /// <summary>The member that is the master, or leads.</summary>
    public abstract Task<int> MasterAsync();

    /// <summary>A client of one member, which never asks another.</summary>
    public abstract ILabClient ClientOf(int member);

    /// <summary>A client that knows all members.</summary>
    public abstract Task<ILabClient> ClientOfAllAsync();

    public virtual ValueTask DisposeAsync() => ValueTask.CompletedTask;
}
