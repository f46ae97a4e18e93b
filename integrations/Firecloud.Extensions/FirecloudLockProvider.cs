using Firecloud.Client;
using Firecloud.Client.Calls;
using Medallion.Threading;

namespace Firecloud.Extensions;

/// <summary>Adapts Firecloud locks to the interfaces of the DistributedLock library.</summary>
internal sealed class FirecloudLockProvider(IFirecloudClient client, LockOptions? options) : IDistributedLockProvider
{
    public IDistributedLock CreateLock(string name)
    {
        ArgumentException.ThrowIfNullOrEmpty(name);
        return new Lock(client, name, options ?? new LockOptions());
    }

    private sealed class Lock(IFirecloudClient client, string name, LockOptions options) : IDistributedLock
    {
        public string Name => name;

        public async ValueTask<IDistributedSynchronizationHandle?> TryAcquireAsync(
            TimeSpan timeout = default,
            CancellationToken cancellationToken = default
        )
        {
            var heldLock = await client
                .TryLockAsync(name, options with { Wait = timeout }, cancellationToken)
                .ConfigureAwait(false);
            return heldLock is null ? null : new Handle(heldLock);
        }

        public async ValueTask<IDistributedSynchronizationHandle> AcquireAsync(
            TimeSpan? timeout = null,
            CancellationToken cancellationToken = default
        ) =>
            await TryAcquireAsync(timeout ?? Timeout.InfiniteTimeSpan, cancellationToken).ConfigureAwait(false)
            ?? throw new TimeoutException($"The lock {name} was not acquired within {timeout}, because another holder has it.");

        public IDistributedSynchronizationHandle? TryAcquire(
            TimeSpan timeout = default,
            CancellationToken cancellationToken = default
        ) => BlockingCaller.Run(() => TryAcquireAsync(timeout, cancellationToken).AsTask());

        public IDistributedSynchronizationHandle Acquire(
            TimeSpan? timeout = null,
            CancellationToken cancellationToken = default
        ) => BlockingCaller.Run(() => AcquireAsync(timeout, cancellationToken).AsTask());
    }

    private sealed class Handle(IFirecloudLock heldLock) : IDistributedSynchronizationHandle
    {
        public CancellationToken HandleLostToken => heldLock.Lost;

        public void Dispose() => BlockingCaller.Run(() => DisposeAsync().AsTask());

        public ValueTask DisposeAsync() => heldLock.DisposeAsync();
    }
}
