using System.Diagnostics;
using System.Diagnostics.Metrics;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Runtime;

/// <summary>Defines the OpenTelemetry metrics of a node. Nothing is measured unless a listener is attached.</summary>
public static class NodeTelemetry
{
    /// <summary>
    /// The name to pass to <c>AddMeter</c> and <c>AddSource</c>. The node's activities are children of the caller's trace.
    /// </summary>
    public const string Name = "Firecloud.Node";

    private static readonly Meter Meter = new(Name);

    private static readonly Histogram<double> Durations = Meter.CreateHistogram(
        "firecloud.operation.duration",
        "s",
        "The duration of client requests, including retries. Each request is counted on one node, whichever protocol it used.",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries = [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5],
        }
    );

    private static readonly Histogram<int> Batches = Meter.CreateHistogram(
        "firecloud.batch.size",
        "{operation}",
        "The number of operations in a batch that a shard owner sends to the replicas. The sum divided by the number of client operations gives the quorum calls per operation.",
        advice: new InstrumentAdvice<int> { HistogramBucketBoundaries = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512] }
    );

    private static readonly Histogram<double> Syncs = Meter.CreateHistogram(
        "firecloud.sync.duration",
        "s",
        "The time that the disk takes to make a batch of writes durable.",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries = [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1],
        }
    );

    internal static void RecordBatch(int operationCount) => Batches.Record(operationCount);

    internal static void RecordSync(TimeSpan duration) => Syncs.Record(duration.TotalSeconds);

    internal static void RecordOperation(CompletedRequest request)
    {
        if (!Durations.Enabled)
            return;
        var tags = new TagList
        {
            { "db.operation.name", GetOperationTag(request.Kind) },
            { "firecloud.outcome", GetOutcomeTag(request.Result) },
        };
        if (request.Result == ResultKind.Refused)
            tags.Add("error.type", GetErrorTag(request.Reason));
        Durations.Record(request.LatencyMicros / 1e6, tags);
    }

    // Label values must stay stable, so they are not derived from the names of internal enum members.
    internal static string GetOperationTag(OperationKind kind) =>
        kind switch
        {
            OperationKind.Get => "Get",
            OperationKind.Put => "Put",
            OperationKind.Delete => "Delete",
            OperationKind.CompareAndSet or OperationKind.CompareVersionAndSet => "CompareAndSet",
            OperationKind.Increment => "Increment",
            _ => "Update",
        };

    // Returns the name of the RefusalReason that a .NET client reports.
    internal static string GetErrorTag(RefusalCode reason) =>
        reason switch
        {
            RefusalCode.NoQuorum => "NoQuorum",
            RefusalCode.Busy => "Busy",
            RefusalCode.TimedOut => "TimedOut",
            RefusalCode.DiskFull => "DiskFull",
            RefusalCode.BadRequest => "InvalidRequest",
            RefusalCode.PermissionDenied => "PermissionDenied",
            _ => "Unavailable",
        };

    internal static string GetOutcomeTag(ResultKind result) =>
        result switch
        {
            ResultKind.Done => "done",
            ResultKind.Refused => "refused",
            _ => "unknown",
        };
}
