using Akka.Actor;
using Akka.Configuration;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>
/// A client of Firecloud, a linearizable replicated key-value store. The client is thread-safe. Create one instance and reuse it
/// for the lifetime of the application.
/// </summary>
/// <remarks>See <see cref="IFirecloudClient"/> for the guarantees of the operations and the ways in which they fail.</remarks>
/// <example>
/// <code>
/// await using var store = await FirecloudClient.ConnectAsync("localhost:8808");
/// await store.PutAsync("greeting", "hello");
/// Console.WriteLine((await store.GetAsync("greeting"))?.Text);
/// </code>
/// </example>
public sealed partial class FirecloudClient : IFirecloudClient
{
    private readonly IClusterConnection _connection;
    private readonly FirecloudClientOptions _options;
    private readonly CallDispatcher _calls;
    private readonly TimeSpan _timeout;
    private readonly bool _isView; // True if WithTimeout created this instance, which then does not own the connection.

    private FirecloudClient(IClusterConnection connection, FirecloudClientOptions options)
    {
        (_connection, _options, _timeout) = (connection, options, options.OperationTimeout);
        Log = new ClientLog(options.LoggerFactory);
        _calls = new CallDispatcher(connection, Log);
        Nodes = new NodeCalls(connection, options);
        Watches = new SharedWatches(Nodes);
    }

    private FirecloudClient(FirecloudClient owner, TimeSpan timeout)
    {
        (_connection, _options, _calls, _timeout, _isView) = (owner._connection, owner._options, owner._calls, timeout, true);
        (Log, Nodes, Watches, Time) = (owner.Log, owner.Nodes, owner.Watches, owner.Time);
    }

    /// <summary>
    /// Gets the configuration that an application's actor system must include to communicate with Firecloud nodes directly.
    /// </summary>
    public static Config ActorSystemConfig => AkkaOverUdp.Config;

    /// <summary>
    /// Gets a value indicating whether the client is usable: it is not disposed and its actor system is running.
    /// </summary>
    internal bool IsOpen => _calls.IsOpen;

    /// <summary>Gets the helper that sends status requests and admin commands to individual nodes.</summary>
    internal NodeCalls Nodes { get; }

    /// <summary>Gets or sets the clock that locks, watches, backups and the cache use. Tests replace the clock.</summary>
    internal TimeProvider Time { get; set; } = TimeProvider.System;

    internal SharedWatches Watches { get; }

    internal ClientLog Log { get; }

    /// <summary>
    /// Creates a client that connects in the background. The nodes do not need to be running yet, because each operation waits
    /// for the connection until its timeout expires.
    /// </summary>
    /// <param name="connectionString">
    /// A comma-separated list of one or more node addresses (host:port), followed by optional settings, for example
    /// <c>db1:8808,db2:8808,secret=file:/run/secret,operationTimeout=2s</c>. The settings are <c>secret</c>,
    /// <c>allowInsecure</c>, <c>nodeSystemName</c>, and the durations <c>operationTimeout</c>, <c>connectTimeout</c> and
    /// <c>quorumGrace</c>, which take the unit <c>ms</c> or <c>s</c>. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults. The connection string overrides them.</param>
    /// <exception cref="ArgumentException">The connection string is null, has no address or is malformed.</exception>
    /// <exception cref="FirecloudRefusedException">The secret is invalid or cannot be read.</exception>
    public static FirecloudClient Create(string connectionString, FirecloudClientOptions? options = null)
    {
        var parsed = ConnectionString.Parse(connectionString, options);
        return Create(parsed.Nodes, parsed.Options);
    }

