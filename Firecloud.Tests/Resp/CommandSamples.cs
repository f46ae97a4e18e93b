// The samples of CommandEquivalenceTests. Every command that has keys needs at least one sample in scenario.txt.
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Tests.Resp;

/// <summary>The state of the keys before the commands under test run.</summary>
internal enum InitialState
{
    Absent,
    Persistent,
    Expiring,

    /// <summary>The keys have an expiration and hold a different data type than in the other states.</summary>
    OtherType,
}

/// <summary>One or more commands whose replies and effects are deterministic.</summary>
/// <param name="Text">
/// The commands, separated by semicolons. The keys @a, @b, @c and @single start in the <see cref="InitialState"/>, and @new is
/// always absent. The collection in @single has one member, so that random choices have only one result.
/// </param>
internal sealed record CommandSample(string Text)
{
    /// <summary>The time to live of expiring keys.</summary>
    public const int TimeToLiveMs = 100_000;

    public string[][] Commands { get; } = [.. Text.Split("; ").Select(command => command.Split(' '))];

    public IEnumerable<CommandSpec> Specs => Commands.Select(words => CommandTable.Find(Encoding.ASCII.GetBytes(words[0]))!);

    public IEnumerable<string> Keys => Commands.SelectMany(words => words).Where(word => word[0] == '@').Distinct();

    /// <summary>Gets a value indicating whether the sample reads, sets or moves an expiration.</summary>
    public bool InvolvesTime => Regex.IsMatch(Text, @"EXPIRE|TTL|EX\b|[EP]XAT|PERSIST|EVAL|COPY|RENAME");

    /// <summary>Returns the commands that put the sample's keys into a state.</summary>
    public IEnumerable<string[]> GetSetup(InitialState state)
    {
        var kind = Specs.First().RequiredKind ?? ValueKind.String;
        if (state == InitialState.OtherType)
            kind = kind == ValueKind.String ? ValueKind.Hash : ValueKind.String;
        foreach (var key in Keys.Where(key => state != InitialState.Absent && key != "@new"))
        {
            string[] members = key switch
            {
                "@a" => ["x", "y", "z"],
                "@b" => ["w", "y", "z"],
                _ => ["x"],
            };
            var numbered = members.Select((member, i) => (Member: member, Number: $"{i + 1}"));
            yield return kind switch
            {
                ValueKind.Hash => ["HSET", key, .. numbered.SelectMany(m => new[] { m.Member, m.Number })],
                ValueKind.List => ["RPUSH", key, .. members],
                ValueKind.Set => ["SADD", key, .. members],
                ValueKind.SortedSet => ["ZADD", key, .. numbered.SelectMany(m => new[] { m.Number, m.Member })],
                ValueKind.Stream => ["XADD", key, "1", "f", members[0]],
                _ when Specs.First().Group == "hyperloglog" => ["PFADD", key, .. members],
                _ => ["SET", key, key == "@a" ? "10" : "2100"],
            };
            if (state != InitialState.Persistent)
                yield return ["PEXPIRE", key, TimeToLiveMs.ToString(CultureInfo.InvariantCulture)];
        }
    }
}

internal static class CommandSamples
{
    /// <summary>The time on the clock of the key's owner. The absolute times in the samples are close to it.</summary>
    public const long NowMs = 2_000_000_000_000;

    public const string ReadingScript = "return(redis.call('PTTL',KEYS[1]))";
    public const string WritingScript = "return{redis.call('APPEND',KEYS[1],ARGV[1]),redis.call('EXPIRE',KEYS[1],50)}";

    private const string LinePrefix = "sample> ";

    public static IReadOnlyList<CommandSample> All { get; } =
    [
        .. File.ReadLines(Path.Combine(Command.Root, "Firecloud.IntegrationTests/Resp/scenario.txt"))
            .Where(line => line.StartsWith(LinePrefix, StringComparison.Ordinal))
            .SelectMany(line => line[LinePrefix.Length..].Split(" | "))
            .Select(text => new CommandSample(text)),
        new($"EVAL {WritingScript} 1 @a 5"),
        new($"EVALSHA {GetDigest(WritingScript)} 1 @a 5"),
        new($"EVAL_RO {ReadingScript} 1 @a"),
        new($"EVALSHA_RO {GetDigest(ReadingScript)} 1 @a"),
    ];

#pragma warning disable CA5350 // The Redis protocol identifies a script by its SHA-1 hash.
    private static string GetDigest(string script) => Convert.ToHexStringLower(SHA1.HashData(Encoding.ASCII.GetBytes(script)));
#pragma warning restore CA5350
}
