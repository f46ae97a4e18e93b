using System.Globalization;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Protocol.Cluster;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Hosting.Systemd;

namespace Firecloud.Host.Startup;

/// <summary>
/// Sends the readiness notification (Type=notify) and periodic watchdog notifications (WatchdogSec) to systemd. If the node's
/// actors stop responding, the notifications stop and systemd restarts the node. Losing the quorum does not stop the
/// notifications.
/// </summary>
/// <param name="node">The node service, which the host starts before this service.</param>
internal sealed class SystemdNotificationService(NodeService node) : BackgroundService
{
    private static readonly ServiceState WatchdogKeepAlive = new("WATCHDOG=1");
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(2);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var systemd = new SystemdNotifier();
        if (!systemd.IsEnabled)
            return;
        await NotifyWhenReadyAsync(systemd, stoppingToken);
        if (
            !long.TryParse(
                Environment.GetEnvironmentVariable("WATCHDOG_USEC"),
                CultureInfo.InvariantCulture,
                out var watchdogMicros
            )
        )
            return;
        var interval = TimeSpan.FromMicroseconds(watchdogMicros / 3.0);
        while (!stoppingToken.IsCancellationRequested)
        {
            try
            {
                if (node.Node is { } running) // Node is null for an unassigned spare, so there is nothing to check.
                    await running.StatusAsync(interval);
                TryNotify(systemd, WatchdogKeepAlive);
            }
            catch (AskTimeoutException)
            {
                continue; // Skip the delay, because the timeout already took one interval.
            }
            await Task.Delay(interval, stoppingToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // "systemctl restart" waits for this notification, so a rolling restart continues only when the node is ready. A spare node
    // is ready immediately, because no quorum depends on it.
    private async Task NotifyWhenReadyAsync(SystemdNotifier systemd, CancellationToken stoppingToken)
    {
        var readiness = new ReadinessGate();
        while (!stoppingToken.IsCancellationRequested)
        {
            try
            {
                if (node.Node is not { } running || readiness.GetObstacle(await running.StatusAsync(StatusTimeout)) is null)
                {
                    TryNotify(systemd, ServiceState.Ready);
                    return;
                }
            }
            catch (AskTimeoutException)
            {
                // The node is still starting.
            }
            await Task.Delay(PollInterval, stoppingToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private static void TryNotify(SystemdNotifier systemd, ServiceState state)
    {
        try
        {
            systemd.Notify(state);
        }
        catch (SocketException)
        {
            // The process has run out of file descriptors, or systemd is not listening on the socket. Ignore the error, because
            // the next notification may succeed.
        }
    }
}
