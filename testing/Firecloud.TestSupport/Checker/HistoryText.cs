// Formats operations as human-readable text for counterexamples.
namespace Firecloud.TestSupport.Checker;

internal static class HistoryText
{
    public static string FormatRequest(Operation o) =>
        o.Kind switch
        {
            OperationKind.Get => $"get {o.Key}",
            OperationKind.Put => $"put {o.Key} = {Quote(o.Value)}",
            OperationKind.PutReturningOld => $"put {o.Key} = {Quote(o.Value)} returning old",
            OperationKind.Delete => $"delete {o.Key}",
            OperationKind.DeleteReturningOld => $"delete {o.Key} returning old",
            OperationKind.CompareAndSet => $"set {o.Key} = {Quote(o.Value)} if {Quote(o.Expected)}",
            OperationKind.CompareAndSetByVersion =>
                $"set {o.Key} = {Quote(o.Value)} if {(o.ExpectedVersion is { } v ? $"version {v}" : "absent")}",
            OperationKind.Increment => $"increment {o.Key} by {o.Delta}",
            OperationKind.Append => $"append {Quote(o.Value)} to {o.Key}",
            OperationKind.SetRange => $"set {o.Key} from {o.Delta} on to {Quote(o.Value)}",
            OperationKind.Function => $"{o.Key}: {o.Value}",
            OperationKind.Touch => $"touch {o.Key}",
            OperationKind.Expire => $"{o.Key} = {(o.Expected is null ? "anything" : Quote(o.Expected))} expires",
            _ => throw new ArgumentOutOfRangeException(nameof(o), o.Kind, "The checker does not support this operation kind."),
        };

    public static string FormatResponse(Operation o)
    {
        if (o.Response.Outcome == Outcome.Refused)
            return "refused";
        if (o.Response.Outcome == Outcome.Unknown)
            return o.Return == Operation.Never ? "no response" : "unknown";
        var text = o.Response.Applied switch
        {
            true => "yes",
            false => "no",
            null => o.Response.ValueKnown || o.Response.Number is not null ? "" : "done",
        };
        if (o.Response.ValueKnown)
            text += (text.Length > 0 ? ", " : "") + Quote(o.Response.Value);
        if (o.Response.Number is { } number)
            text += number;
        return o.Response.Version is { } version ? $"{text} @{version}" : text;
    }

    public static string FormatGivenUp(long time) => time == Operation.Never ? "" : $" (given up at {time})";

    public static string Quote(string? value) => value is null ? "absent" : $"\"{value}\"";
}
