using Firecloud.Actors.Settings;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Push;

/// <summary>The connection that receives push messages.</summary>
internal interface IPushClient
{
    ClientAccount Account { get; }

    /// <summary>Gets the user of the connection, or null if the client has not authenticated.</summary>
    Principal? User { get; }

    /// <summary>True if the connection has been aborted and is closing.</summary>
    bool IsAborted { get; }

    /// <summary>Aborts the connection immediately. This method is thread-safe.</summary>
    /// <param name="reason">The reason for the abort, which is logged.</param>
    void Abort(string reason);
}