    /// <summary>
    /// Creates a client that connects in the background. The nodes do not need to be running yet, because each operation waits
    /// for the connection until its timeout expires.
    /// </summary>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults.</param>
    /// <exception cref="FirecloudRefusedException">The secret is invalid or cannot be read.</exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static FirecloudClient Create(IReadOnlyList<string> nodes, FirecloudClientOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(nodes);
        options ??= new FirecloudClientOptions();
        return new FirecloudClient(
            new DeferredConnection(ClientSystem.ParseAddresses(nodes), options, TimeProvider.System),
            options
        );
    }

    /// <summary>Validates the node addresses and the operation timeout without creating a client.</summary>
    /// <exception cref="ArgumentException">
    /// The list of nodes is empty, an address is not of the form host:port, or the timeout is out of range.
    /// </exception>
    internal static void ValidateSettings(IReadOnlyList<string> nodes, TimeSpan operationTimeout)
    {
        _ = ClientSystem.ParseAddresses(nodes);
        _ = FirecloudClientOptions.ValidateTimeout(operationTimeout, nameof(FirecloudClientOptions.OperationTimeout));
    }

    /// <summary>Creates a client and waits until a node has responded.</summary>
    /// <param name="connectionString">
    /// One or more node addresses and optional settings, for example <c>db1:8808,db2:8808,operationTimeout=2s</c>. See
    /// <see cref="Create(string, FirecloudClientOptions)"/> for the format.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults. The connection string overrides them.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="ArgumentException">The connection string is null, has no address or is malformed.</exception>
    /// <exception cref="FirecloudRefusedException">
    /// No node responded within <see cref="FirecloudClientOptions.ConnectTimeout"/>, or the secret is invalid.
    /// </exception>
    /// <exception cref="OperationCanceledException">The connection attempt was cancelled.</exception>
    public static Task<FirecloudClient> ConnectAsync(
        string connectionString,
        FirecloudClientOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        var parsed = ConnectionString.Parse(connectionString, options);
        return ConnectAsync(parsed.Nodes, parsed.Options, cancellationToken);
    }

    /// <summary>Creates a client and waits until a node has responded.</summary>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, such as timeouts and the secret.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="FirecloudRefusedException">
    /// No node responded within <see cref="FirecloudClientOptions.ConnectTimeout"/>, the secret is invalid, or a required native
    /// library is missing.
    /// </exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static async Task<FirecloudClient> ConnectAsync(
        IReadOnlyList<string> nodes,
        FirecloudClientOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        cancellationToken.ThrowIfCancellationRequested();
        var client = Create(nodes, options ??= new FirecloudClientOptions());
        try
        {
            await client._connection.WaitUntilConnectedAsync(options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
            return client;
        }
        catch
        {
            await client.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>
    /// Creates a client with the default options for an application that has an actor system. If no addresses are given, the
    /// client uses the node that runs in the actor system. The client is closed when the actor system terminates.
    /// </summary>
    /// <inheritdoc cref="For(ActorSystem, FirecloudClientOptions, string[])" path="/param|/exception"/>
    public static FirecloudClient For(ActorSystem system, params string[] nodes) =>
        For(system, new FirecloudClientOptions(), nodes);

    /// <summary>
    /// Creates a client for an application that has an actor system. The actor system's configuration is never changed, and the
    /// client is closed when the actor system terminates. If no addresses are given, the client uses the node that runs in the
    /// actor system. Otherwise, the client connects to remote nodes through the application's actor system if its configuration
    /// includes <see cref="ActorSystemConfig"/>, or else through a private actor system.
    /// </summary>
    /// <param name="system">The application's actor system.</param>
    /// <param name="options">The client options, such as timeouts and the secret.</param>
    /// <param name="nodes">
    /// The addresses of remote nodes as host:port, or an empty array to use the node that runs in the actor system.
    /// </param>
    /// <exception cref="ArgumentException">
    /// No address was given and the actor system does not run a node, or an address is not of the form host:port.
    /// </exception>
    public static FirecloudClient For(ActorSystem system, FirecloudClientOptions options, params string[] nodes)
    {
        ArgumentNullException.ThrowIfNull(system);
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(nodes);
        FirecloudClient client;
        if (nodes.Length == 0 && LocalGateways.Find(system) is { } node)
        {
            options = options with { NodeSystemName = system.Name };
            client = new FirecloudClient(new LocalConnection(system, node), options);
        }
        else
        {
            var transports = system.Settings.Config.GetStringList("akka.remote.enabled-transports", []);
            client = transports.Contains("akka.remote.firecloud-udp")
                ? new FirecloudClient(new RemoteConnection(system, ClientSystem.ParseAddresses(nodes), options), options)
                : Create(nodes, options);
        }
        client.Time = system.Time();
        _ = system.WhenTerminated.ContinueWith(_ => client.OnSystemTerminatedAsync(), TaskScheduler.Default);
        return client;
    }

    /// <inheritdoc cref="IFirecloudClient.WithTimeout"/>
    public FirecloudClient WithTimeout(TimeSpan timeout) =>
        new(this, FirecloudClientOptions.ValidateTimeout(timeout, nameof(timeout)));

    IFirecloudClient IFirecloudClient.WithTimeout(TimeSpan timeout) => WithTimeout(timeout);

    /// <summary>Requests the status of one node, which includes that node's view of the other members.</summary>
    /// <param name="node">The address of the node, as host:port.</param>
    /// <param name="timeout">The maximum time to wait for the node's response.</param>
    /// <exception cref="FirecloudRefusedException">The node did not respond in time.</exception>
    internal Task<NodeStatus> StatusAsync(string node, TimeSpan timeout) => Nodes.StatusAsync(node, timeout);

    /// <summary>Ensures that all subsequent writes of this client get versions higher than <paramref name="floor"/>.</summary>
    internal async Task RaiseFloorsAsync(RecordVersion floor, CancellationToken cancellationToken)
    {
        await _connection.WaitUntilConnectedAsync(_options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
        _connection.RaiseFloors(floor);
    }

    /// <summary>Closes the client. Pending operations are refused, or have an unknown outcome if a write was already sent.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_isView)
            return;
        _calls.Close();
        try
        {
            await _connection.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            if (_connection is not LocalConnection)
                _calls.AbortAll();
        }
    }

    /// <summary>
    /// Starts closing the client and returns without waiting. Prefer <see cref="DisposeAsync"/>, which waits until the client is
    /// closed.
    /// </summary>
    public void Dispose() => _ = DisposeAsync().AsTask();

    /// <summary>Executes an operation and returns its result without converting it to a public result type.</summary>
    internal Task<OperationResult> RunAsync(
        StoreKey key,
        Operation operation,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    ) => _calls.RunAsync(key, operation, GetTimeout(timeout), cancellationToken);

    /// <summary>
    /// Submits several independent operations as one batch, and returns their results in the order of the input.
    /// </summary>
    internal Task<OperationResult[]> RunAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    ) => _calls.RunBatchAsync(operations, GetTimeout(timeout), cancellationToken);

    private TimeSpan GetTimeout(TimeSpan? timeout) =>
        timeout is { } value ? FirecloudClientOptions.ValidateTimeout(value, nameof(timeout)) : _timeout;

    private Task<T> CallAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        CancellationToken cancellationToken
    ) => _calls.CallAsync(CheckCall(key), operation, convert, _timeout, cancellationToken);

    // Throws if the client is closed or the key is empty, and otherwise returns the key.
    private StoreKey CheckCall(StoreKey key)
    {
        ObjectDisposedException.ThrowIf(!IsOpen, this);
        return key.RequireNotEmpty(nameof(key));
    }

    // Closes the client after the application's actor system has terminated.
    private async Task OnSystemTerminatedAsync()
    {
        _calls.AbortAll();
        if (_connection is DeferredConnection)
            await _connection.DisposeAsync().ConfigureAwait(false);
    }
}
