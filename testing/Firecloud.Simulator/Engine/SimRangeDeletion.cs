using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Engine;

/// <summary>The deletion of a range, which appears in the history as one delete for each of its keys.</summary>
internal sealed class SimRangeDeletion : PendingRequest
{
    private static readonly OperationResult Declined = OperationResult.Refused(RefusalCode.Busy, "The owner has declined.");

    private readonly Simulation _simulation;
    private readonly ClientOperation[] _deletes;

    private SimRangeDeletion(Simulation simulation, int endpoint, KeyInterval interval, int timeoutMs)
        : base(ConfigurationRecord.Key, RangeDeletionCodec.CreateOperation([interval]), timeoutMs)
    {
        _simulation = simulation;
        var keys = simulation.Keys.Where(key => interval.Contains(key.Span));
        _deletes = [.. keys.Select(key => simulation.Workload.Begin(endpoint, key, Operation.Delete()))];
        Array.ForEach(_deletes, delete => delete.AddSubmission(this));
    }

    /// <summary>Starts to delete a random range of the keys.</summary>
    public static void Start(Simulation simulation, int endpoint, int timeoutMs)
    {
        Key[] bounds = [simulation.Random.Pick(simulation.Keys), simulation.Random.Pick(simulation.Keys)];
        Array.Sort(bounds, Key.ByBytes);
        var interval = new KeyInterval(bounds[0].Bytes, [.. bounds[1].Span, 0]);
        simulation.Log?.Add($"{simulation.NowMs, 7} deletion of {interval} submitted at {endpoint}");
        simulation.Endpoints[endpoint].Submit(new SimRangeDeletion(simulation, endpoint, interval, timeoutMs));
    }

    public override void Complete(in OperationResult result)
    {
        _simulation.Log?.Add($"{_simulation.NowMs, 7} deletion -> {result.Kind} {result.Outcome} {result.Message}");
        foreach (var delete in _deletes)
        {
            delete.Result =
                result.Kind != ResultKind.Done ? result
                : result.Outcome == Outcome.Applied ? OperationResult.Applied
                : Declined;
            delete.ReturnedAt = _simulation.Workload.NextTimestamp();
            if (result.Kind == ResultKind.Unknown)
                _simulation.Undo.OnUnknownOutcome(delete.Key, delete.Endpoint);
        }
    }
}
