// The lease is implemented as a Firecloud lock (see FirecloudLock) that is named after the lease, so the holder considers the
// lease lost before any other process can acquire it.
//
// The holder name consists of the Akka owner name and a random number that is generated for each acquisition. A process that
// restarts with the same owner name is therefore a different holder, which is necessary because the old process may still be
// running. The random number also ensures that a delayed release request cannot remove the lease of a later holder.
using System.Security.Cryptography;
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Akka.Coordination;
using Firecloud.Client;
using Firecloud.Client.Locks;

namespace Firecloud.Hosting;

/// <summary>
/// An Akka.Coordination lease that is stored in Firecloud. Akka creates instances of this class when the
/// <c>lease-implementation</c> setting is <see cref="ConfigPath"/>.
/// </summary>
public sealed class FirecloudLease : Lease, IDisposable
{
    /// <summary>
    /// The path of the lease's section in the actor system configuration. Use this path as the value of the
    /// <c>lease-implementation</c> setting.
    /// </summary>
    public const string ConfigPath = "akka.coordination.lease.firecloud";

    internal const string DefaultKeyPrefix = "akka/";

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private readonly FirecloudClient _client;
    private readonly SemaphoreSlim _operationLock = new(1);

    // The lock key and holder name of an unfinished acquisition. A retry after an unknown outcome reuses them, so that it acts as
    // the same holder.
    private LockKey? _pendingKey;
    private FirecloudLock? _heldLock;
    private Action<Exception?>? _leaseLostCallback;
    private bool _isDisposed;

    /// <param name="settings">The lease settings that Akka.Coordination provides.</param>
    /// <param name="system">
    /// The actor system, configured with <c>WithFirecloud</c> or running a Firecloud node.
    /// </param>
    public FirecloudLease(LeaseSettings settings, ExtendedActorSystem system)
        : base(settings) => _client = SystemClient.Get(system).Client;

    /// <summary>Gets the default settings of the lease. Without Akka.Hosting, add them as a fallback.</summary>
    public static Config DefaultConfiguration => ConfigurationFactory.ParseString(FirecloudLeaseOption.DefaultHocon);

    /// <summary>Acquires the lease. If this instance already holds the lease, the call succeeds immediately.</summary>
    /// <returns>True if this instance holds the lease; false if another owner holds it.</returns>
    /// <exception cref="LeaseTimeoutException">
    /// The cluster did not confirm the result within the lease operation timeout.
    /// </exception>
    public override Task<bool> Acquire() => Acquire(null);

    /// <inheritdoc cref="Acquire()"/>
    /// <param name="leaseLostCallback">
    /// A callback that is invoked once if the lease is lost, before any other owner can acquire the lease.
    /// </param>
    public override async Task<bool> Acquire(Action<Exception?>? leaseLostCallback)
    {
        // Each request gets less than half of the operation timeout, because an unknown outcome requires a second request.
        var requestTimeout = FirecloudClientOptions.ValidateTimeout(Settings.TimeoutSettings.OperationTimeout * 0.45, "timeout");
        if (!await _operationLock.WaitAsync(requestTimeout * 2).ConfigureAwait(false))
            throw new LeaseTimeoutException(
                $"Timed out waiting for another acquire or release operation on the lease {Settings.LeaseName}."
            );
        try
        {
            ObjectDisposedException.ThrowIf(Volatile.Read(ref _isDisposed), this);
            if (leaseLostCallback is not null)
                Volatile.Write(ref _leaseLostCallback, leaseLostCallback);
            if (CheckLease())
                return true;
            var key = _pendingKey ??= CreateLockKey();
            var result = key.GetOverallResult(await RetryAcquireAsync(key, requestTimeout).ConfigureAwait(false));
            var heldLock = result switch
            {
                Refused<FirecloudLock?> refused => throw new LeaseTimeoutException($"{Settings.LeaseName}: {refused.Message}"),
                Unknown<FirecloudLock?> unknown => throw new LeaseTimeoutException($"{Settings.LeaseName}: {unknown.Message}"),
                _ => result.GetValueOrThrow(),
            };
            if (heldLock is null)
                return false;
            _pendingKey = null;
            // Store the lock with a full memory fence before checking for disposal. If Dispose runs concurrently, either Dispose
            // sees the lock and stops renewing it, or this call sees the disposal and releases the lock.
            Interlocked.Exchange(ref _heldLock, heldLock);
            if (Volatile.Read(ref _isDisposed))
            {
                await heldLock.DisposeAsync().ConfigureAwait(false);
                throw new ObjectDisposedException(nameof(FirecloudLease));
            }
            heldLock.Lost.Register(() => Volatile.Read(ref _leaseLostCallback)?.Invoke(null));
            return true;
        }
        finally
        {
            _operationLock.Release();
        }
    }

