using System.Text;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// The outcome of an operation, which is <see cref="Done{T}"/>, <see cref="Refused{T}"/> or <see cref="Unknown{T}"/>.
/// </summary>
/// <typeparam name="T">The type of the value that a successful operation returns.</typeparam>
public abstract record FirecloudResult<T>
{
    private protected FirecloudResult() { }

    /// <summary>
    /// Gets a value indicating whether the operation succeeded, which means that this result is a <see cref="Done{T}"/>.
    /// </summary>
    public bool IsDone => this is Done<T>;

    /// <summary>Gets the value that the operation returned, or throws if the operation did not succeed.</summary>
    /// <exception cref="FirecloudException">The operation was refused, or its outcome is unknown.</exception>
    public T Result =>
        this switch
        {
            Done<T> done => done.Value,
            Refused<T> refused => throw new FirecloudException(refused.Message, isOutcomeUnknown: false),
            Unknown<T> unknown => throw new FirecloudException(unknown.Message, isOutcomeUnknown: true),
            _ => throw new InvalidOperationException("Unexpected result type. A result must be Done, Refused or Unknown."),
        };

    /// <summary>
    /// Excludes the members of this base type from <c>ToString</c>, because <see cref="Result"/> throws if the operation did not
    /// succeed.
    /// </summary>
    /// <param name="builder">The builder of the string representation. This method appends nothing to it.</param>
    protected virtual bool PrintMembers(StringBuilder builder) => false;
}

/// <summary>The result of an operation that succeeded. The operation took effect exactly once.</summary>
/// <typeparam name="T">The type of the value that the operation returned.</typeparam>
/// <param name="Value">The value that the operation returned.</param>
public sealed record Done<T>(T Value) : FirecloudResult<T>;

/// <summary>The result of an operation that did not take effect and never will. The operation is safe to retry.</summary>
/// <typeparam name="T">The type of the value that a successful operation returns.</typeparam>
/// <param name="Reason">The reason why the operation was refused.</param>
/// <param name="Message">A human-readable error message that includes the relevant values, limits and remedy.</param>
/// <param name="VotesReachable">
/// The number of votes that were reachable, if the operation was refused because no quorum was available.
/// </param>
/// <param name="VotesNeeded">
/// The number of votes that form a quorum, if the operation was refused because no quorum was available.
/// </param>
public sealed record Refused<T>(RefusalCode Reason, string Message, int VotesReachable, int VotesNeeded) : FirecloudResult<T>;

/// <summary>
/// The result of an operation whose outcome is unknown. The operation may have taken effect or may still take effect, but at most
/// once. Read the key before you retry.
/// </summary>
/// <typeparam name="T">The type of the value that a successful operation returns.</typeparam>
/// <param name="Message">A human-readable message that explains why the outcome is unknown.</param>
public sealed record Unknown<T>(string Message) : FirecloudResult<T>;

/// <summary>Thrown when an operation was refused, its outcome is unknown, or the client cannot connect.</summary>
public sealed class FirecloudException : Exception
{
    /// <summary>Initializes a new instance of the <see cref="FirecloudException"/> class.</summary>
    public FirecloudException() { }

    /// <summary>Initializes a new instance of the <see cref="FirecloudException"/> class with an error message.</summary>
    /// <param name="message">The message that describes the error.</param>
    public FirecloudException(string message)
        : base(message) { }

    /// <summary>
    /// Initializes a new instance of the <see cref="FirecloudException"/> class with an error message and an inner exception.
    /// </summary>
    /// <param name="message">The message that describes the error.</param>
    /// <param name="innerException">The exception that caused this exception.</param>
    public FirecloudException(string message, Exception innerException)
        : base(message, innerException) { }

    /// <summary>
    /// Initializes a new instance of the <see cref="FirecloudException"/> class with an error message and a flag that indicates
    /// whether the outcome is unknown.
    /// </summary>
    /// <param name="message">The message that describes the error.</param>
    /// <param name="isOutcomeUnknown">True if the operation may have taken effect despite the error.</param>
    public FirecloudException(string message, bool isOutcomeUnknown)
        : base(message) => IsOutcomeUnknown = isOutcomeUnknown;

    /// <summary>Gets a value indicating whether the operation may have taken effect despite the error.</summary>
    public bool IsOutcomeUnknown { get; }
}

/// <summary>The stored value of a key, together with its version.</summary>
/// <param name="Value">The bytes of the value. The caller must not modify the underlying memory.</param>
/// <param name="Version">
/// The version of the value. The version increases with every write to the key, even if the key is deleted and recreated.
/// </param>
public sealed record Entry(ReadOnlyMemory<byte> Value, RecordVersion Version)
{
    /// <summary>
    /// Gets the time at which the value expires, or null if the value never expires. The time refers to the clock of the node
    /// that owns the key.
    /// </summary>
    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>Gets the value decoded as UTF-8 text.</summary>
    public string Text => System.Text.Encoding.UTF8.GetString(Value.Span);
}

/// <summary>The result of a put or delete that returns the previous value of the key.</summary>
/// <param name="PreviousValue">
/// The value before the write, or null if the key did not exist or the previous value is unknown.
/// </param>
/// <param name="IsPreviousValueKnown">
/// True if the previous value is known. The value can be unknown after an internal retry, if the first attempt applied the write
/// and the cluster has since discarded the previous value.
/// </param>
/// <param name="Version">The version of the new value, or <see cref="RecordVersion.None"/> after a delete.</param>
public sealed record ReplaceResult(ReadOnlyMemory<byte>? PreviousValue, bool IsPreviousValueKnown, RecordVersion Version);

/// <summary>The result of a compare-and-set operation.</summary>
/// <param name="Swapped">True if the condition was met and the write was applied.</param>
/// <param name="Version">
/// The version of the new value if the write was applied; otherwise <see cref="RecordVersion.None"/>.
/// </param>
/// <param name="Current">
/// The entry that the key had when the comparison failed. Null if the write was applied, the key does not exist, or the cluster
/// no longer retains that entry.
/// </param>
public sealed record CompareAndSetResult(bool Swapped, RecordVersion Version, Entry? Current);
