using System.Text.RegularExpressions;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>
/// Generates extreme invocations of a command from its definition, so that new commands are covered automatically.
/// </summary>
internal static partial class AbusiveCommands
{
    private const int ManyArguments = 20_000;

    /// <summary>A value of the maximum size.</summary>
    public static readonly string LargeValue = new('a', 1 << 20);

    /// <summary>
    /// The longest accepted pattern, which backtracks at every position of a text that consists of the letter a.
    /// </summary>
    public static readonly string SlowPattern = $"*{new string('a', Glob.MaxWildcardBytes - 2)}b";

    /// <summary>Maps each test key to the command that creates it. The generated commands operate on these keys.</summary>
    public static readonly Dictionary<string, string[]> Fixtures = new()
    {
        ["small"] = ["SET", "small", new string('a', 1024)],
        ["large"] = ["SET", "large", LargeValue],
        ["hash"] = ["HSET", "hash", .. Enumerable.Range(0, 1000).SelectMany(i => new[] { $"{LargeValue[..1000]}{i}", "1" })],
        ["set"] = ["SADD", "set", .. Enumerable.Range(0, 4000).Select(i => $"{LargeValue[..40]}{i}")],
        ["list"] = ["RPUSH", "list", .. Enumerable.Range(0, 4000).Select(i => $"{LargeValue[..40]}{i}")],
        ["stream"] = ["XADD", "stream", "1", .. Enumerable.Repeat(LargeValue[..40], 4000)],
        ["sorted-set"] =
        [
            "ZADD",
            "sorted-set",
            .. Enumerable.Range(0, 4000).SelectMany(i => new[] { $"{-i}", $"{LargeValue[..40]}{i}" }),
        ],
    };

    private static readonly string[] Extremes =
    [
        "0",
        "-1",
        "1048575",
        "9223372036854775807",
        SlowPattern,
        $"*[{LargeValue[3..]}]",
    ];

    /// <summary>Returns the invocations of a command and of each of its subcommands.</summary>
    public static IEnumerable<string[]> Generate(CommandSpec spec)
    {
        var options = OptionWord().Matches(spec.Syntax).Select(m => m.Value).Except(spec.Subcommands).ToArray();
        string[][] heads =
        [
            [spec.Name],
            .. spec.Subcommands.Select(name => new[] { spec.Name, name }),
        ];
        string[] keys =
            spec.Group is "list" or "set" or "sorted-set" or "stream" ? [spec.Group]
            : spec.Name is "SORT" or "SORT_RO" ? ["list"]
            : spec.Keys.First == 0 ? [""]
            : ["small", "large", "hash"];
        foreach (var (head, key) in heads.SelectMany(head => keys.Select(key => (head, key))))
        {
            var count = spec.Arity < 0 ? Math.Max(-spec.Arity, head.Length + 1) : spec.Arity;
            foreach (var extreme in Extremes)
            {
                yield return Fill(spec, head, count, key, extreme);
                yield return [.. Fill(spec, head, count - 1, key, "1048575"), extreme];
            }
            if (spec.Arity >= 0)
                continue;
            foreach (var many in new[] { 64, ManyArguments })
                yield return Fill(spec, head, count + many, key, "1");
            var required = Fill(spec, head, Math.Max(-spec.Arity, head.Length), key, "0");
            yield return required;
            foreach (var option in options)
            {
                foreach (var extreme in Extremes[^3..])
                    yield return [.. required, option, extreme];
            }
        }
    }

    private static string[] Fill(CommandSpec spec, string[] head, int count, string key, string filler)
    {
        var (first, last, step) = spec.Keys;
        var countsKeys = spec.Keys.CountAt > 0 && key.Length > 0;
        return
        [
            .. Enumerable
                .Range(0, Math.Max(1, count))
                .Select(i =>
                    i < head.Length ? head[i]
                    : IsKey(i) || (countsKeys && i > spec.Keys.CountAt) ? key
                    : countsKeys && i == spec.Keys.CountAt ? $"{count - i - 1}"
                    : filler
                ),
        ];

        bool IsKey(int i) => first > 0 && i >= first && (last < 0 || i <= last) && (i - first) % step == 0;
    }

    [GeneratedRegex("[A-Z][A-Z-]+")]
    private static partial Regex OptionWord();
}
