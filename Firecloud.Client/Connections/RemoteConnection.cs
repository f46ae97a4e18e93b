// An application can start before the nodes are running and before their host names can be resolved. The connection is therefore
// established in the background, and operations are queued until a node has responded or their timeout expires.
using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Client.Connections;

/// <summary>Makes the <see cref="ClientActor"/> ask a node for its copy of the cluster map.</summary>
internal sealed record MapRefresh(Member Node);

/// <summary>A connection to remote nodes, which sends all requests through a <see cref="ClientActor"/>.</summary>
internal sealed class RemoteConnection : IClusterConnection, IStore
{
    private const int MaxWaiting = 16384;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan TimeoutCheckInterval = TimeSpan.FromMilliseconds(50);

    private readonly FirecloudClientOptions _options;
    private readonly StartupClock _clock;
    private readonly OutageTimer _outage;
    private readonly bool _ownsSystem;
    private readonly Lock _gate = new();
    private readonly List<(PendingRequest Request, long QueuedMs)> _waiting = [];
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _responded = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ITimer _timeoutTimer;
    private volatile IActorRef? _actor;
    private volatile Workers _workers = Workers.Pool;
    private volatile Membership _membership;
    private volatile Exception? _lastError; // The most recent error that prevented the creation of the actor system.
    private volatile bool _isConnected;
    private string? _permanentError;
    private volatile PeerDirectory? _peers;
    private int _isClosed;

    // The earliest time from which the timeouts of queued requests are measured, or null during the first name lookup.
    private long? _timeoutStartMs;

    /// <param name="nodes">The addresses that the application specified.</param>
    /// <param name="options">The options of the client.</param>
    /// <param name="time">The clock that measures the time without a connection.</param>
    /// <param name="system">The application's actor system, or null if the connection creates its own.</param>
    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public RemoteConnection(
        IReadOnlyList<Member> nodes,
        FirecloudClientOptions options,
        TimeProvider time,
        ActorSystem? system = null
    )
    {
        Seeds = nodes;
        _options = options;
        _clock = new StartupClock(time);
        _ownsSystem = system is null;
        _membership = Membership.From(nodes);
        var config = system?.Settings.Config ?? ClientSystem.BuildConfig(options);
        var remedy = ClientSystem.GetConnectRemedy(config, options.NodeSystemName);
        _outage = new OutageTimer(nodes, options, () => DescribeVersionError() ?? remedy, time);
        _timeoutStartMs = system is null ? null : _clock.NowMs;
        _timeoutTimer = DedicatedThread.Shared.Timers.CreateStoppedTimer(_ => RefuseOverdue(), this);
        _timeoutTimer.Change(TimeoutCheckInterval, Timeout.InfiniteTimeSpan);
        SystemTask = system is null
            ? Task.Factory.StartNew(
                () => CreateSystem(config),
                _closing.Token,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            )
            : Task.FromResult(StartActor(system));
    }

    public Task<ActorSystem> SystemTask { get; }

    public IReadOnlyList<Member> Seeds { get; }

    // Null after a permanent failure, so that operations are refused with the actual cause instead of a generic outage error.
    public OutageTimer? Outage => SystemTask is { IsFaulted: true } ? null : _outage;

    public Membership Membership => _membership;

    public IStore Store => this;

    public SizeLimits? Limits => Membership.Limits;

    public CellView? Cells => Membership.Cells;

    public void RefreshMap(Member node) => _actor?.Tell(new MapRefresh(node), ActorRefs.NoSender);

    public void Report(CompletedRequest request) => _actor?.Tell(request, ActorRefs.NoSender);

    public void Submit(PendingRequest request)
    {
        if (_isConnected || !TryQueueOrRefuse(request))
            InlineWorkQueue.SendInline(_actor!, request, _workers);
    }

    public void Submit(IReadOnlyList<PendingRequest> requests)
    {
        if (_isConnected)
            InlineWorkQueue.SendInline(_actor!, requests, _workers);
        else
            foreach (var request in requests)
                Submit(request);
    }

    public void Cancel(PendingRequest request)
    {
        lock (_gate)
        {
            if (_waiting.RemoveAll(w => w.Request == request) > 0)
                Refuse(request, RefusalCode.Cancelled, "The operation was cancelled.");
        }
        _actor?.Tell(new CancelRequest(request), ActorRefs.NoSender);
    }

    public IEnumerable<TimeSpan> GetWaits(TimeSpan timeout) =>
        _isConnected || !_ownsSystem ? [timeout] : _clock.GetWaits(timeout);

    public async Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        try
        {
            await WaitAsync(SystemTask, timeout, cancellationToken).ConfigureAwait(false);
            await WaitAsync(_responded.Task, timeout, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException e)
        {
            throw _lastError is { } lastError
                ? new FirecloudRefusedException(lastError.Message, e)
                : new FirecloudRefusedException(RefusalReason.TimedOut, _outage.DescribeTimeout(timeout.TotalMilliseconds));
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isClosed, 1) == 1)
            return;
        await _closing.CancelAsync().ConfigureAwait(false);
        RefuseAll("The client was closed.");
        await ((Task)SystemTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _timeoutTimer.DisposeAsync().ConfigureAwait(false);
        _closing.Dispose();
        if (_actor is null || await SystemTask.ConfigureAwait(false) is not { WhenTerminated.IsCompleted: false } system)
            return;
        await _actor.GracefulStop(TimeSpan.FromSeconds(2)).ConfigureAwait(false);
        if (_ownsSystem)
            await ClientSystem.CloseAsync(system).ConfigureAwait(false);
    }

