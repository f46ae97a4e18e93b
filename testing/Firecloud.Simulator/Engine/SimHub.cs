// Hosts the WatchHub of one simulated node, as WatchActor does in production.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Watch;

namespace Firecloud.Simulator.Engine;

internal sealed class SimHub(Simulation simulation, SimNode node, Replica replica)
{
    private const int GetTimeoutMs = 3000;

    private readonly WatchHub _hub = new(
        node.Configuration,
        node.Slot,
        new WatchLimits(100_000),
        simulation.Random,
        simulation.Rules
    );
    private Configuration _configuration = node.Configuration;

    private long NowMs => simulation.NowMs;

    /// <returns>False if the message is not addressed to the watch hub.</returns>
    public bool TryHandle(object message)
    {
        if (message is ChangesResponse response)
            _hub.OnChangesResponse(response, NowMs);
        else if (message is GetCompleted completed)
            _hub.OnReadCompleted(completed.Key, completed.Result, NowMs);
        else
            return false;
        Flush();
        return true;
    }

    /// <summary>Handles a watch request from a simulated watcher.</summary>
    public void HandleWatchRequest(WatchRequest request, Action<object> onResponse)
    {
        _hub.OnRequest(request, new ReplyTarget(onResponse), NowMs);
        Flush();
    }

    public void OnTick()
    {
        if (_configuration != node.Configuration)
            _hub.SetConfiguration(_configuration = node.Configuration, NowMs);
        _hub.SetReachable(node.Usable);
        _hub.OnTick(NowMs);
        Flush();
    }

    private void Flush()
    {
        _hub.Flush(NowMs);
        foreach (var (member, request) in _hub.PollRequests.ToArray())
        {
            if (member == node.Slot)
                replica.OnChangesRequest(request);
            else
                node.SendTo(member, request, _configuration.Epoch);
        }
        _hub.PollRequests.Clear();
        foreach (var key in _hub.KeysToRead.ToArray())
            node.Submit(new GetRequest(this, key));
        _hub.KeysToRead.Clear();
        foreach (var (replyTo, response) in _hub.Responses.ToArray())
            replyTo.GetAddress<Action<object>>()(response);
        _hub.Responses.Clear();
    }

    private sealed class GetRequest(SimHub hub, Key key)
        : PendingRequest(key, Operation.Get with { ReturnsExpiry = true }, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => hub.SendToSelf(new GetCompleted(Key, result));
    }

    private void SendToSelf(GetCompleted completed) => simulation.Network.Send(node.Id, node.Id, completed, _configuration.Epoch);

    /// <summary>A message that a node sends to itself to deliver the result of a get to its watch hub.</summary>
    public sealed record GetCompleted(Key Key, OperationResult Result);
}