    /// <summary>
    /// Releases the lease. If an acquire operation is in progress, this method waits for that operation and then releases the
    /// lease.
    /// </summary>
    /// <returns>Always true, because this instance no longer holds the lease when the task completes.</returns>
    public override async Task<bool> Release()
    {
        await _operationLock.WaitAsync().ConfigureAwait(false);
        try
        {
            // An acquire attempt with an unknown outcome may have taken the lease, so release the lease and discard the holder
            // name. The next acquisition uses a new name, so that a delayed release request cannot remove its lease.
            _pendingKey?.Withdraw(_client.Operations);
            _pendingKey = null;
            if (Interlocked.Exchange(ref _heldLock, null) is { } heldLock)
                await heldLock.DisposeAsync().ConfigureAwait(false);
            return true;
        }
        finally
        {
            _operationLock.Release();
        }
    }

    /// <summary>
    /// Returns true if this instance currently holds the lease. The check uses the local monotonic clock and does not contact the
    /// cluster.
    /// </summary>
    public override bool CheckLease() => Volatile.Read(ref _heldLock) is { IsHeld: true };

    /// <summary>
    /// Stops renewing a held lease and reports the lease as lost. Other owners can acquire the lease after the heartbeat timeout.
    /// To free it immediately, call <see cref="Release"/> first.
    /// </summary>
    public void Dispose()
    {
        // The semaphore is deliberately not disposed, because calls in flight still use it and it holds no wait handle.
        Interlocked.Exchange(ref _isDisposed, true);
        Volatile.Read(ref _heldLock)?.Abandon();
    }

    // Retries through brief outages, because the split brain resolver downs its own side of a partition after a single failed
    // attempt to acquire the lease.
    private async Task<FirecloudResult<FirecloudLock?>> RetryAcquireAsync(LockKey key, TimeSpan requestTimeout)
    {
        var store = _client.Operations;
        var budget = 2 * requestTimeout;
        var startedAt = store.Time.GetTimestamp();
        while (true)
        {
            var result = await key.TryAcquireAsync(store, requestTimeout, waitMs: 0, CancellationToken.None)
                .ConfigureAwait(false);
            requestTimeout = (budget - store.Time.GetElapsedTime(startedAt) - RetryDelay) / 2;
            var isPermanent =
                result is Refused<FirecloudLock?> { Reason: RefusalReason.InvalidRequest or RefusalReason.PermissionDenied };
            if (result.IsDone || isPermanent || requestTimeout < RetryDelay || !store.IsOpen)
                return result;
            await Task.Delay(RetryDelay).ConfigureAwait(false);
        }
    }

    private LockKey CreateLockKey()
    {
        var holder = $"{Settings.OwnerName} {RandomNumberGenerator.GetHexString(16, lowercase: true)}";
        var timeouts = Settings.TimeoutSettings;
        var name = $"{Settings.LeaseConfig.GetString("key-prefix", DefaultKeyPrefix)}lease/{Settings.LeaseName}";
        return new LockKey(name, Encoding.UTF8.GetBytes(holder), timeouts.HeartbeatTimeout)
        {
            RenewalInterval = timeouts.HeartbeatInterval,
        };
    }
}
