using Akka.Configuration;
using Akka.Remote;
using Firecloud.Storage;

namespace Firecloud.Host.Startup;

/// <summary>Interprets the exceptions that a starting node throws.</summary>
internal static class StartupErrors
{
    /// <summary>Returns the exception whose message best explains a startup failure to an operator.</summary>
    public static Exception GetRootCause(Exception e) =>
        e is StoreRefusedException or ConfigurationException or RemoteTransportException ? e : e.GetBaseException();
}
