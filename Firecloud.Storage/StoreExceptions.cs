namespace Firecloud.Storage;

/// <summary>
/// The exception that is thrown when a data directory cannot be used for a reason other than corruption. The directory may be in
/// use, belong to another program or member, have an unsupported format, be inaccessible, or be on a failing disk. The message
/// names the directory, the cause and the remedy.
/// </summary>
public sealed class StoreRefusedException : Exception
{
    /// <summary>Initializes a new instance with a default message.</summary>
    public StoreRefusedException() { }

    /// <summary>Initializes a new instance with the specified message.</summary>
    /// <param name="message">A message that names the data directory, the problem and the remedy.</param>
    public StoreRefusedException(string message)
        : base(message) { }

    /// <summary>Initializes a new instance with the specified message and inner exception.</summary>
    /// <param name="message">A message that names the data directory, the problem and the remedy.</param>
    /// <param name="innerException">The exception that caused this exception.</param>
    public StoreRefusedException(string message, Exception innerException)
        : base(message, innerException) { }
}

/// <summary>
/// The exception that is thrown when a store is corrupt, for example because bytes have changed, files are missing or the log is
/// truncated. Corrupt data is never served. The store is moved aside by <see cref="StoreDirectory.MoveAside"/>, and the replica
/// recovers from the other members.
/// </summary>
internal sealed class StoreCorruptedException(string message, Exception? innerException = null)
    : Exception(message, innerException);

/// <summary>
/// The exception that is thrown when the disk fails while the store is open. After a failed sync, written data may be lost, so
/// all further operations on the store fail.
/// </summary>
internal sealed class StoreFailedException(string message, Exception? innerException = null) : Exception(message, innerException)
{
    /// <summary>
    /// Returns a <see cref="StoreFailedException"/> for an exception that leaves the store unusable, such as the removal of its
    /// directory or disk. Returns null for any other exception.
    /// </summary>
    internal static StoreFailedException? FromException(Exception exception, string directory) =>
        exception switch
        {
            StoreFailedException failed => failed,
            StoreRefusedException refused => new StoreFailedException(refused.Message, refused),
            IOException or UnauthorizedAccessException => new StoreFailedException(
                $"The data directory {directory} can no longer be used: {exception.Message}",
                exception
            ),
            _ => null,
        };
}
