using Firecloud.Actors.Runtime;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Notifies the subscribed clients of a node that they should use another member.</summary>
/// <param name="server">The local server, which must have a Sentinel listener.</param>
internal sealed class SwitchAnnouncer(RespServer server)
{
    private ServiceView View => server.Context.Node.Service;

    /// <summary>Follows the view until the server stops.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        string? announced = null;
        var wasLeaving = false;
        while (!stopping.IsCancellationRequested)
        {
            var view = View;
            if (announced is not null && view.PrimaryAddress is { } primary && primary != announced)
                Announce(announced, primary);
            if (view.IsLeaving && !wasLeaving)
                _ = RequestRoleChecksAsync(stopping);
            announced = view.PrimaryAddress ?? announced;
            wasLeaving = view.IsLeaving;
            await view.Replaced.WaitAsync(stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void Announce(string previous, string primary)
    {
        foreach (
            var message in SentinelCommands.CreateSwitchMessages(server.Context.Settings.SentinelServiceName, previous, primary)
        )
            Send(message, ListenerMode.Sentinel);
        // StackExchange.Redis subscribes at only one Sentinel, which may have failed with the previous primary.
        Send(StackExchangeRules.CheckRequest, ListenerMode.Standalone);
    }

    private async Task RequestRoleChecksAsync(CancellationToken stopping)
    {
        for (var i = 0; i < StackExchangeRules.MaxCheckRequests && View.IsLeaving; i++)
        {
            await Task.Delay(StackExchangeRules.CheckRequestInterval, stopping);
            // During a check, the client spreads its commands over several nodes. A pause would prolong that.
            if (
                server.Switchover.Pause is null
                && server.Clients.Connections.Any(client => client.Session.StackExchange.NeedsCheck)
            )
                Send(StackExchangeRules.CheckRequest, ListenerMode.Standalone);
        }
    }

    private void Send(ChannelMessage message, ListenerMode mode)
    {
        foreach (var client in server.Clients.Connections.Where(client => client.Session.Mode == mode))
            client.Notifications.Announce(message);
    }
}
