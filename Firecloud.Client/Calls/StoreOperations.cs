using Akka.Actor;
using Firecloud.Client.Connections;
using Firecloud.Client.Entries;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>
/// Runs calls, transactions and watches on an <see cref="IStore"/>, for the public client and for the servers of a node. This
/// class is thread-safe.
/// </summary>
/// <remarks>Keys and values are not copied, so a caller must never change an array that it has passed.</remarks>
internal sealed class StoreOperations
{
    private readonly CallDispatcher _calls;
    private readonly GroupCommits _groups;

    public StoreOperations(IClusterConnection connection, FirecloudClientOptions options)
    {
        Connection = connection;
        Timeout = options.OperationTimeout;
        Log = new ClientLog(options.LoggerFactory)
        {
            HasCells = () => connection.Store.Cells is { Placement.HasOtherCells: true },
        };
        _calls = new CallDispatcher(connection, Log);
        Nodes = new NodeCalls(connection, options);
        Watches = new SharedWatches(Nodes);
        Ranges = new RangeCalls(connection, options, Log);
        Transactions = new TransactionRunner(_calls, Ranges, connection, () => Time);
        _groups = new GroupCommits(Transactions, connection, Timeout);
    }

    private StoreOperations(StoreOperations owner, TimeSpan timeout, Flow? flow)
    {
        Connection = owner.Connection;
        _calls = owner._calls;
        Log = owner.Log;
        Nodes = owner.Nodes;
        Watches = owner.Watches;
        Ranges = owner.Ranges;
        Transactions = owner.Transactions;
        _groups = owner._groups;
        Time = owner.Time;
        Timeout = timeout;
        Flow = flow;
    }

    public IClusterConnection Connection { get; }

    /// <summary>Gets a value indicating whether the instance is not closed and its actor system is running.</summary>
    public bool IsOpen => _calls.IsOpen;

    /// <summary>Gets the helper that sends status requests and admin commands to individual nodes.</summary>
    public NodeCalls Nodes { get; }

    /// <summary>Gets or sets the clock that locks, watches, backups and the cache use. Tests replace the clock.</summary>
    public TimeProvider Time { get; set; } = TimeProvider.System;

    public SharedWatches Watches { get; }

    public RangeCalls Ranges { get; }

    public TransactionRunner Transactions { get; }

    public ClientLog Log { get; }

    /// <summary>
    /// Gets the fair-queuing flow that an embedded node charges for key operations, or null to charge the local application.
    /// </summary>
    public Flow? Flow { get; }

    /// <summary>Gets the timeout of one call.</summary>
    public TimeSpan Timeout { get; }

    /// <summary>Creates an instance for the node of an actor system. It is closed when the actor system terminates.</summary>
    public static StoreOperations ForLocalNode(ActorSystem system, FirecloudClientOptions? options = null)
    {
        var node = LocalNode.Find(system) ?? throw new ArgumentException("The actor system does not run a node.", nameof(system));
        var operations = new StoreOperations(
            new LocalConnection(system, node),
            (options ?? new()) with
            {
                NodeSystemName = system.Name,
            }
        );
        operations.AttachTo(system);
        return operations;
    }

    /// <summary>Uses the clock of an application's actor system, and closes this instance when that system terminates.</summary>
    public void AttachTo(ActorSystem system)
    {
        Time = system.Time();
        _ = system.WhenTerminated.ContinueWith(_ => OnSystemTerminatedAsync(), TaskScheduler.Default);
    }

    /// <summary>Returns a view of this instance that shares its connection but uses a different timeout.</summary>
    public StoreOperations WithTimeout(TimeSpan timeout) => new(this, timeout, Flow);

    /// <summary>
    /// Returns a view of this instance that shares its connection but charges key operations to the given fair-queuing flow.
    /// </summary>
    public StoreOperations WithFlow(Flow flow) => new(this, Timeout, flow);

    /// <exception cref="ObjectDisposedException">The instance is closed.</exception>
    public void ThrowIfClosed()
    {
#pragma warning disable CA1513 // The exception must name FirecloudClient, which this layer must not reference.
        if (!IsOpen)
            throw new ObjectDisposedException("Firecloud.Client.FirecloudClient");
#pragma warning restore CA1513
    }

    /// <inheritdoc cref="CallDispatcher.CallAsync"/>
    /// <exception cref="ObjectDisposedException">The instance is closed.</exception>
    public Task<T> CallAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        CancellationToken cancellationToken
    )
    {
        ThrowIfClosed();
        return operation is AttachedOperation
            ? CallInGroupAsync(GroupWrite.For(new Key(key.Bytes), operation), convert, cancellationToken)
            : _calls.CallAsync(key, operation, convert, Timeout, Flow, cancellationToken);
    }

    /// <summary>Commits writes in a group, and converts their result. The task faults if they fail.</summary>
    /// <exception cref="ObjectDisposedException">The instance is closed.</exception>
    public async Task<T> CallInGroupAsync<T>(GroupWrite write, Func<OperationResult, T> convert, CancellationToken token)
    {
        ThrowIfClosed();
        var result = await RunInGroupAsync(write, Timeout, isReported: true, token).ConfigureAwait(false);
        return ResultConverter.GetException(result, token) is { } failure ? throw failure : convert(result);
    }

    /// <inheritdoc cref="CallDispatcher.RunInGroupAsync" path="/summary"/>
    public Task<OperationResult> RunInGroupAsync(GroupWrite write, TimeSpan timeout, bool isReported, CancellationToken token) =>
        _calls.RunInGroupAsync(write, timeout, isReported, _groups, token);

    /// <inheritdoc cref="CallDispatcher.WriteHashAsync"/>
    public Task<T> WriteHashAsync<T>(StoreKey key, Operation change, Func<OperationResult, T> convert, CancellationToken token) =>
        _calls.WriteHashAsync(key, change, convert, Timeout, _groups, token);

    /// <inheritdoc cref="CallDispatcher.RunAsync"/>
    public Task<OperationResult> RunAsync(
        StoreKey key,
        Operation operation,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    ) => _calls.RunAsync(key, operation, timeout ?? Timeout, Flow, cancellationToken);

    /// <inheritdoc cref="CallDispatcher.Submit"/>
    public void Submit(StoreKey key, Operation operation, TimeSpan timeout, Action<OperationResult> onResult) =>
        _calls.Submit(key, operation, timeout, Flow, onResult);

    /// <inheritdoc cref="CallDispatcher.RunBatchAsync"/>
    public Task<OperationResult[]> RunBatchAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan timeout,
        bool isInternal,
        CancellationToken cancellationToken
    ) =>
        operations is [(_, AttachedOperation), ..]
            ? AttachAllAsync(operations, timeout, cancellationToken)
            : _calls.RunBatchAsync(operations, timeout, Flow, isInternal, cancellationToken);

    /// <summary>Closes this instance, all of its views and the connection.</summary>
    public async ValueTask CloseAsync()
    {
        _calls.Close();
        Ranges.Close();
        try
        {
            await Connection.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            if (Connection is not LocalConnection)
                _calls.AbortAll();
        }
    }

    // The operations of a batch all have the same expiration.
    private Task<OperationResult[]> AttachAllAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan timeout,
        CancellationToken token
    )
    {
        var writes = operations.Select(write => GroupWrite.For(new Key(write.Key.Bytes), write.Operation));
        return Task.WhenAll(writes.Select(write => RunInGroupAsync(write, timeout, isReported: true, token)));
    }

    private async Task OnSystemTerminatedAsync()
    {
        _calls.AbortAll();
        Ranges.Close();
        await Connection.DisposeAsync().ConfigureAwait(false);
    }
}
