using Akka.Configuration;
using Akka.Remote;

namespace Firecloud.Transport.Remoting;

/// <summary>Interprets the exceptions of an actor system that fails to start.</summary>
internal static class StartFailure
{
    /// <summary>
    /// Returns the innermost configuration or transport exception, because its message explains how to fix the problem. If there
    /// is none, returns the innermost exception.
    /// </summary>
    /// <remarks>
    /// <see cref="AggregateException.GetBaseException"/> is not sufficient, because it only unwraps aggregate exceptions.
    /// </remarks>
    public static Exception GetCause(Exception error)
    {
        var cause = error.InnerException is { } inner ? GetCause(inner) : error;
        return HasRemedy(error) && !HasRemedy(cause) ? error : cause;

        static bool HasRemedy(Exception e) => e is ConfigurationException or RemoteTransportException;
    }
}
