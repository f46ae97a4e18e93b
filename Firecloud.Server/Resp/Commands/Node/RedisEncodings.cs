using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Describes the in-memory encodings of Redis, which Firecloud reports to tools but does not use.</summary>
internal static class RedisEncodings
{
    private const int MaxEmbstrBytes = 44;
    private const int MaxHashEntries = 512;
    private const int MaxIntsetEntries = 512;
    private const int MaxListpackEntries = 128;
    private const int MaxListpackBytes = 64;

    /// <summary>Gets the parameters that select an encoding in Redis, with their default values.</summary>
    public static IReadOnlyList<(string Name, int Value)> Thresholds { get; } =
    [
        ("hash-max-listpack-entries", MaxHashEntries),
        ("hash-max-listpack-value", MaxListpackBytes),
        ("hash-max-ziplist-entries", MaxHashEntries),
        ("hash-max-ziplist-value", MaxListpackBytes),
        ("hll-sparse-max-bytes", 3000),
        ("list-compress-depth", 0),
        ("list-max-listpack-size", -2),
        ("list-max-ziplist-size", -2),
        ("set-max-intset-entries", MaxIntsetEntries),
        ("set-max-listpack-entries", MaxListpackEntries),
        ("set-max-listpack-value", MaxListpackBytes),
        ("stream-node-max-bytes", 4096),
        ("stream-node-max-entries", 100),
        ("zset-max-listpack-entries", MaxListpackEntries),
        ("zset-max-listpack-value", MaxListpackBytes),
        ("zset-max-ziplist-entries", MaxListpackEntries),
        ("zset-max-ziplist-value", MaxListpackBytes),
    ];

    /// <summary>Returns the encoding that Redis 7.0 uses for a value with the default thresholds.</summary>
    public static string GetEncoding(byte[] value, ValueKind kind)
    {
        if (kind == ValueKind.String)
            return RespNumber.TryParse(value, out _) ? "int"
                : value.Length <= MaxEmbstrBytes ? "embstr"
                : "raw";
        var (compact, general, maxEntries) = ValueKinds.ToType(kind) switch
        {
            ValueKind.List => ("quicklist", "quicklist", 0),
            ValueKind.Stream => ("stream", "stream", 0),
            ValueKind.Hash => ("listpack", "hashtable", MaxHashEntries),
            ValueKind.Set => ("intset", "hashtable", MaxIntsetEntries),
            _ => ("listpack", "skiplist", MaxListpackEntries),
        };
        if (ValueKinds.IsTree(kind))
            return general;
        var count = 0;
        for (var fields = new HashFields(value); fields.MoveNext(); count++)
        {
            var fits =
                kind == ValueKind.Set
                    ? RespNumber.TryParse(fields.Name, out _)
                    : Math.Max(fields.Name.Length, fields.Value.Length) <= MaxListpackBytes;
            if (!fits || count == maxEntries)
                return general;
        }
        return compact;
    }
}
