using System.Diagnostics;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Creates the OpenTelemetry activities of a node. A request that carries a trace context gets one activity on the gateway, one
/// on the shard owner, and one for each replica call. No state is kept if there are no listeners.
/// </summary>
internal sealed class RequestTraces
{
    private const int MaxActivities = 4096;
    private static readonly TimeSpan ActivityTimeout = TimeSpan.FromSeconds(30);
    private static readonly ActivitySource Source = new(NodeTelemetry.Name);

    private readonly Dictionary<RequestId, (Activity Activity, Key Key)> _inFlight = [];
    private readonly Dictionary<Key, Activity> _byKey = []; // Maps each key to its most recent in-flight activity.
    private readonly Dictionary<(ulong Round, int Member), Activity> _replicaCalls = [];
    private PendingRequest? _submitted;

    /// <summary>Starts the gateway activity of a local request that is about to be submitted to the gateway.</summary>
    /// <returns>The activity to pass to <see cref="OnSubmitted"/>, or null if the request is not traced.</returns>
    public Activity? OnSubmitting(PendingRequest pending)
    {
        var activity = Start("gateway", pending.Operation.Kind, pending.TraceParent);
        if (activity is not null)
            pending.TraceParent = activity.Id;
        _submitted = pending;
        return activity;
    }

    /// <summary>
    /// Tracks the trace activity of a request that was just submitted. If the request has already completed, ends the activity
    /// instead.
    /// </summary>
    public void OnSubmitted(PendingRequest pending, Activity? activity)
    {
        // The request may already be finished: either it completed synchronously, or it was refused before it received an ID
        // because too many requests were pending.
        var isInFlight = _submitted is not null && pending.Id != default;
        _submitted = null;
        if (activity is not null && !(isInFlight && TryAdd(pending.Id, activity, pending.Key)))
            End(activity);
    }

    /// <summary>Ends the gateway activity of a completed request and records the result.</summary>
    public void OnCompleted(PendingRequest pending, in OperationResult result)
    {
        if (_submitted == pending)
            _submitted = null;
        End(Remove(pending.Id)?.SetTag("firecloud.outcome", $"{result.Kind}"));
    }

    /// <summary>Starts a trace activity on the shard owner for each traced request that another gateway has sent.</summary>
    public void StartOwnerActivities(RequestBatch batch)
    {
        if (!Source.HasListeners())
            return;
        foreach (var request in batch.Requests)
        {
            if (request.TraceParent is null || _inFlight.ContainsKey(request.Id))
                continue; // Most requests are not traced.
            if (Start("owner", request.Operation.Kind, request.TraceParent) is { } activity)
                TryAdd(request.Id, activity, request.Key);
        }
    }

    /// <summary>Ends the shard owner's trace activity for each request that has a final reply in the batch.</summary>
    public void End(ReplyBatch batch)
    {
        if (_inFlight.Count == 0)
            return;
        foreach (var reply in batch.Replies)
        {
            if (reply.Status != ReplyStatus.Waiting)
                End(Remove(reply.Id)?.SetTag("db.response.status_code", $"{reply.Status}"));
        }
    }

    /// <summary>Starts a trace activity for each call to a replica that is made on behalf of a traced read or write.</summary>
    public void StartReplicaActivities(int member, NodeContext node, ReplicaRequest request)
    {
        if (_inFlight.Count == 0)
            return;
        foreach (var item in request.Items)
        {
            if (
                _replicaCalls.Count >= MaxActivities
                || _replicaCalls.ContainsKey((item.CallId, member))
                || FindParentActivity(item) is not { } parent
            )
                continue;
            if (Start("replica", item.Operation, parent.Id) is { } activity)
                _replicaCalls.Add((item.CallId, member), activity.SetTag("server.address", node.GetMemberAddress(member)));
        }
    }

    /// <summary>Ends the trace activities of the replica calls that a response completes.</summary>
    public void OnResponse(ReplicaResponse response)
    {
        if (_replicaCalls.Count == 0)
            return;
        foreach (var item in response.Items)
        {
            if (_replicaCalls.Remove((item.CallId, response.From), out var activity))
                End(activity.SetTag("firecloud.replica.status", $"{item.Status}"));
        }
    }

    /// <summary>
    /// Ends the activities for which this node has seen no response in time. This happens if another node responds to a forwarded
    /// request, if the client abandons the request, or if a replica is
    /// unreachable.
    /// </summary>
    public void EndExpired()
    {
        if (_inFlight.Count == 0 && _replicaCalls.Count == 0)
            return;
        // Activities take their start time from the system clock.
        var cutoff = TimeProvider.System.GetUtcNow().UtcDateTime - ActivityTimeout;
        foreach (var (id, _) in _inFlight.Where(r => r.Value.Activity.StartTimeUtc < cutoff).ToArray())
            End(Remove(id));
        foreach (var (id, activity) in _replicaCalls.Where(a => a.Value.StartTimeUtc < cutoff).ToArray())
        {
            _replicaCalls.Remove(id);
            End(activity);
        }
    }

    private Activity? FindParentActivity(in ReplicaItem item)
    {
        if (item.Record is { } record)
        {
            foreach (var dedupEntry in record.RecentRequests)
            {
                if (_inFlight.TryGetValue(dedupEntry.Id, out var found))
                    return found.Activity;
            }
            return null;
        }
        if (item.Key != default)
            return _byKey.GetValueOrDefault(item.Key);
        // A Confirm message for the commit log is shared by all pending reads, so attribute it to the trace of any one request. A
        // Confirm for another shard is part of an ownership change and has no request trace.
        return item.Shard == LogSlots.Shard ? _byKey.Values.FirstOrDefault() : null;
    }

    private bool TryAdd(RequestId id, Activity activity, Key key)
    {
        if (!_inFlight.TryAdd(id, (activity, key)))
            return false;
        _byKey[key] = activity;
        return true;
    }

    private Activity? Remove(RequestId id)
    {
        if (!_inFlight.Remove(id, out var request))
            return null;
        if (_byKey.GetValueOrDefault(request.Key) == request.Activity)
            _byKey.Remove(request.Key);
        return request.Activity;
    }

    private Activity? Start<T>(string role, T operation, string? parentId)
        where T : struct, Enum
    {
        if (parentId is null || _inFlight.Count >= MaxActivities || !Source.HasListeners())
            return null;
        // Respect the sampling decision of the caller that started the trace.
        if (!ActivityContext.TryParse(parentId, null, isRemote: true, out var context) || !IsSampled(context))
            return null;
        var activity = Source.StartActivity($"{role} {operation}", ActivityKind.Server, context);
        // Clear the ambient activity, because this thread goes on to process unrelated requests.
        Activity.Current = null;
        return activity?.SetTag("db.system.name", "firecloud");
    }

    private static bool IsSampled(in ActivityContext context) => context.TraceFlags.HasFlag(ActivityTraceFlags.Recorded);

    private static void End(Activity? activity)
    {
        if (activity is null)
            return;
        activity.Dispose();
        Activity.Current = null;
    }
}
