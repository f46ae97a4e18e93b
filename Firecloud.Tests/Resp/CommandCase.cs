using System.Text.RegularExpressions;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Tests.Resp;

/// <summary>Specifies how a test case sends its commands, such as in a pipeline or a transaction.</summary>
internal enum Wrapper
{
    Alone,
    Pipeline,
    Multi,
    Script,
    ScriptWithUndeclaredKeys,
    ScriptInMulti,
}

/// <summary>Specifies which extra commands are sent before and after the commands under test.</summary>
internal enum Neighbors
{
    None,

    /// <summary>
    /// The keys are set up just before the commands under test, and their types and expirations are read just after.
    /// </summary>
    SameKeys,

    /// <summary>An unrelated key is written both before and after the commands under test.</summary>
    OtherKey,
}

/// <summary>The observable results of a case, in a form that does not depend on the names or versions of its keys.</summary>
/// <param name="Replies">The replies to the sample's commands.</param>
/// <param name="Next">The types and expirations that the next commands saw.</param>
/// <param name="Stored">The types, expirations and values that the owner returned afterwards.</param>
internal sealed record CaseResult(string Replies, string Next, string Stored);

/// <summary>A test case that runs one command sample on keys that no other test case uses.</summary>
internal sealed partial class CommandCase(
    CommandSample sample,
    InitialState state,
    Wrapper wrapper,
    Neighbors neighbors,
    int node
)
{
    private const string OtherKey = "@other";

    private static int _count;

    // All prefixes have the same length, because the result of MEMORY USAGE includes the key length.
    private readonly string _prefix = $"{Interlocked.Increment(ref _count):d7}:";
    private string _replies = "";
    private string? _next;

    public InitialState State => state;

    public int Node => node;

    public string Mode => neighbors == Neighbors.None ? $"{wrapper}" : $"{wrapper}+{neighbors}";

    /// <summary>Gets the commands that must complete before <see cref="RunAsync"/>.</summary>
    public string[][] Setup => neighbors == Neighbors.SameKeys ? [] : Bind(sample.GetSetup(state));

    /// <summary>Gets the commands that read the type and the expiration of each key.</summary>
    public string[][] MetadataReads =>
        Bind(sample.Keys.SelectMany(key => new string[][] { ["TYPE", key], ["PEXPIRETIME", key] }));

    /// <summary>Returns whether the documentation allows the command to be sent in the given way, such as in a script.</summary>
    public static bool IsAllowed(CommandSpec spec, Wrapper wrapper) =>
        wrapper switch
        {
            Wrapper.Alone or Wrapper.Pipeline => true,
            Wrapper.Multi => spec.Group is not ("firecloud" or "transactions"),
            _ => spec.Group is not ("firecloud" or "transactions" or "scripting" or "server"),
        };

    /// <summary>Sends the commands under test together with the surrounding commands, and records the replies.</summary>
    public async Task RunAsync(RespClient client, CancellationToken cancellationToken)
    {
        var (before, after) = neighbors switch
        {
            Neighbors.SameKeys => (Bind(sample.GetSetup(state)), MetadataReads),
            Neighbors.OtherKey => (
                Bind([
                    ["SET", OtherKey, "1"],
                ]),
                Bind([
                    ["INCR", OtherKey],
                ])
            ),
            _ => ([], []),
        };
        string[][] commands = [.. before, .. Bind(sample.Commands), .. after];
        var replies = await SendAsync(client, commands, cancellationToken);
        if (replies.Count != commands.Length || (neighbors == Neighbors.OtherKey && $"{replies[^1]}" != ":2"))
        {
            _replies = $"unexpected replies {Format(replies)}";
            return;
        }
        _replies = Format(replies.Skip(before.Length).SkipLast(after.Length));
        _next = neighbors == Neighbors.SameKeys ? Format(replies.TakeLast(after.Length)) : null;
    }

    /// <summary>Returns the commands that read the value of each existing key.</summary>
    /// <param name="metadata">The replies to <see cref="MetadataReads"/>.</param>
    public string[][] GetValueReads(RespReply[] metadata) =>
        Bind(
            sample
                .Keys.Select((key, i) => (Key: key, Type: metadata[2 * i].Text))
                .Where(entry => entry.Type != "none")
                .Select(entry =>
                    entry.Type switch
                    {
                        "hash" => ["HGETALL", entry.Key],
                        "list" => ["LRANGE", entry.Key, "0", "-1"],
                        "stream" => ["XRANGE", entry.Key, "-", "+"],
                        "set" => ["SMEMBERS", entry.Key],
                        "zset" => ["ZRANGE", entry.Key, "0", "-1", "WITHSCORES"],
                        _ => new[] { "GET", entry.Key },
                    }
                )
        );

    public CaseResult GetResult(RespReply[] metadata, RespReply[] values) =>
        new(_replies, _next ?? Format(metadata), Format([.. metadata, .. values]));

    // Matches a record version or a fencing token, which are the only long strings without spaces in a reply.
    [GeneratedRegex("\"(?:[0-9a-f]+[.-][0-9a-f]+[.-][0-9a-f.-]+|[^\" ]{58})\"")]
    private static partial Regex Version();

    private async Task<IReadOnlyList<RespReply>> SendAsync(RespClient client, string[][] commands, CancellationToken token)
    {
        string[] keys =
        [
            .. commands.SelectMany(words => words).Where(w => w.StartsWith(_prefix, StringComparison.Ordinal)).Distinct(),
        ];
        switch (wrapper)
        {
            case Wrapper.Alone:
                var replies = new List<RespReply>();
                foreach (var command in commands)
                    replies.Add(await client.ExecuteAsync(command, token));
                return replies;
            case Wrapper.Pipeline:
                return await client.PipelineAsync(commands, token);
            case Wrapper.Multi:
                return Unwrap(await client.PipelineAsync(AtomicCommands.InMulti(commands), token));
            case Wrapper.ScriptInMulti:
                var multi = AtomicCommands.InMulti([AtomicCommands.InScript(commands, keys)]);
                return Unwrap(Unwrap(await client.PipelineAsync(multi, token)));
            default:
                var script = AtomicCommands.InScript(commands, wrapper == Wrapper.Script ? keys : []);
                return Unwrap(await client.PipelineAsync([script], token));
        }

        // If the whole EXEC or script fails, its error is returned twice, so that it cannot be mistaken for one command's error.
        static IReadOnlyList<RespReply> Unwrap(IReadOnlyList<RespReply> replies) =>
            replies[^1].IsError ? [replies[^1], replies[^1]] : replies[^1].Items;
    }

    private string[][] Bind(IEnumerable<string[]> commands) =>
        [.. commands.Select(words => words.Select(word => word[0] == '@' ? _prefix + word : word).ToArray())];

    private string Format(IEnumerable<RespReply> replies) =>
        Version().Replace(string.Join(", ", replies).Replace(_prefix, "", StringComparison.Ordinal), "version");
}
