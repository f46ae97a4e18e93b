namespace Firecloud.Actors.Storage;

/// <summary>
/// The data directory cannot be used, although its data is not known to be corrupt. It is in use, belongs to another program or
/// member, has an unsupported format, is not accessible, or is on a failing disk.
/// The message names the directory, the cause and the remedy.
/// </summary>
public sealed class StoreRefusedException : Exception
{
    /// <summary>Creates the exception without a message.</summary>
    public StoreRefusedException() { }

    /// <summary>Creates the exception.</summary>
    /// <param name="message">The folder, what is wrong with it, and what to do.</param>
    public StoreRefusedException(string message)
        : base(message) { }

    /// <summary>Creates the exception around another one.</summary>
    /// <param name="message">The folder, what is wrong with it, and what to do.</param>
    /// <param name="innerException">The cause.</param>
    public StoreRefusedException(string message, Exception innerException)
        : base(message, innerException) { }
}

/// <summary>
/// This member's store is not what it wrote: bytes changed, files or the end of the log are missing. Nothing damaged is ever
/// served. The store counts as lost: it is set aside (<see cref="StoreFolder.SetAside"/>), and the replica recovers from the
/// others.
/// </summary>
internal sealed class DamagedStoreException : Exception
{
    /// <summary>Creates the exception without a message.</summary>
    public DamagedStoreException() { }

    /// <summary>Creates the exception.</summary>
    /// <param name="message">The folder and the place: the key where it is a record's.</param>
    public DamagedStoreException(string message)
        : base(message) { }

    /// <summary>Creates the exception around another one.</summary>
    /// <param name="message">The folder and the place: the key where it is a record's.</param>
    /// <param name="innerException">The cause.</param>
    public DamagedStoreException(string message, Exception innerException)
        : base(message, innerException) { }
}

/// <summary>
/// The disk failed while the store was open. After a sync that failed, what was written may be lost: the store refuses everything
/// from then on.
/// </summary>
internal sealed class StoreFailedException : Exception
{
    /// <summary>Creates the exception without a message.</summary>
    public StoreFailedException() { }

    /// <summary>Creates the exception.</summary>
    /// <param name="message">The folder.</param>
    public StoreFailedException(string message)
        : base(message) { }

    /// <summary>Creates the exception around another one.</summary>
    /// <param name="message">The folder.</param>
    /// <param name="innerException">Why the sync failed.</param>
    public StoreFailedException(string message, Exception innerException)
        : base(message, innerException) { }

    /// <summary>
    /// What an exception says of a store: that it can't be used any more, also where its folder or its disk was taken away; else
    /// null.
    /// </summary>
    internal static StoreFailedException? Of(Exception thrown, string folder) =>
        thrown switch
        {
            StoreFailedException failed => failed,
            StoreRefusedException refused => new StoreFailedException(refused.Message, refused),
            IOException or UnauthorizedAccessException => new StoreFailedException(
                $"{folder} can't be used any more: {thrown.Message}",
                thrown
            ),
            _ => null,
        };
}
