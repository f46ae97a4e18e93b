// Formats each protocol message as one line for the event log of a replayed simulation run.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal static class PacketText
{
    public static string Of(object message) =>
        message switch
        {
            ReplicaRequest m => string.Join("; ", m.Items.Select(Item)),
            ReplicaAnswer m => $"[crash vector {m.Lives}] " + string.Join("; ", m.Items.Select(Item)),
            RequestBatch m => $"batch {m.Serial} of {m.Gateway:x}: " + string.Join("; ", m.Requests.Select(Text)),
            ReplyBatch m => string.Join("; ", m.Replies.Select(Text)),
            AnnouncementBatch m => "announces "
                + string.Join("; ", m.Announcements.Select(a => $"shard {a.Shard} {a.Ballot} {a.Chosen}")),
            ScanAnswer m => $"page {m.After} to {m.UpTo}: {string.Join("; ", m.Entries.Select(e => $"{e.Key}@{e.Version}"))}",
            ConfigurationNews m => $"configuration update: {m.Record.Configuration}, revision {m.Record.Revision}",
            _ => message.ToString() ?? "",
        };

    public static string Text(Record? r) =>
        r is not { Held: true }
            ? "nothing"
            : $"{r.Version}={Value(r.Value)} by {string.Join('+', r.Writers.Select(w => w.Id))} dedup watermark {r.Forgotten}";

    public static string Value(byte[]? value) => value is null ? "-" : System.Text.Encoding.ASCII.GetString(value);

    public static string Text(Operation o) =>
        o.Kind switch
        {
            OperationKind.Get => "get",
            OperationKind.Put => $"put {Value(o.Value)}{(o.ReturnsOld ? " returning the previous value" : "")}",
            OperationKind.Delete => $"delete{(o.ReturnsOld ? " returning the previous value" : "")}",
            OperationKind.CompareAndSet => $"set {Value(o.Expected)} to {Value(o.Value)}",
            OperationKind.CompareVersionAndSet => $"set at {o.ExpectedVersion} to {Value(o.Value)}",
            OperationKind.Update => $"{o.Update!.Change} {Value(o.Value)} if {o.Update.If}",
            _ => $"add {o.Delta}",
        } + (o.ExpiresAt == 0 ? "" : $" until {o.ExpiresAt}");

    private static string Item(ReplicaItem i) =>
        i.Record is not null
            ? $"{i.Ask} #{i.Round} {i.Key} {Text(i.Record)}"
            : $"{i.Ask} #{i.Round} {(i.Key.Length > 0 ? i.Key : "")} {i.Ballot}";

    private static string Item(ReplicaAnswerItem i) =>
        i.Verdict switch
        {
            ReplicaVerdict.Refused => $"rejected #{i.Round} promised {i.Promised}",
            ReplicaVerdict.Held => $"#{i.Round} {(i.Stored.Heard ? "unaccepted" : "accepted")} {Text(i.Stored.Record)}",
            _ => $"{i.Verdict} #{i.Round}",
        };

    private static string Text(Request r) =>
        $"{r.Id} attempt {r.Attempt} {r.Key} {Text(r.Operation)} ballot {r.Named} floor {r.Floor} {r.Mode}";

    private static string Text(Reply r) =>
        $"{r.Id} attempt {r.Attempt} {r.Status} {r.Ballot} chosen {r.Chosen}"
        + (r.Status == ReplyStatus.Done ? $" {r.Outcome} {Value(r.Value)} visible {r.Visible} recorded {r.Kept}" : "");
}
