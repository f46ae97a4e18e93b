using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>The parts of a replica that are discarded, with their unsent messages, when the epoch changes.</summary>
internal sealed class ReplicaEpoch
{
    public required Configuration Configuration { get; init; }

    public required Acceptor Acceptor { get; init; }

    public required AntiEntropy AntiEntropy { get; init; }

    public required VersionServer Versions { get; init; }

    /// <summary>Gets the messages that do not depend on unsynced state.</summary>
    public required ReplicaOutbox Immediate { get; init; }

    /// <summary>Gets the messages that must wait for the next sync.</summary>
    public required ReplicaOutbox AfterSync { get; init; }

    /// <summary>Gets the requests of clients for slices of a range.</summary>
    public required RangeSliceQueue ClientSlices { get; init; }

    /// <summary>Gets the requests of recoveries and repair passes.</summary>
    public required RangeSliceQueue RepairSlices { get; init; }

    /// <summary>Gets the requests of re-replications and bulk reads.</summary>
    public required RangeSliceQueue OtherSlices { get; init; }

    /// <summary>Gets the records that other cells have sent.</summary>
    public required IngestQueue Ingests { get; init; }

    public void AddSliceRequest(RangeSliceRequest request)
    {
        var queue = request.Reader switch
        {
            SliceReader.Client => ClientSlices,
            SliceReader.Replica => RepairSlices,
            _ => OtherSlices,
        };
        queue.Add(request);
    }
}
