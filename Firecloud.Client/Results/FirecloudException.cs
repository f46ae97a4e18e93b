namespace Firecloud.Client;

/// <summary>
/// The base class of the two ways in which an operation can fail: <see cref="FirecloudRefusedException"/> and
/// <see cref="FirecloudOutcomeUnknownException"/>.
/// </summary>
public abstract class FirecloudException : Exception
{
    private protected FirecloudException(string message, Exception? innerException)
        : base(message, innerException) { }

    /// <summary>Gets a value indicating whether the operation may have taken effect despite the error.</summary>
    public bool IsOutcomeUnknown => this is FirecloudOutcomeUnknownException;
}

/// <summary>Thrown when an operation did not take effect and never will. The operation is safe to retry.</summary>
/// <param name="reason">The reason why the operation was refused.</param>
/// <param name="message">The message that describes the error.</param>
/// <param name="innerException">The exception that caused this exception, if any.</param>
public sealed class FirecloudRefusedException(RefusalReason reason, string message, Exception? innerException = null)
    : FirecloudException(message, innerException)
{
    internal FirecloudRefusedException(string message, Exception? innerException = null)
        : this(RefusalReason.Unavailable, message, innerException) { }

    /// <summary>Gets the reason why the operation was refused.</summary>
    public RefusalReason Reason { get; } = reason;

    /// <summary>Gets the number of reachable votes if the reason is <see cref="RefusalReason.NoQuorum"/>.</summary>
    public int VotesReachable { get; init; }

    /// <summary>Gets the number of votes that form a quorum if the reason is <see cref="RefusalReason.NoQuorum"/>.</summary>
    public int VotesNeeded { get; init; }
}

/// <summary>
/// Thrown when a write may have taken effect or may still take effect, at most once. Retry the write only if applying it twice is
/// harmless. If the write was cancelled in flight, the inner exception is an <see cref="OperationCanceledException"/>.
/// </summary>
/// <remarks>
/// Unless its request is still in the network, the write takes effect before the next completed write of its key or never. That
/// also holds for a write that changes nothing, such as a delete of an absent key or a compare-and-set whose condition fails.
/// </remarks>
/// <param name="message">The message that describes the error.</param>
/// <param name="innerException">The exception that caused this exception, if any.</param>
public sealed class FirecloudOutcomeUnknownException(string message, Exception? innerException = null)
    : FirecloudException(message, innerException)
{
    /// <summary>
    /// Gets the outcome of each write of <see cref="IFirecloudClient.PutManyAsync"/> or
    /// <see cref="IFirecloudClient.DeleteManyAsync"/>, in the order of the input. The list is empty for other operations.
    /// </summary>
    public IReadOnlyList<WriteOutcome> Writes { get; init; } = [];
}

/// <summary>Specifies why an operation was refused.</summary>
public enum RefusalReason
{
    /// <summary>No node could serve the request, for example because the nodes are starting or the client was closed.</summary>
    Unavailable = 0,

    /// <summary>The members that can reach each other do not form a quorum.</summary>
    NoQuorum = 1,

    /// <summary>The client or a node is overloaded, because a queue or memory limit has been reached.</summary>
    Busy = 2,

    /// <summary>The timeout expired before anything was written, for example because no node responded.</summary>
    TimedOut = 3,

    /// <summary>The members with free disk space do not form a quorum.</summary>
    DiskFull = 4,

    /// <summary>The request is invalid, for example because the value exceeds the size limit. A retry will also fail.</summary>
    InvalidRequest = 5,

    /// <summary>The stored value does not suit the operation, for example because an increment found text.</summary>
    WrongType = 6,

    /// <summary>The authenticated user lacks the rights for the operation or for the key. A retry will also fail.</summary>
    PermissionDenied = 7,

    /// <summary>The write would attach a key to a lock or a lease that is no longer held.</summary>
    LockLost = 8,
}