    private static void Refuse(PendingRequest request, RefusalCode code, string reason) =>
        request.Complete(OperationResult.Refused(code, $"{reason} Nothing was written."));

    private async Task WaitAsync(Task step, TimeSpan timeout, CancellationToken cancellationToken)
    {
        foreach (var wait in GetWaits(timeout))
        {
            await step.WaitAsync(wait, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (step.IsCompleted || cancellationToken.IsCancellationRequested)
                break;
        }
        // This throws the step's exception, the cancellation or a TimeoutException, unless the step has succeeded.
        await step.WaitAsync(TimeSpan.Zero, cancellationToken).ConfigureAwait(false);
    }

    // Returns false if the connection has been established in the meantime.
    private bool TryQueueOrRefuse(PendingRequest request)
    {
        lock (_gate)
        {
            if (_isConnected)
                return false;
            if (_permanentError is not null)
                Refuse(request, RefusalCode.NotReady, _permanentError);
            else if (request.Operation.ValidationError is { } error)
                Refuse(request, RefusalCode.BadRequest, error);
            else if (_waiting.Count >= MaxWaiting)
                Refuse(request, RefusalCode.Busy, $"{MaxWaiting} requests are already waiting for the client to connect.");
            else
                _waiting.Add((request, _clock.NowMs));
            return true;
        }
    }

    // Runs on a thread of its own, so that the client also connects while the thread pool is blocked.
    private ActorSystem CreateSystem(Config config)
    {
        var log = _options.LoggerFactory is { } factory ? new ClientLog(factory) : null;
        var selector = new AddressFamilySelector(Seeds, CreateWithoutTimeouts);
        for (var attempt = 0; ; attempt++)
        {
            _closing.Token.ThrowIfCancellationRequested();
            try
            {
                return StartActor(selector.Select(Seeds[attempt % Seeds.Count], _closing.Token));
            }
            catch (NoRouteException e)
            {
                _lastError = e;
                SetTimeoutStart(long.MinValue);
                _closing.Token.WaitHandle.WaitOne(RetryDelay);
            }
            catch (Exception e)
            {
                RefuseAll(e.Message);
                throw;
            }
        }

        // On a cold start, creating the actor system can take longer than the timeout of a request.
        ActorSystem CreateWithoutTimeouts(IPAddress local)
        {
            _lastError = null;
            SetTimeoutStart(_clock.NowMs);
            return _clock.Exclude(() => ClientSystem.Create(local, config, log));
        }
    }

    private string? DescribeVersionError() =>
        _peers?.VersionError is { } error ? $"A node runs an incompatible version of Firecloud: {error}." : null;

    private ActorSystem StartActor(ActorSystem system)
    {
        _peers = PeerDirectory.For(system);
        Action<Membership> publish = Publish;
        var props = Props.Create(() => new ClientActor(Seeds, _options, publish, _ownsSystem));
        lock (_gate)
        {
            _workers = Workers.Of(system.Scheduler);
            _actor = system.ActorOf(props.WithDispatcher(FrameFastPath.InlineDispatcherId));
        }
        return system;
    }

    private void Publish(Membership membership)
    {
        _membership = membership;
        _outage.Update(membership.IsAnyNodeReachable);
        if (!membership.IsAnyNodeReachable || _isConnected)
            return;
        // The lock keeps the queued requests in order and ahead of any new request.
        lock (_gate)
        {
            _actor!.Tell(_waiting.ConvertAll(w => w.Request), ActorRefs.NoSender);
            _waiting.Clear();
            _isConnected = _permanentError is null;
        }
        StartupClock.OnConnected();
        _responded.TrySetResult();
    }

    private void RefuseAll(string reason)
    {
        lock (_gate)
        {
            _permanentError ??= reason;
            _waiting.ForEach(w => Refuse(w.Request, RefusalCode.NotReady, _permanentError));
            _waiting.Clear();
        }
    }

    private void SetTimeoutStart(long startMs)
    {
        lock (_gate)
            _timeoutStartMs = startMs;
    }

    private void RefuseOverdue()
    {
        var nowMs = _clock.NowMs;
        lock (_gate)
        {
            foreach (var (request, _) in _waiting.FindAll(IsOverdue))
                Refuse(request, RefusalCode.TimedOut, _lastError?.Message ?? _outage.DescribeTimeout(request.TimeoutMs));
            _waiting.RemoveAll(IsOverdue);
            if (!_isConnected && _permanentError is null)
                _timeoutTimer.Change(TimeoutCheckInterval, Timeout.InfiniteTimeSpan);
        }

        bool IsOverdue((PendingRequest Request, long QueuedMs) w) =>
            _timeoutStartMs is { } startMs && nowMs - Math.Max(w.QueuedMs, startMs) >= w.Request.TimeoutMs;
    }
}
