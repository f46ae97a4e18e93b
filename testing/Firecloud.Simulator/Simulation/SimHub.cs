// Hosts the WatchHub of one simulated node, as WatchActor does in production.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimHub(Simulation world, SimNode node, Replica replica)
{
    private const int GetTimeoutMs = 3000;

    private readonly WatchHub _hub = new(node.Configuration, node.Place, new WatchLimits(100_000), world.Random, world.Rules);
    private Configuration _configuration = node.Configuration;

    private long NowMs => world.NowMs;

    /// <returns>False if the message is not addressed to the watch hub.</returns>
    public bool TryHandle(object message)
    {
        if (message is ChangesAnswer answer)
            _hub.OnChanges(answer, NowMs);
        else if (message is Got got)
            _hub.OnGot(got.Key, got.Result, NowMs);
        else
            return false;
        Flush();
        return true;
    }

    /// <summary>Handles a watch request from a simulated watcher.</summary>
    public void Ask(WatchQuestion question, (SimWatcher, int) watcher)
    {
        _hub.OnQuestion(question, watcher, NowMs);
        Flush();
    }

    public void OnTick()
    {
        if (_configuration != node.Configuration)
            _hub.Adopt(_configuration = node.Configuration, NowMs);
        _hub.SetReachable(node.View);
        _hub.OnTick(NowMs);
        Flush();
    }

    private void Flush()
    {
        _hub.Flush(NowMs);
        foreach (var (member, question) in _hub.Questions.ToArray())
        {
            if (member == node.Place)
                replica.OnChanges(question);
            else
                node.SendTo(member, question, _configuration.Epoch);
        }
        _hub.Questions.Clear();
        foreach (var key in _hub.Gets.ToArray())
            node.Submit(new Get(this, key));
        _hub.Gets.Clear();
        foreach (var (asker, answer) in _hub.Answers.ToArray())
        {
            var (watcher, question) = ((SimWatcher, int))asker;
            watcher.OnAnswer(question, answer);
        }
        _hub.Answers.Clear();
    }

    private sealed class Get(SimHub hub, Key key) : PendingRequest(key, Operation.Get, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => hub.Tell(new Got(Key, result));
    }

    private void Tell(Got got) => world.Network.Send(node.Id, node.Id, got, _configuration.Epoch);

    /// <summary>
    /// A local message that delivers the result of a get to the hub. Like every local message, it has no epoch.
    /// </summary>
    public sealed record Got(Key Key, OperationResult Result);
}
