// A connection to remote nodes that creates its own actor system in the background. An application can therefore start before the
// nodes are running and before their host names can be resolved. Operations that are submitted in the meantime are queued until
// their timeout expires.
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

internal sealed class DeferredConnection : IClusterConnection, IStore
{
    private const int MaxWaiting = 16384;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private readonly IReadOnlyList<Member> _nodes;
    private readonly FirecloudClientOptions _options;
    private readonly TimeProvider _time;
    private readonly Config _config;
    private readonly OutageTimer _startupOutage;
    private readonly Lock _gate = new();
    private readonly List<(PendingRequest Request, long DeadlineMs)> _waiting = [];
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource<RemoteConnection> _connectionSource = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );
    private readonly Task _starting;
    private volatile RemoteConnection? _connection;
    private volatile Exception? _lastError; // The most recent error that prevented the connection from being created.
    private int _isClosed;

    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public DeferredConnection(IReadOnlyList<Member> nodes, FirecloudClientOptions options, TimeProvider time)
    {
        (_nodes, _options, _time, _config) = (nodes, options, time, ClientSystem.BuildConfig(options));
        _startupOutage = new OutageTimer(nodes, options, ClientSystem.GetConnectRemedy(_config, options.NodeSystemName), time);
        SystemTask = GetSystemAsync();
        _starting = Task.Run(StartAsync);
    }

    public Task<ActorSystem> SystemTask { get; }

    public IReadOnlyList<Member> Seeds => _nodes;

    // A connection that has failed permanently refuses operations itself, with the cause of the failure.
    public OutageTimer? Outage => _connection?.Outage ?? (_connectionSource.Task.IsFaulted ? null : _startupOutage);

    public Membership Membership => _connection?.Membership ?? Membership.From(_nodes);

    public IStore Store => this;

    public SizeLimits? Limits => Membership.Limits;

    public CellView? Cells => Membership.Cells;

    public void RefreshMap(Member node) => _connection?.RefreshMap(node);

    public void Report(CompletedRequest request) => _connection?.Report(request);

    public void Submit(PendingRequest request)
    {
        if ((_connection ?? GetConnectionOrEnqueue(request)) is { } connection)
            connection.Submit(request);
    }

    public void Submit(IReadOnlyList<PendingRequest> requests)
    {
        if (_connection is { } connection)
            connection.Submit(requests);
        else
            foreach (var request in requests)
                Submit(request);
    }

    public void Cancel(PendingRequest request)
    {
        lock (_gate)
        {
            if (_waiting.RemoveAll(w => w.Request == request) > 0)
                request.Complete(
                    OperationResult.Refused(RefusalCode.Cancelled, "The operation was cancelled. Nothing was written.")
                );
        }
        _connection?.Cancel(request);
    }

    public async Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        RemoteConnection connection;
        try
        {
            connection = await _connectionSource.Task.WaitAsync(timeout, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException e)
        {
            throw _lastError is { } lastError
                ? new FirecloudRefusedException(lastError.Message, e)
                : RemoteConnection.CreateConnectTimeoutError(this, timeout);
        }
        await connection.WaitUntilConnectedAsync(timeout, cancellationToken).ConfigureAwait(false);
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isClosed, 1) == 1)
            return;
        await _closing.CancelAsync().ConfigureAwait(false);
        await _starting.ConfigureAwait(false);
        if (_connection is { } connection)
        {
            await connection.DisposeAsync().ConfigureAwait(false);
            await ClientSystem.CloseAsync(await connection.SystemTask.ConfigureAwait(false)).ConfigureAwait(false);
        }
        _closing.Dispose();
    }

    private async Task<ActorSystem> GetSystemAsync() =>
        await (await _connectionSource.Task.ConfigureAwait(false)).SystemTask.ConfigureAwait(false);

    // Returns the connection if it is ready. Otherwise, returns null after queuing the request, or after refusing it if the queue
    // is full or the connection has failed.
    private RemoteConnection? GetConnectionOrEnqueue(PendingRequest request)
    {
        lock (_gate)
        {
            if (_connection is { } connection)
                return connection;
            if (_connectionSource.Task.IsFaulted)
                request.Complete(OperationResult.Refused(RefusalCode.NotReady, $"{_lastError!.Message} Nothing was written."));
            else if (_waiting.Count < MaxWaiting)
                _waiting.Add((request, _time.MonotonicMs() + request.TimeoutMs));
            else
                request.Complete(
                    OperationResult.Refused(
                        RefusalCode.Busy,
                        $"{MaxWaiting} requests are already waiting for the client to connect to a node."
                    )
                );
            return null;
        }
    }

    private async Task StartAsync()
    {
        for (var attempt = 0; !_closing.IsCancellationRequested; attempt++)
        {
            try
            {
                var local = await ClientSystem.FindLocalAddressAsync(_nodes[attempt % _nodes.Count]).ConfigureAwait(false);
                var log = _options.LoggerFactory is { } factory ? new ClientLog(factory) : null;
                _lastError = null;
                var selector = new AddressFamilySelector(_nodes, address => ClientSystem.Create(address, _config, log));
                var selection = selector.SelectAsync(local, _closing.Token);
                while (await Task.WhenAny(selection, Task.Delay(RetryDelay)).ConfigureAwait(false) != selection)
                    RefuseTimedOut();
                var connection = new RemoteConnection(await selection.ConfigureAwait(false), _nodes, _options);
                DrainQueue(connection);
                _connectionSource.SetResult(connection);
                return;
            }
            catch (NoRouteException e)
            {
                _lastError = e;
                RefuseTimedOut();
                await Task.Delay(RetryDelay, _closing.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (FirecloudException e)
            {
                _lastError = e;
                _connectionSource.SetException(e);
                DrainQueue(null);
                return;
            }
        }
        _connectionSource.TrySetCanceled(_closing.Token);
    }

    // Submits the queued requests, or refuses them if the connection failed. The lock keeps the requests in order and ahead of
    // any new request.
    private void DrainQueue(RemoteConnection? connection)
    {
        lock (_gate)
        {
            foreach (var (request, _) in _waiting)
            {
                if (connection is not null)
                    connection.Submit(request);
                else
                    request.Complete(
                        OperationResult.Refused(RefusalCode.NotReady, $"{_lastError!.Message} Nothing was written.")
                    );
            }
            _waiting.Clear();
            _connection = connection;
        }
    }

    private void RefuseTimedOut()
    {
        var now = _time.MonotonicMs();
        lock (_gate)
        {
            foreach (var (request, _) in _waiting.Where(w => w.DeadlineMs <= now))
            {
                var timeout = TimeSpan.FromMilliseconds(request.TimeoutMs);
                var error = _lastError ?? RemoteConnection.CreateConnectTimeoutError(this, timeout);
                request.Complete(OperationResult.Refused(RefusalCode.TimedOut, $"{error.Message} Nothing was written."));
            }
            _waiting.RemoveAll(w => w.DeadlineMs <= now);
        }
    }
}
