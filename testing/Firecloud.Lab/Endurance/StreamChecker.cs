using System.Globalization;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Endurance;

/// <summary>What all clients together knew when a command was sent. Only these facts restrict the command's result.</summary>
/// <param name="LastAdded">The highest ID that XADD had returned.</param>
/// <param name="LastDelivered">The highest ID that a consumer had received.</param>
/// <param name="Acknowledged">The number of entries whose XACK had succeeded.</param>
internal readonly record struct StreamProgress(UInt128 LastAdded, UInt128 LastDelivered, int Acknowledged);

/// <summary>
/// Checks a stream of numbered jobs with one consumer group: each added job is delivered under one ID, none is delivered after
/// its XACK, and IDs never go back. Each check returns a description of the violation, or null.
/// </summary>
internal sealed class StreamChecker
{
    private readonly Lock _gate = new();
    private readonly Dictionary<string, long> _deliveredJobs = [];
    private readonly Dictionary<string, int> _acknowledgmentOrder = [];
    private UInt128 _lastAdded;
    private UInt128 _lastDelivered;

    /// <summary>Gets the checker that numbers the jobs and tracks the first delivery of each.</summary>
    public QueueChecker Jobs { get; } = new();

    public StreamProgress Progress
    {
        get
        {
            lock (_gate)
                return new StreamProgress(_lastAdded, _lastDelivered, _acknowledgmentOrder.Count);
        }
    }

    public string? EndAdd(StreamProgress before, long job, Outcome outcome, string? id)
    {
        var violation = Jobs.EndPush(job, outcome, DateTime.UtcNow);
        if (id is null)
            return violation;
        lock (_gate)
            _lastAdded = UInt128.Max(_lastAdded, Parse(id));
        return Parse(id) > UInt128.Max(before.LastAdded, before.LastDelivered) ? null : $"the IDs went back to {id}";
    }

    public string? Deliver(StreamProgress before, long job, string id, bool isNew)
    {
        lock (_gate)
        {
            _lastDelivered = UInt128.Max(_lastDelivered, Parse(id));
            if (_acknowledgmentOrder.TryGetValue(id, out var order) && order < before.Acknowledged)
                return $"entry {id} was delivered after its XACK";
            if (isNew && Parse(id) <= before.LastDelivered)
                return $"the position of the group went back to {id}";
            if (_deliveredJobs.TryAdd(id, job))
                return Jobs.Deliver(job);
            return _deliveredJobs[id] == job ? null : $"the jobs {_deliveredJobs[id]} and {job} both have the ID {id}";
        }
    }

    public void Acknowledge(string id)
    {
        lock (_gate)
            _acknowledgmentOrder.TryAdd(id, _acknowledgmentOrder.Count);
    }

    private static UInt128 Parse(string id)
    {
        var parts = Array.ConvertAll(id.Split('-'), part => ulong.Parse(part, CultureInfo.InvariantCulture));
        return new UInt128(parts[0], parts[1]);
    }
}
