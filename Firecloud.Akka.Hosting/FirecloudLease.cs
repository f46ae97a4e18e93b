// FirecloudLease.cs - a lease of Akka.Coordination: who has it may go on alone. It is a lock (Firecloud.Client/FirecloudLock.cs),
// so it ends here before anybody else can have it.
//
// NAME     of the holder: the owner's, and a random number for each time that it is taken. A process that starts again under its
//          old name is another holder, as the old one may still run; and what is given back late takes nothing from who has it by
//          then.
using System.Security.Cryptography;
using System.Text;
using Akka.Actor;
using Akka.Coordination;
using Firecloud.Client;

namespace Firecloud.Hosting;

/// <summary>A lease kept by Firecloud. Akka creates it, by its setting <c>lease-implementation</c>.</summary>
public sealed class FirecloudLease : Lease, IDisposable
{
    /// <summary>Its section in an ActorSystem's configuration, and its value for <c>lease-implementation</c>.</summary>
    public const string ConfigPath = "akka.coordination.lease.firecloud";

    private readonly FirecloudClient _client;
    private readonly SemaphoreSlim _oneAtATime = new(1);
    private LockKey? _wanted; // kept while it is not had: an answer that nobody knows is asked for again
    private FirecloudLock? _held;
    private Action<Exception?>? _lost;
    private bool _isDisposed;

    /// <param name="settings">From Akka.</param>
    /// <param name="system">The system; <see cref="FirecloudHosting.WithFirecloud"/> says where its nodes are.</param>
    public FirecloudLease(LeaseSettings settings, ExtendedActorSystem system)
        : base(settings) => _client = SystemClient.Of(system).Client;

    /// <summary>Takes the lease, or keeps it.</summary>
    /// <returns>True after a write that was done; false while somebody else has it.</returns>
    /// <exception cref="LeaseTimeoutException">Nobody can tell within the operation time-out.</exception>
    public override Task<bool> Acquire() => Acquire(null);

    /// <inheritdoc cref="Acquire()"/>
    /// <param name="leaseLostCallback">Called once when the lease is lost, before anybody else can have it.</param>
    public override async Task<bool> Acquire(Action<Exception?>? leaseLostCallback)
    {
        // Twice, as what nobody knows is asked for again.
        var patience = Settings.TimeoutSettings.OperationTimeout * 0.45;
        if (!await _oneAtATime.WaitAsync(patience * 2).ConfigureAwait(false))
            throw new LeaseTimeoutException($"{Settings.LeaseName} is being acquired or released already.");
        try
        {
            ObjectDisposedException.ThrowIf(Volatile.Read(ref _isDisposed), this);
            if (leaseLostCallback is not null)
                Volatile.Write(ref _lost, leaseLostCallback);
            if (CheckLease())
                return true;
            var key = _wanted ??= NewKey();
            var taken = key.Overall(await key.TakeAsync(_client, patience, CancellationToken.None).ConfigureAwait(false));
            var held = taken switch
            {
                Refused<FirecloudLock?> refused => throw new LeaseTimeoutException($"{Settings.LeaseName}: {refused.Message}"),
                Unknown<FirecloudLock?> unknown => throw new LeaseTimeoutException($"{Settings.LeaseName}: {unknown.Message}"),
                _ => taken.Result,
            };
            if (held is null)
                return false;
            _wanted = null;
            // Publish the lock with a full memory fence before checking for disposal. Either a concurrent Dispose then sees the
            // lock and abandons it, or this call sees the disposal and releases the lock.
            Interlocked.Exchange(ref _held, held);
            if (Volatile.Read(ref _isDisposed))
            {
                await held.DisposeAsync().ConfigureAwait(false);
                throw new ObjectDisposedException(nameof(FirecloudLease));
            }
            held.Lost.Register(() => Volatile.Read(ref _lost)?.Invoke(null));
            return true;
        }
        finally
        {
            _oneAtATime.Release();
        }
    }

    /// <summary>Gives the lease back, also one that is being acquired.</summary>
    /// <returns>True: this object does not have it any more.</returns>
    public override async Task<bool> Release()
    {
        await _oneAtATime.WaitAsync().ConfigureAwait(false);
        try
        {
            // Release any lease that an unconfirmed attempt may have acquired, and discard that attempt's holder name. The next
            // attempt generates a new name, so that a delayed release request cannot remove the lease that it acquires.
            _wanted?.Forget(_client);
            _wanted = null;
            if (Interlocked.Exchange(ref _held, null) is { } held)
                await held.DisposeAsync().ConfigureAwait(false);
            return true;
        }
        finally
        {
            _oneAtATime.Release();
        }
    }

    /// <summary>Whether this object has the lease, by a clock that nobody sets.</summary>
    public override bool CheckLease() => Volatile.Read(ref _held) is { IsHeld: true };

    /// <summary>
    /// Stops renewing a held lease and reports it as lost. Other owners can acquire it after the heartbeat timeout; call
    /// <see cref="Release"/> first to free it immediately.
    /// </summary>
    public void Dispose()
    {
        // The semaphore is deliberately not disposed, because calls in flight still use it and it holds no wait handle.
        Interlocked.Exchange(ref _isDisposed, true);
        Volatile.Read(ref _held)?.Abandon();
    }

    private LockKey NewKey()
    {
        var holder = $"{Settings.OwnerName} {RandomNumberGenerator.GetHexString(16, lowercase: true)}";
        var times = Settings.TimeoutSettings;
        return new LockKey($"lease:{Settings.LeaseName}", Encoding.UTF8.GetBytes(holder), times.HeartbeatTimeout)
        {
            RenewEvery = times.HeartbeatInterval,
        };
    }
}
