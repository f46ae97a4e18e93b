namespace Firecloud.Bench.Runner;

/// <summary>A cluster to measure, or one way to access a cluster. <see cref="StoreManager"/> starts it on first use.</summary>
/// <param name="title">The display name.</param>
/// <param name="startAsync">A function that starts the contender and returns the object that its metrics receive.</param>
internal sealed class Contender(string title, Func<StoreManager, Task<IAsyncDisposable>> startAsync)
{
    private Contender? _cluster;

    public string Title => title;

    /// <summary>Gets the underlying cluster if this instance only adds a client to it, and otherwise this instance.</summary>
    public Contender Cluster => _cluster ?? this;

    /// <summary>Gets the server program, whose version the report names, or null if the contender is Firecloud.</summary>
    public ExternalProgram? Peer { get; init; }

    /// <summary>Gets the reason why this machine cannot run the contender, or null if it can.</summary>
    public string? UnsupportedReason
    {
        get => field ?? Peer?.UnsupportedReason;
        init;
    }

    /// <summary>Gets a value indicating whether each run gets a new instance, which is not preloaded.</summary>
    public bool StopsAfterEachRun { get; init; }

    /// <summary>Gets a value indicating whether a short warm-up suffices, because the servers are not JIT-compiled.</summary>
    public bool WarmsUpQuickly { get; init; }

    public Task<IAsyncDisposable> StartAsync(StoreManager stores) => startAsync(stores);

    /// <summary>Returns a benchmark target that accesses the same servers through the given client.</summary>
    public Contender WithClient<TCluster>(string client, Func<TCluster, IAsyncDisposable> connect) =>
        new($"{title}, {client}", async stores => connect((TCluster)await stores.GetOrStartAsync(this))) { _cluster = this };
}
