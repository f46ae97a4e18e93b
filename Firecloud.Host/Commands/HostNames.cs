using System.Net;
using System.Net.Sockets;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Commands;

/// <summary>
/// Waits for host name resolution at startup, because a machine that is booting may start its services before its own name
/// resolves.
/// </summary>
internal static class HostNames
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Waits up to 20 s for a host name to resolve to an IPv4 address. This method does not throw on timeout, because the
    /// transport reports the error when it binds.
    /// </summary>
    /// <param name="host">The host name or IP address to resolve.</param>
    /// <param name="log">The logger that receives a warning if the first attempt fails.</param>
    /// <param name="end">A token that cancels the wait.</param>
    public static async Task UntilKnownAsync(string host, ILogger log, CancellationToken end)
    {
        for (var waited = TimeSpan.Zero; waited < Patience && !end.IsCancellationRequested; waited += Pause)
        {
            try
            {
                if ((await Dns.GetHostAddressesAsync(host, AddressFamily.InterNetwork, end)).Length > 0)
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
                        Patience.TotalSeconds
                    );
                }
            }
            await Task.Delay(Pause, end).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
