using System.Text;

namespace Firecloud.Client;

/// <summary>Provides a way to receive the failures of an operation as values instead of exceptions.</summary>
public static class FirecloudResultExtensions
{
    /// <summary>Waits for an operation and returns its outcome instead of throwing <see cref="FirecloudException"/>.</summary>
    /// <remarks>Other exceptions, such as <see cref="OperationCanceledException"/>, still propagate.</remarks>
    /// <typeparam name="T">The type of the value that the operation returns.</typeparam>
    /// <param name="operation">The task that an <see cref="IFirecloudClient"/> method returned.</param>
    /// <example>
    /// <code>
    /// var status = await store.PutAsync("order:1", "paid").AsResult() switch
    /// {
    ///     Done&lt;EntryVersion&gt; => "saved",
    ///     Refused&lt;EntryVersion&gt; refused => $"not saved ({refused.Reason})",
    ///     _ => "possibly saved",
    /// };
    /// </code>
    /// </example>
    public static async Task<FirecloudResult<T>> AsResult<T>(this Task<T> operation)
    {
        ArgumentNullException.ThrowIfNull(operation);
        await ((Task)operation).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return operation.Exception?.InnerException is FirecloudException failure
            ? FirecloudResult<T>.From(failure)
            : new Done<T>(await operation.ConfigureAwait(false));
    }
}

/// <summary>
/// The outcome of an operation, which is <see cref="Done{T}"/>, <see cref="Refused{T}"/> or <see cref="Unknown{T}"/>.
/// </summary>
/// <typeparam name="T">The type of the value that a successful operation returns.</typeparam>
public abstract record FirecloudResult<T>
{
    private protected FirecloudResult() { }

    /// <summary>Gets a value indicating whether this result is a <see cref="Done{T}"/>.</summary>
    public bool IsDone => this is Done<T>;

    /// <summary>Returns the value that the operation returned, or throws if the operation did not succeed.</summary>
    /// <exception cref="FirecloudRefusedException">The operation was refused.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">The outcome of the operation is unknown.</exception>
    public T GetValueOrThrow() =>
        this switch
        {
            Refused<T> refused => throw new FirecloudRefusedException(refused.Reason, refused.Message)
            {
                VotesReachable = refused.VotesReachable,
                VotesNeeded = refused.VotesNeeded,
            },
            Unknown<T> unknown => throw new FirecloudOutcomeUnknownException(unknown.Message) { Writes = unknown.Writes },
            _ => ((Done<T>)this).Value,
        };

    internal static FirecloudResult<T> From(FirecloudException failure) =>
        failure is FirecloudRefusedException refused
            ? new Refused<T>(refused.Reason, refused.Message, refused.VotesReachable, refused.VotesNeeded)
            : new Unknown<T>(failure.Message) { Writes = ((FirecloudOutcomeUnknownException)failure).Writes };

    /// <summary>Omits <see cref="IsDone"/> from the string representation, because the name of the type implies it.</summary>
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
/// <param name="VotesReachable">The number of reachable votes if the reason is <see cref="RefusalReason.NoQuorum"/>.</param>
/// <param name="VotesNeeded">The number of votes in a quorum if the reason is <see cref="RefusalReason.NoQuorum"/>.</param>
public sealed record Refused<T>(RefusalReason Reason, string Message, int VotesReachable, int VotesNeeded) : FirecloudResult<T>;

/// <summary>The result of a write that may have taken effect or may still take effect, at most once.</summary>
/// <remarks>See <see cref="FirecloudOutcomeUnknownException"/> for how to settle the outcome.</remarks>
/// <typeparam name="T">The type of the value that a successful operation returns.</typeparam>
/// <param name="Message">A human-readable message that explains why the outcome is unknown.</param>
public sealed record Unknown<T>(string Message) : FirecloudResult<T>
{
    /// <summary>Gets the outcome of each write of a batch, in the order of the input. It is empty otherwise.</summary>
    public IReadOnlyList<WriteOutcome> Writes { get; init; } = [];

    /// <summary>Omits <see cref="Writes"/> from the string representation, because the message summarizes it.</summary>
    /// <param name="builder">The builder of the string representation.</param>
    protected override bool PrintMembers(StringBuilder builder)
    {
        builder.Append("Message = ").Append(Message);
        return true;
    }
}
