using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Listeners;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Represents the clients that share a transaction. If the transaction stops for one of them, the group repeats its commands in
/// smaller batches, so that only that client's commands fail.
/// </summary>
internal sealed class GroupClients : IRemoteClient
{
    private readonly ClientPresence[] _clients;
    private readonly bool _isCommit;
    private (long NowMs, ClientDeparture? Departure) _lastCheck = (long.MinValue, null);

    /// <param name="pipelines">The pipelines, which must still be running.</param>
    /// <param name="isCommit">True for the commit. Before it, the evaluation stops the commands that an outage has delayed.</param>
    public GroupClients(List<Pipeline> pipelines, bool isCommit)
    {
        _clients = new ClientPresence[pipelines.Count];
        _isCommit = isCommit;
        for (var i = 0; i < _clients.Length; i++)
        {
            _clients[i] = ((RespPipeline)pipelines[i]).Client.Presence;
            ArrivedUs = Math.Max(ArrivedUs, _clients[i].ArrivedUs);
        }
    }

    /// <summary>Gets the client of a transaction that removes its locks without any effect, and so overtakes no write.</summary>
    public static IRemoteClient Aborted { get; } = new AbortedClient();

    public long ArrivedUs { get; }

    public bool MayHaveLeft() => _isCommit && Array.Exists(_clients, static client => client.MayHaveLeft());

    public ClientDeparture? GetDeparture(long nowMs)
    {
        // The gateway asks once for each key.
        if (nowMs == _lastCheck.NowMs)
            return _lastCheck.Departure;
        ClientDeparture? strictest = null;
        foreach (var client in _clients)
        {
            if (client.GetDeparture(nowMs) is not { } next)
                continue;
            var earlier = strictest ?? next;
            strictest = new ClientDeparture(Math.Min(earlier.Us, next.Us), earlier.HasGivenUp || next.HasGivenUp)
            {
                IsEstimate = !earlier.HasCertainlyGivenUp && !next.HasCertainlyGivenUp,
            };
        }
        _lastCheck = (nowMs, strictest);
        return strictest;
    }

    private sealed class AbortedClient : IRemoteClient
    {
        public long ArrivedUs => 1;

        public bool MayHaveLeft() => false;
    }
}
