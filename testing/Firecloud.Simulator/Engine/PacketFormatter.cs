// Formats each protocol message as one line for the event log of a replayed simulation run.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

internal static class PacketFormatter
{
    public static string FormatMessage(object message) =>
        message switch
        {
            ReplicaRequest m => string.Join("; ", m.Items.Select(FormatItem)),
            ReplicaResponse m => $"[crash vector {m.CrashVector}] " + string.Join("; ", m.Items.Select(FormatItem)),
            RequestBatch m => $"batch {m.Serial} of {m.Gateway:x}: " + string.Join("; ", m.Requests.Select(Format)),
            ReplyBatch m => string.Join("; ", m.Replies.Select(Format)),
            AnnouncementBatch m => "announces "
                + string.Join("; ", m.Announcements.Select(a => $"shard {a.Shard} {a.Ballot} {a.Chosen}")),
            HandOverBatch m => $"hand-over with claim {m.Claim}, released: {m.HasReleased}",
            RangeSlice m => $"range page {m.Nonce} [crash vector {m.CrashVector}] more={m.HasMore}: "
                + string.Join("; ", m.Entries.Select(e => $"{e.Key}@{e.Version}{(e.IsTombstone ? " deleted" : "")}")),
            RangeResponse { Refusal: { } refusal } => $"refusal {refusal.Reason}",
            RangeResponse m => string.Join("; ", m.Entries.Select(e => $"{e.Key}@{e.Version}={FormatValue(e.Value)}"))
                + $" remaining {m.Remaining}",
            Ingest m => $"ingest {m.Nonce} of move {m.MoveEpoch}: "
                + string.Join("; ", m.Records.Select(r => $"{r.Key} {Format(r.Record)}")),
            ConfigurationUpdate m => $"configuration update: {m.Record.Configuration}, revision {m.Record.Revision}",
            _ => message.ToString() ?? "",
        };

    public static string Format(Record? r) =>
        r is not { Exists: true }
            ? "nothing"
            : $"{r.Version}={FormatValue(r.Value)} by {string.Join('+', r.RecentRequests.Select(w => w.Id))} dedup watermark {r.DedupWatermark}"
                + (r.Lock is null ? "" : $" locked by {r.Lock.Id}");

    public static string FormatValue(byte[]? value) =>
        value is null ? "-"
        : value.AsSpan().ContainsAnyExceptInRange((byte)' ', (byte)'~') ? Convert.ToHexString(value)
        : System.Text.Encoding.ASCII.GetString(value);

    public static string Format(Operation o) =>
        o.Kind switch
        {
            OperationKind.Get => "get",
            OperationKind.Put => $"put {FormatValue(o.Value)}{(o.ReturnsOld ? " returning the previous value" : "")}",
            OperationKind.Delete => $"delete{(o.ReturnsOld ? " returning the previous value" : "")}",
            OperationKind.CompareAndSet => $"set {FormatValue(o.Expected)} to {FormatValue(o.Value)}",
            OperationKind.CompareVersionAndSet => $"set at {o.ExpectedVersion} to {FormatValue(o.Value)}",
            OperationKind.Update => $"{o.Update!.Change} {FormatValue(o.Value)} if {o.Update.If}",
            OperationKind.Lock => $"lock for {o.Step!.Lock!.Id}",
            OperationKind.Peek => "peek",
            OperationKind.Commit => "commit",
            OperationKind.Check => $"check {((CheckOperation)o).ReadVersion}",
            OperationKind.Finish => $"finish {o.Step!.Id}{(o.Step.Writes ? $" with {FormatValue(o.Value)}" : "")}",
            _ => $"add {o.Delta}",
        } + (o.ExpiresAt == 0 ? "" : $" until {o.ExpiresAt}");

    private static string FormatItem(ReplicaItem i) =>
        i.Record is not null
            ? $"{i.Operation} #{i.CallId} {PageInvariants.Format(i.Key)} {Format(i.Record)}"
            : $"{i.Operation} #{i.CallId} {(i.Key.Length > 0 ? i.Key : "")} {i.Ballot}";

    private static string FormatItem(ReplicaResponseItem i) =>
        i.Status switch
        {
            ReplicaStatus.Refused => $"rejected #{i.CallId} promised {i.Promised}",
            ReplicaStatus.RecordReturned =>
                $"#{i.CallId} {(i.Stored.IsUnaccepted ? "unaccepted" : "accepted")} {Format(i.Stored.Record)}",
            _ => $"{i.Status} #{i.CallId}",
        };

    private static string Format(Request r) =>
        $"{r.Id} attempt {r.Attempt} {PageInvariants.Format(r.Key)} {Format(r.Operation)} "
        + $"ballot {r.FirstAttemptBallot} floor {r.Floor} {r.Mode}";

    private static string Format(Reply r) =>
        $"{r.Id} attempt {r.Attempt} {r.Status} {r.Ballot} chosen {r.Chosen}"
        + (
            r.Status == ReplyStatus.Done
                ? $" {r.Outcome} {FormatValue(r.Value)} visible {r.VisibleVersion} recorded {r.IsOutcomeRecorded}"
                : ""
        );
}
