using Firecloud.Actors.Settings;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Push;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The view of a client connection that command handlers use. It gives no direct access to the socket.</summary>
internal interface IClientContext : IPushClient
{
    ServerContext Server { get; }

    RespSession Session { get; }

    ClientNotifications Notifications { get; }

    /// <summary>Gets the commands that have not run yet. Handlers use <see cref="CommandCall.Submit"/> instead.</summary>
    RespBatch Batch { get; }

    CommandMeter Meter { get; }

    ClientPresence Presence { get; }

    /// <summary>True if the client has closed the connection or its sending side.</summary>
    bool HasInputEnded { get; }

    /// <summary>True if the node closes the connection as soon as no command is in progress.</summary>
    bool IsDraining { get; }

    /// <summary>
    /// Returns true if the client closed or half-closed the connection more than a second ago. The method queries the operating
    /// system, because a read reports the end of the stream only after all buffered input has been consumed.
    /// </summary>
    bool HasLeft();

    /// <summary>
    /// Flushes the pending responses, and then waits until a condition holds, the connection is drained or the client closes its
    /// sending side. Push notifications are still sent during the wait.
    /// </summary>
    /// <param name="isReady">The condition, which is evaluated again after each <see cref="Wake"/>.</param>
    /// <exception cref="OperationCanceledException">The connection was terminated.</exception>
    Task BlockAsync(Func<bool> isReady);

    /// <summary>Makes <see cref="BlockAsync"/> evaluate its condition on another thread. It is thread-safe.</summary>
    void Wake();

    /// <summary>Closes the connection after the current response has been written.</summary>
    void Close();

    /// <summary>Marks the connection as authenticated as the given user.</summary>
    /// <returns>Null on success. If the client limit has been reached, returns an error and closes the connection.</returns>
    string? LogIn(Principal user);

    /// <summary>Returns the connection to the unauthenticated state.</summary>
    void LogOut();

    /// <summary>Awaits an operation, such as a password check, that may run before the client has authenticated.</summary>
    /// <param name="operation">
    /// The operation to await. Its token is canceled if the client disconnects or exceeds the input limit for unauthenticated
    /// clients.
    /// </param>
    Task<T> RunWhileReadingAsync<T>(Func<CancellationToken, Task<T>> operation);

    /// <summary>Charges the client for the memory that a non-pipelined command holds until its response is written.</summary>
    /// <param name="bytes">The total number of bytes that the command retains.</param>
    /// <returns>False if the client has been evicted, in which case the command must stop.</returns>
    bool ChargeRetainedBytes(long bytes);

    /// <summary>
    /// Queues a command's response as the next element of an array response, such as that of EXEC. The connection may yield to
    /// other clients between elements.
    /// </summary>
    void AddResponseElement(CommandCall element);
}

/// <summary>The connected clients of a server.</summary>
internal interface IClientTable
{
    int Count { get; }

    /// <summary>Gets a live view of the connections of all listeners, in no particular order.</summary>
    IEnumerable<IClientContext> Connections { get; }

    /// <summary>Gets the connections that have not been aborted, ordered by client ID.</summary>
    IEnumerable<IClientContext> Active { get; }
}
