using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>Implements the Redis OBJECT command, which Redis tools use to inspect keys.</summary>
internal static class ObjectCommand
{
    public static readonly CommandSpec[] All =
    [
        new("OBJECT", -2, CommandFlags.ReadOnly)
        {
            Syntax = "ENCODING key | IDLETIME key | REFCOUNT key | FREQ key",
            Group = "generic",
            Since = "2.2.3",
            Keys = new KeyPositions(2, 2, 1),
            Subcommands = ["ENCODING", "FREQ", "IDLETIME", "REFCOUNT"],
            Summary =
                "Inspects a key. ENCODING returns the encoding that Redis would use for the value. Returns null if the key does not exist.",
            Differences =
                "Firecloud stores every value as plain bytes and derives the encoding from the current value and the default thresholds. Redis keeps reporting `raw` after APPEND or SETRANGE. IDLETIME and FREQ return an error, because reads are not recorded.",
            Plan = Inspect,
        },
    ];

    private static ResponseWriter Inspect(CommandCall call)
    {
        Action<RespWriter, OperationResult>? writeResponse = call.Text(1).ToUpperInvariant() switch
        {
            "ENCODING" => (writer, result) => writer.Bulk(RedisEncodings.GetEncoding(result.Value!, result.ValueKind)),
            "IDLETIME" => (writer, _) =>
                writer.Error("ERR The idle time is not tracked, because Firecloud does not record the reads of a key."),
            "REFCOUNT" => (writer, _) => writer.Integer(1),
            "FREQ" => (writer, _) => writer.Error("ERR An LFU maxmemory policy is not selected, access frequency not tracked."),
            _ => null,
        };
        if (writeResponse is null || call.Count != 3)
            return Subcommands.HandleUnmatched(call);
        return Responses.RespondTo(call.Submit(call[2], Operation.Get), (writer, get) =>
        {
            if (get.Result.Value is not null)
                writeResponse(writer, get.Result);
            else
                writer.Null();
        });
    }
}
