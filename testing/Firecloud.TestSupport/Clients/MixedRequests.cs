// Generates the requests of MixedPipelineLoad, and translates their replies into operations of the history checker.
//
// Every written value is unique, and no reply reveals that a key exists without revealing its value. MixedPipelineLoad depends on
// both properties when it removes unobserved writes from a history.
using Firecloud.TestSupport.Checker;

namespace Firecloud.TestSupport.Clients;

/// <summary>One or more Redis commands that must take effect atomically.</summary>
/// <param name="Commands">The commands to send. The reply to the last one carries the result.</param>
/// <param name="Operations">The equivalent operations, without responses.</param>
/// <param name="Parse">A function that converts a successful reply into the response of each operation.</param>
internal sealed record MixedRequest(string[][] Commands, Operation[] Operations, Func<RespReply, IEnumerable<Response>> Parse);

/// <summary>Creates random requests for a group of five keys: three strings, a hash with one field, and a counter.</summary>
/// <param name="group">The prefix of the keys.</param>
/// <param name="random">The source of all choices.</param>
/// <param name="nextValue">A function that returns a value that has never been written.</param>
internal sealed class MixedRequests(string group, Random random, Func<string> nextValue)
{
    private const string Field = "field";

    private readonly string[] _strings = [$"{group}:a", $"{group}:b", $"{group}:c"];
    private readonly string _hash = $"{group}:hash";
    private readonly string _counter = $"{group}:counter";

    /// <summary>Returns a plain command, a multi-key command, a MULTI block or a script.</summary>
    public MixedRequest Next() =>
        random.Next(20) switch
        {
            < 11 => NextSingleKeyCommand(),
            < 14 => NextMultiKeyCommand(),
            < 17 => InMulti(NextCommands()),
            < 19 => InScript(NextCommands(), declaresKeys: true),
            _ => InScript(NextCommands(), declaresKeys: false),
        };

    /// <summary>Returns a request that reads all keys of the group.</summary>
    public MixedRequest ReadAll() => InMulti([.. _strings.Append(_counter).Select(Get), GetField()]);

    private static MixedRequest InMulti(MixedRequest[] parts) =>
        Combine(AtomicCommands.InMulti(parts.SelectMany(part => part.Commands)), parts);

    private static MixedRequest InScript(MixedRequest[] parts, bool declaresKeys)
    {
        string[] keys = declaresKeys ? [.. parts.SelectMany(part => part.Operations).Select(o => o.Key).Distinct()] : [];
        return Combine([AtomicCommands.InScript(parts.SelectMany(part => part.Commands), keys)], parts);
    }

    private static MixedRequest Combine(string[][] commands, MixedRequest[] parts) =>
        new(commands, [.. parts.SelectMany(part => part.Operations)], reply =>
            parts.SelectMany((part, i) => part.Parse(reply.Items[i]))
        );

    private static MixedRequest Single(string[] command, Operation operation, Func<RespReply, Response> parse) =>
        new([command], [operation], reply => [parse(reply)]);

    private static MixedRequest Blind(string[] command, params Operation[] operations) =>
        new([command], operations, _ => operations.Select(_ => Response.Written()));

    private static MixedRequest Get(string key) => Single(["GET", key], Operation.Get(0, key), ParseValue);

    private static Response ParseValue(RespReply reply) => Response.Read(reply.IsNull ? null : reply.Text);

    private MixedRequest GetField() => Single(["HGET", _hash, Field], Operation.Get(0, _hash), ParseValue);

    private MixedRequest[] NextCommands() =>
        [
            .. Enumerable
                .Range(0, random.Next(1, 4))
                .Select(_ => random.Next(5) == 0 ? NextMultiKeyCommand() : NextSingleKeyCommand()),
        ];

    private MixedRequest NextSingleKeyCommand()
    {
        var (key, value) = (_strings[random.Next(_strings.Length)], nextValue());
        return random.Next(16) switch
        {
            < 5 => Get(key),
            < 8 => Blind(["SET", key, value], Operation.Put(0, key, value)),
            < 10 => Single(["SET", key, value, "GET"], Operation.PutReturningOld(0, key, value), ParseValue),
            10 => Single(["GETDEL", key], Operation.DeleteReturningOld(0, key), ParseValue),
            11 => Blind(["HSET", _hash, Field, value], Operation.Put(0, _hash, value)),
            12 => GetField(),
            13 => Get(_counter),
            _ => Single(["INCR", _counter], Operation.Increment(0, _counter, 1), reply => Response.Incremented(reply.Number)),
        };
    }

    private MixedRequest NextMultiKeyCommand()
    {
        string[] keys = [.. _strings.OrderBy(_ => random.Next()).Take(random.Next(2, 4))];
        switch (random.Next(8))
        {
            case < 4:
                return new(
                    [
                        ["MGET", .. keys],
                    ],
                    [.. keys.Select(k => Operation.Get(0, k))],
                    r => r.Items.Select(ParseValue)
                );
            case < 7:
                Operation[] puts = [.. keys.Select(key => Operation.Put(0, key, nextValue()))];
                return Blind(["MSET", .. puts.SelectMany(put => new[] { put.Key, put.Value! })], puts);
            default:
                return Blind(["DEL", .. keys], [.. keys.Select(key => Operation.Delete(0, key))]);
        }
    }
}
