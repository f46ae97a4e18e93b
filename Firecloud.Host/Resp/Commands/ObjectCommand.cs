using Firecloud.Protocol;

namespace Firecloud.Host.Resp;

/// <summary>Implements the Redis OBJECT command, which Redis tools use to inspect keys.</summary>
internal static class ObjectCommand
{
    private const int LongestEmbedded = 44;
    private const int MostPacked = 512;
    private const int LongestPacked = 64;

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
                "Inspects a key. ENCODING returns the encoding that Redis would use for the value. IDLETIME always returns 0, because Firecloud never evicts keys. Returns null if the key does not exist.",
            Differs = "Firecloud stores every value as plain bytes and derives the encoding from the current value. Redis keeps reporting `raw` after APPEND or SETRANGE.",
            Plan = Tell,
        },
    ];

    private static Answer Tell(CommandCall call)
    {
        Action<RespWriter, byte[]>? tell =
            call.Count != 3 ? null
            : call.Is(1, "ENCODING") ? (writer, value) => writer.Bulk(Encoding(value))
            : call.Is(1, "IDLETIME") ? (writer, _) => writer.Integer(0)
            : call.Is(1, "REFCOUNT") ? (writer, _) => writer.Integer(1)
            : call.Is(1, "FREQ")
                ? (writer, _) => writer.Error("ERR An LFU maxmemory policy is not selected, access frequency not tracked.")
            : null;
        if (tell is null)
            return Subcommands.Other(call);
        var get = call.Submit(call[2], Operation.Get);
        return writer =>
        {
            if (get.Error is { } error)
                writer.Error(error);
            else if (get.Result.Value is { } value)
                tell(writer, value);
            else
                writer.Null();
        };
    }

    private static string Encoding(byte[] value)
    {
        if (!HashValue.IsHash(value))
            return RespNumber.TryRead(value, out _) ? "int"
                : value.Length <= LongestEmbedded ? "embstr"
                : "raw";
        var count = 0;
        for (var fields = new HashFields(value); fields.Next(); count++)
        {
            if (count == MostPacked || fields.Name.Length > LongestPacked || fields.Value.Length > LongestPacked)
                return "hashtable";
        }
        return "listpack";
    }
}
