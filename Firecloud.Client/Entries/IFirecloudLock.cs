namespace Firecloud.Client;

/// <summary>
/// A distributed lock that this process has acquired. The lock is renewed automatically. Dispose the lock to release it.
/// </summary>
public interface IFirecloudLock : IAsyncDisposable
{
    /// <summary>
    /// Gets a token that is cancelled when the lock is lost. If the lease expires, the token is cancelled before another process
    /// can acquire the lock. Releasing the lock does not cancel the token.
    /// </summary>
    CancellationToken Lost { get; }

    /// <summary>
    /// Gets a value indicating whether the lock is still held, according to the local monotonic clock. The value is false after
    /// the lock was lost or released.
    /// </summary>
    bool IsHeld { get; }

    /// <summary>
    /// Gets the fencing token. In ordinal string order, the token is greater than the token of every earlier holder. Pass the
    /// token to the protected resource, which should reject lower tokens. Renewals do not change it.
    /// </summary>
    string FencingToken { get; }
}

/// <summary>The current holder of a lock.</summary>
/// <param name="Name">The holder's unique name. A .NET client uses its host, its process ID and a random ID.</param>
/// <param name="FencingToken">The holder's <see cref="IFirecloudLock.FencingToken"/>.</param>
public sealed record LockHolder(string Name, string FencingToken);
