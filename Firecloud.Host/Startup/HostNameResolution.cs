using System.Net.Sockets;
using Firecloud.Common.Addresses;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Startup;

/// <summary>
/// Waits at startup until the node's host name resolves. A booting machine may start its services before name resolution works.
/// </summary>
internal static class HostNameResolution
{
    private static readonly TimeSpan ResolveTimeout = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Waits up to 20 s for a host name to resolve to an IP address. This method does not throw on timeout, because the
    /// transport reports the error when it binds.
    /// </summary>
    /// <param name="host">The host name or IP address to resolve.</param>
    /// <param name="log">The logger that receives a warning if the first attempt fails.</param>
    /// <param name="cancellationToken">A token that cancels the wait.</param>
    public static async Task WaitUntilResolvableAsync(string host, ILogger log, CancellationToken cancellationToken)
    {
        for (
            var waited = TimeSpan.Zero;
            waited < ResolveTimeout && !cancellationToken.IsCancellationRequested;
            waited += RetryInterval
        )
        {
            try
            {
                await HostNames.ResolveAsync(host).WaitAsync(cancellationToken);
                return;
            }
            catch (SocketException e)
            {
                if (waited == TimeSpan.Zero)
                {
                    log.LogWarning(
                        324,
                        "Cannot resolve the host name {Host} ({Reason}). Retrying for up to {Seconds} s.",
                        host,
                        e.Message,
                        ResolveTimeout.TotalSeconds
                    );
                }
            }
            await Task.Delay(RetryInterval, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
