using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Determines when a write was given up, for the strict mode of the checkers. That is the case once its gateway has stopped
/// retrying and the last of its attempts has arrived. An attempt that never arrives has no effect, so it does not count.
/// </summary>
internal sealed class RequestLifetimes(Simulation simulation)
{
    private readonly Dictionary<PendingRequest, (int Endpoint, long EndedAt)> _submitted = [];
    private readonly Dictionary<RequestId, long> _lastInTransitAt = [];

    public void OnSubmitted(PendingRequest request, int endpoint)
    {
        if (MayCommit(request.Operation))
            _submitted[request] = (endpoint, Checked.Operation.Never);
    }

    public void OnCompleted(PendingRequest request, in OperationResult result)
    {
        if (_submitted.TryGetValue(request, out var entry))
            _submitted[request] = (entry.Endpoint, simulation.Workload.NextTimestamp());
    }

    public void OnCrashed(int endpoint)
    {
        var now = simulation.Workload.NextTimestamp();
        foreach (var (request, _) in _submitted.Where(entry => entry.Value == (endpoint, Checked.Operation.Never)).ToList())
            _submitted[request] = (endpoint, now);
    }

    /// <summary>Records that an attempt has been on its way to an owner until now.</summary>
    public void OnInTransit(Request attempt)
    {
        if (MayCommit(attempt.Operation))
            _lastInTransitAt[attempt.Id] = simulation.Workload.NextTimestamp();
    }

    /// <summary>Returns the time by which all of the requests had been given up, or 0 if none can commit a write.</summary>
    public long GetGivenUpAt(IEnumerable<PendingRequest> requests) => requests.Select(GetGivenUpAt).DefaultIfEmpty().Max();

    // The other steps of a transaction change no value, or apply a commit that has already taken effect.
    private static bool MayCommit(Operation operation) =>
        !operation.IsRead && operation.Kind is not (OperationKind.Lock or OperationKind.Finish or OperationKind.Check);

    private long GetGivenUpAt(PendingRequest request) =>
        _submitted.TryGetValue(request, out var entry)
            ? Math.Max(entry.EndedAt, _lastInTransitAt.GetValueOrDefault(request.Id))
            : 0;
}
