// A connection to remote nodes that creates its own actor system in the background. An application can therefore start before the
// nodes are running and before their host names can be resolved. Operations that are submitted in the meantime are queued until
// their timeout expires.
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

internal sealed class ConnectingStore : IStore
{
    private const int MaxWaiting = 16384;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(100);

    private readonly IReadOnlyList<Member> _nodes;
    private readonly FirecloudClientOptions _options;
    private readonly TimeProvider _time;
    private readonly Config _config;
    private readonly Lock _gate = new();
    private readonly List<(PendingRequest Request, long DeadlineMs)> _waiting = [];
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource<RemoteStore> _store = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Task _starting;
    private volatile RemoteStore? _ready;
    private volatile Exception? _last; // The most recent error that prevented the connection from being created.
    private int _isClosed;

    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public ConnectingStore(IReadOnlyList<Member> nodes, FirecloudClientOptions options, TimeProvider time)
    {
        (_nodes, _options, _time, _config) = (nodes, options, time, ClientSystem.ConfigOf(options));
        Started = FindSystemAsync();
        _starting = Task.Run(StartAsync);
    }

    public Task<ActorSystem> Started { get; }

    public Membership Membership => _ready?.Membership ?? Membership.Of(_nodes);

    public void Submit(PendingRequest request)
    {
        if ((_ready ?? Wait(request)) is { } store)
            store.Submit(request);
    }

    public void Submit(IReadOnlyList<PendingRequest> requests)
    {
        if (_ready is { } store)
            store.Submit(requests);
        else
            foreach (var each in requests)
                Submit(each);
    }

    public void Cancel(PendingRequest request)
    {
        lock (_gate)
        {
            if (_waiting.RemoveAll(w => w.Request == request) > 0)
                request.Complete(OperationResult.Refused(RefusalReason.Cancelled, "The operation was cancelled. Nothing was written."));
        }
        _ready?.Cancel(request);
    }

    // Callers wait for the connection first, so the field is not null.
    public void RaiseFloors(EntryVersion floor) => _ready!.RaiseFloors(floor);

    public async Task ConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        RemoteStore store;
        try
        {
            store = await _store.Task.WaitAsync(timeout, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException e)
        {
            throw _last is { } last ? new FirecloudException(last.Message, e) : RemoteStore.NobodyAnswered(_nodes, timeout);
        }
        await store.ConnectedAsync(timeout, cancellationToken).ConfigureAwait(false);
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isClosed, 1) == 1)
            return;
        await _closing.CancelAsync().ConfigureAwait(false);
        await _starting.ConfigureAwait(false);
        if (_ready is { } store)
        {
            await store.DisposeAsync().ConfigureAwait(false);
            await (await store.Started.ConfigureAwait(false)).Terminate().ConfigureAwait(false);
        }
        _closing.Dispose();
    }

    private async Task<ActorSystem> FindSystemAsync() =>
        await (await _store.Task.ConfigureAwait(false)).Started.ConfigureAwait(false);

    // Returns the connection if it has become ready in the meantime. Otherwise, queues or refuses the request and returns null.
    private RemoteStore? Wait(PendingRequest request)
    {
        lock (_gate)
        {
            if (_ready is { } store)
                return store;
            if (_store.Task.IsFaulted)
                request.Complete(OperationResult.Refused(RefusalReason.NotReady, $"{_last!.Message} Nothing was written."));
            else if (_waiting.Count < MaxWaiting)
                _waiting.Add((request, _time.MonotonicMs() + request.TimeoutMs));
            else
                request.Complete(OperationResult.Refused(RefusalReason.Busy, $"{MaxWaiting} requests are already waiting for the client to connect to a node."));
            return null;
        }
    }

    private async Task StartAsync()
    {
        for (var tries = 0; !_closing.IsCancellationRequested; tries++)
        {
            try
            {
                var store = new RemoteStore(
                    ClientSystem.Create(_nodes[tries % _nodes.Count], _config, _options.Log),
                    _nodes,
                    _options
                );
                Release(store);
                _store.SetResult(store);
                return;
            }
            catch (NoWayYetException e)
            {
                _last = e;
                RefuseLate();
                await Task.Delay(Pause, _closing.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (FirecloudException e)
            {
                _last = e;
                _store.SetException(e);
                Release(null);
                return;
            }
        }
        _store.TrySetCanceled(_closing.Token);
    }

    // Submits the queued requests, or refuses them if the connection failed. The lock keeps the requests in order and ahead of
    // any new request.
    private void Release(RemoteStore? store)
    {
        lock (_gate)
        {
            foreach (var (request, _) in _waiting)
            {
                if (store is not null)
                    store.Submit(request);
                else
                    request.Complete(OperationResult.Refused(RefusalReason.NotReady, $"{_last!.Message} Nothing was written."));
            }
            _waiting.Clear();
            _ready = store;
        }
    }

    private void RefuseLate()
    {
        var now = _time.MonotonicMs();
        lock (_gate)
        {
            foreach (var (request, _) in _waiting.Where(w => w.DeadlineMs <= now))
                request.Complete(OperationResult.Refused(RefusalReason.TimedOut, $"{_last!.Message} Nothing was written."));
            _waiting.RemoveAll(w => w.DeadlineMs <= now);
        }
    }
}
