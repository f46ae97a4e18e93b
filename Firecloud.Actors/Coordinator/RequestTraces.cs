using System.Diagnostics;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// What OpenTelemetry sees of a node: for each request that came with its caller's trace an activity where it was taken (gateway)
/// and where it is run (owner), and one for each replica that is asked, until it answers. Where nobody listens nothing is kept.
/// </summary>
internal sealed class RequestTraces
{
    private const int Most = 4096;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);
    private static readonly ActivitySource Source = new(NodeTelemetry.Name);

    private readonly Dictionary<RequestId, (Activity Activity, Key Key)> _underWay = [];
    private readonly Dictionary<Key, Activity> _byKey = []; // the last one under way
    private readonly Dictionary<(ulong Round, int Member), Activity> _asked = [];
    private PendingRequest? _submitted;

    /// <summary>Hands a request of this node's own clients to its gateway.</summary>
    public void Submit(PendingRequest pending, Protocol.Coordinator coordinator)
    {
        var activity = Start("gateway", pending.Operation.Kind, pending.TraceParent);
        if (activity is not null)
            pending.TraceParent = activity.Id;
        _submitted = pending;
        coordinator.Submit(pending);
        // Some are answered at once, and those that there is no room for never had a number.
        var isUnderWay = _submitted is not null && pending.Id != default;
        _submitted = null;
        if (activity is not null && !(isUnderWay && TryAdd(pending.Id, activity, pending.Key)))
            End(activity);
    }

    /// <summary>The gateway has answered.</summary>
    public void Answered(PendingRequest pending, in OperationResult result)
    {
        if (_submitted == pending)
            _submitted = null;
        End(Remove(pending.Id)?.SetTag("firecloud.answer", $"{result.Kind}"));
    }

    /// <summary>Requests of other gateways.</summary>
    public void Begin(RequestBatch batch)
    {
        if (!Source.HasListeners())
            return;
        foreach (var request in batch.Requests)
        {
            if (request.TraceParent is null || _underWay.ContainsKey(request.Id))
                continue; // most are of no trace
            if (Start("owner", request.Operation.Kind, request.TraceParent) is { } activity)
                TryAdd(request.Id, activity, request.Key);
        }
    }

    /// <summary>Answers to other gateways.</summary>
    public void End(ReplyBatch batch)
    {
        if (_underWay.Count == 0)
            return;
        foreach (var reply in batch.Replies)
        {
            End(Remove(reply.Id)?.SetTag("db.response.status_code", $"{reply.Status}"));
        }
    }

    /// <summary>A replica is asked, on behalf of whoever writes the record or reads the key.</summary>
    public void Ask(int member, NodeContext node, ReplicaRequest request)
    {
        if (_underWay.Count == 0)
            return;
        foreach (var item in request.Items)
        {
            if (_asked.Count >= Most || _asked.ContainsKey((item.Round, member)) || CallerOf(item) is not { } caller)
                continue;
            if (Start("replica", item.Ask, caller.Id) is { } activity)
                _asked.Add((item.Round, member), activity.SetTag("server.address", node.Name(member)));
        }
    }

    /// <summary>A replica has answered.</summary>
    public void OnAnswer(ReplicaAnswer answer)
    {
        if (_asked.Count == 0)
            return;
        foreach (var item in answer.Items)
        {
            if (_asked.Remove((item.Round, answer.From), out var activity))
                End(activity.SetTag("firecloud.verdict", $"{item.Verdict}"));
        }
    }

    /// <summary>Ends those that nobody will answer: passed on, given up, or asked of a member that is gone.</summary>
    public void EndOld()
    {
        if (_underWay.Count == 0 && _asked.Count == 0)
            return;
        // Activities take their start time from the system clock.
        var before = TimeProvider.System.GetUtcNow().UtcDateTime - Patience;
        foreach (var (id, _) in _underWay.Where(r => r.Value.Activity.StartTimeUtc < before).ToArray())
            End(Remove(id));
        foreach (var (id, activity) in _asked.Where(a => a.Value.StartTimeUtc < before).ToArray())
        {
            _asked.Remove(id);
            End(activity);
        }
    }

    private Activity? CallerOf(in ReplicaItem item)
    {
        if (item.Record is { } record)
        {
            foreach (var writer in record.Writers)
            {
                if (_underWay.TryGetValue(writer.Id, out var found))
                    return found.Activity;
            }
            return null;
        }
        // A round without a key asks whether the owner still is one, for all that are read.
        return item.Key == default ? _byKey.Values.FirstOrDefault() : _byKey.GetValueOrDefault(item.Key);
    }

    private bool TryAdd(RequestId id, Activity activity, Key key)
    {
        if (!_underWay.TryAdd(id, (activity, key)))
            return false;
        _byKey[key] = activity;
        return true;
    }

    private Activity? Remove(RequestId id)
    {
        if (!_underWay.Remove(id, out var request))
            return null;
        if (_byKey.GetValueOrDefault(request.Key) == request.Activity)
            _byKey.Remove(request.Key);
        return request.Activity;
    }

    private Activity? Start<T>(string role, T what, string? caller)
        where T : struct, Enum
    {
        if (caller is null || _underWay.Count >= Most || !Source.HasListeners())
            return null;
        // Whoever began the trace has decided whether it is kept.
        if (!ActivityContext.TryParse(caller, null, isRemote: true, out var context) || !IsKept(context))
            return null;
        var activity = Source.StartActivity($"{role} {what}", ActivityKind.Server, context);
        Activity.Current = null; // this actor's thread goes on with others' work
        return activity?.SetTag("db.system.name", "firecloud");
    }

    private static bool IsKept(in ActivityContext context) => context.TraceFlags.HasFlag(ActivityTraceFlags.Recorded);

    private static void End(Activity? activity)
    {
        if (activity is null)
            return;
        activity.Dispose();
        Activity.Current = null;
    }
}
