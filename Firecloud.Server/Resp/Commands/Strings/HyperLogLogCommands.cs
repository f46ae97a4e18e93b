using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Implements PFADD, PFCOUNT and PFMERGE. The store sees only reads and writes of strings.</summary>
internal static class HyperLogLogCommands
{
    private const string Group = "hyperloglog";

    // Unlike a put, this update keeps the expiration.
    private static readonly Update SetValue = new() { Change = UpdateChange.Set };

    public static readonly CommandSpec[] All =
    [
        new("PFADD", -2, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = "key [element …]",
            Group = Group,
            Since = "2.8.9",
            Keys = KeyPositions.One,
            Summary =
                "Adds elements to a HyperLogLog, which is a string of at most 12,304 bytes in the format of Redis. Returns 1 if "
                + "the key was created or changed. Otherwise, the command writes nothing and returns 0.",
            Plan = Add,
        },
        new("PFCOUNT", -2, CommandFlags.ReadOnly)
        {
            Syntax = "key [key …]",
            Group = Group,
            Since = "2.8.9",
            Keys = KeyPositions.All,
            Summary = "Estimates the number of distinct elements in the union of HyperLogLogs, with a standard error of 0.81%.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences = "The command never changes a value. Redis caches the count in it.",
            IsExpensive = true,
            Plan = Count,
        },
        new("PFMERGE", -2, CommandFlags.Write)
        {
            Syntax = "destination [key …]",
            Group = Group,
            Since = "2.8.9",
            Keys = KeyPositions.All,
            Summary = "Adds the elements of HyperLogLogs to the destination, which is created if it does not exist.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IsExpensive = true,
            Plan = Merge,
        },
    ];

    private static ResponseWriter Add(CommandCall call)
    {
        // A transaction can evaluate the command several times, so hash the elements beforehand.
        var hashes = Array.ConvertAll(call.Arguments[2..], element => HyperLogLog.Hash(element));
        var get = call.Submit(call[1], Operation.Get);
        string? error = null;
        var isChanged = false;
        call.SubmitDependent(call[1], () =>
        {
            var sketch = new HyperLogLog();
            error = MergeValues([get], sketch);
            isChanged = get.Result.Value is null;
            foreach (var hash in hashes)
                isChanged |= sketch.Add(hash);
            return error is null && isChanged ? CreateWrite(call, sketch, IsDense(get), out error) : null;
        });
        return writer =>
        {
            if (error is not null)
                writer.Error(error);
            else
                writer.Flag(isChanged);
        };
    }

    private static ResponseWriter Count(CommandCall call)
    {
        var gets = SubmitGets(call);
        return writer =>
        {
            if (call.Count == 2 && GetCachedCount(gets[0]) is { } cached)
            {
                writer.Integer(cached);
                return;
            }
            var union = new HyperLogLog();
            if (MergeValues(gets, union) is { } error)
                writer.Error(error);
            else
                writer.Integer(union.Estimate());
        };
    }

    private static ResponseWriter Merge(CommandCall call)
    {
        var gets = SubmitGets(call);
        string? error = null;
        call.SubmitDependent(call[1], () =>
        {
            var union = new HyperLogLog();
            error = MergeValues(gets, union);
            return error is null ? CreateWrite(call, union, Array.Exists(gets, IsDense), out error) : null;
        });
        return writer =>
        {
            if (error is not null)
                writer.Error(error);
            else
                writer.Simple("OK");
        };
    }

    // A repeated key cannot change the union, so it is read only once.
    private static RespRequest[] SubmitGets(CommandCall call) =>
        [.. call.Arguments.Skip(1).Distinct(BytesComparer.Instance).Select(key => call.Submit(key, Operation.Get))];

    private static bool IsDense(RespRequest get) => get.Result.Value is { } value && HyperLogLogFormat.IsDense(value);

    private static long? GetCachedCount(RespRequest get) =>
        get.Error is null && HyperLogLogFormat.IsHyperLogLog(get.Result.Value)
            ? HyperLogLogFormat.GetCachedCount(get.Result.Value)
            : null;

    // Returns the error of the first key that exists and is not a valid HyperLogLog, or null.
    private static string? MergeValues(ReadOnlySpan<RespRequest> gets, HyperLogLog sketch)
    {
        foreach (var get in gets)
        {
            if (get.Error is { } error)
                return error;
            if (get.Result.Value is not { } value)
                continue;
            if (!HyperLogLogFormat.IsHyperLogLog(value))
                return RespErrors.NotAHyperLogLog;
            if (!HyperLogLogFormat.TryMerge(value, sketch))
                return RespErrors.CorruptHyperLogLog;
        }
        return null;
    }

    private static Operation? CreateWrite(CommandCall call, HyperLogLog sketch, bool isDense, out string? error)
    {
        var value = HyperLogLogFormat.Encode(sketch, isDense);
        error = value.Length > call.Server.Node.Limits.MaxValueBytes ? ValueTooLong(call) : null;
        return error is null ? Operation.FromUpdate(SetValue, value) : null;
    }
}
