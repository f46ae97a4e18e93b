using System.Diagnostics;
using System.Diagnostics.Metrics;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// Provides the client's metrics and traces, which follow the OpenTelemetry semantic conventions for databases. The meter and the
/// activity source are both named <see cref="Name"/>. Nothing is measured unless a listener is attached.
/// </summary>
public static class ClientTelemetry
{
    /// <summary>
    /// The name of the meter and the activity source. Pass this name to OpenTelemetry's <c>AddMeter</c> and <c>AddSource</c>
    /// methods.
    /// </summary>
    public const string Name = "Firecloud.Client";

    private const string System = "firecloud";

    private static readonly ActivitySource Source = new(Name);
    private static readonly Meter Meter = new(Name);
    private static readonly Histogram<double> Duration = Meter.CreateHistogram<double>(
        "db.client.operation.duration",
        "s",
        "Duration of client operations, from the call until the result is available."
    );

    internal static bool IsEnabled => Duration.Enabled || Source.HasListeners();

    /// <summary>
    /// Starts the activity of an operation, and attaches the trace context to the request so that the nodes can continue the
    /// trace.
    /// </summary>
    /// <returns>The activity, or null if no listener is attached.</returns>
    internal static Activity? StartActivity(PendingRequest call)
    {
        var caller = Activity.Current;
        var activity = StartActivity(GetName(call.Operation));
        // Restore the caller's activity. If that activity has stopped, for example because a background task outlived its
        // request, it cannot be made current again, so clear the current activity instead.
        Activity.Current = caller is { IsStopped: true } ? null : caller;
        if ((activity ?? caller) is { IdFormat: ActivityIdFormat.W3C } parent)
            call.TraceParent = parent.Id;
        return activity;
    }

    /// <summary>Waits for the result of an operation, and records the duration and the outcome.</summary>
    /// <param name="call">The operation to measure.</param>
    /// <param name="resultTask">The task that completes with the result of the operation.</param>
    /// <param name="activity">
    /// The activity returned by <see cref="StartActivity(PendingRequest)"/>, or null if the operation is not traced.
    /// </param>
    internal static async Task<T> RecordAsync<T>(ClientCall call, Task<T> resultTask, Activity? activity)
    {
        var start = Stopwatch.GetTimestamp();
        await ((Task)resultTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var error = (call.Kind, resultTask.Exception?.InnerException) switch
        {
            (_, FirecloudRefusedException refused) => refused.Reason.ToString(),
            (ResultKind.Done, _) => null,
            (ResultKind.Refused, _) => call.Reason.ToString(),
            _ => "Unknown",
        };
        Record(GetName(call.Operation), activity, Stopwatch.GetElapsedTime(start), error);
        return await resultTask.ConfigureAwait(false);
    }

    /// <summary>Starts the activity of a call and makes it current. Returns null if no listener is attached.</summary>
    internal static Activity? StartActivity(string name) => Source.StartActivity(name, ActivityKind.Client);

    /// <summary>Records a completed call and ends its activity. The error is null if the call succeeded.</summary>
    internal static void Record(string name, Activity? activity, TimeSpan duration, string? error)
    {
        using var ends = activity;
        activity?.SetTag("db.system.name", System).SetTag("db.operation.name", name);
        var tags = new TagList { { "db.system.name", System }, { "db.operation.name", name } };
        if (error is not null)
        {
            tags.Add("error.type", error);
            activity?.SetTag("error.type", error).SetStatus(ActivityStatusCode.Error);
        }
        Duration.Record(duration.TotalSeconds, tags);
    }

    // Returns the operation name for telemetry. Updates are named after their effect, because the protocol uses the same
    // operation kind for compare-and-set, delete and hash changes.
    private static string GetName(Operation operation) =>
        operation.Update switch
        {
            { If: UpdateCondition.VersionEquals or UpdateCondition.ValueEquals, Change: not UpdateChange.Keep } =>
                "CompareAndSet",
            { Change: UpdateChange.Delete } => "Delete",
            { } update when HashEdit.IsHashChange(update.Change) => $"{update.Change}",
            _ => $"{operation.Kind}",
        };
}
