using Akka.Actor;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Actors.Services;

/// <summary>Sends the phases of a service's state machines to the local coordinator. This class is thread-safe.</summary>
/// <param name="coordinator">The node's coordinator actor.</param>
/// <param name="flow">The flow to which the requests are charged.</param>
internal sealed class PhaseRunner(IActorRef coordinator, Flow flow)
{
    private volatile bool _isStopped;

    public Flow Flow => flow;

    public bool IsStopped => _isStopped;

    /// <summary>Ends every run before its next phase.</summary>
    public void Stop() => _isStopped = true;

    /// <summary>Runs a state machine.</summary>
    /// <returns>Its last phase, or null if it had none or was stopped.</returns>
    public async Task<Phase?> RunAsync(IEnumerable<Phase> phases)
    {
        Phase? last = null;
        foreach (var phase in phases)
        {
            if (_isStopped)
                return null;
            List<PendingRequest> requests = [];
            var completed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            phase.Start(requests.Add, flow, completed.SetResult);
            coordinator.Tell(requests.ToArray(), ActorRefs.NoSender);
            await completed.Task.ConfigureAwait(false);
            last = phase;
        }
        return last;
    }
}
