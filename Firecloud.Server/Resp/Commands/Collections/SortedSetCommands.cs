using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>
/// Implements the Redis commands for sorted sets, except those of <see cref="SortedSetRangeCommands"/>,
/// <see cref="PopCommands"/> and <see cref="CombiningCommands"/>.
/// </summary>
internal static class SortedSetCommands
{
    private static readonly (string Word, ScoreOptions Option)[] AddOptions =
    [
        ("NX", ScoreOptions.OnlyAdd),
        ("XX", ScoreOptions.OnlyUpdate),
        ("GT", ScoreOptions.OnlyGreater),
        ("LT", ScoreOptions.OnlyLess),
        ("CH", ScoreOptions.CountsUpdates),
        ("INCR", ScoreOptions.Increment),
    ];

    public static readonly CommandSpec[] All =
    [
        new("ZADD", -4, Writes | Fast)
        {
            Syntax = "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member …]",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Adds members to a sorted set or updates their scores, and returns the number of added members. NX only adds, and XX only updates. "
                + "GT and LT only raise or lower existing scores. CH also counts updated members. INCR acts like ZINCRBY, and returns null if a condition fails.",
            Differences = $"Hexadecimal scores are not accepted. {SizeDifference}",
            Plan = call => Add(call, ScoreOptions.None),
        },
        new("ZINCRBY", 4, Writes | Fast)
        {
            Syntax = "key increment member",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary = "Adds a number to the score of a member and returns the result. A missing member has the score 0.",
            Plan = call => Add(call, ScoreOptions.Increment),
        },
        new("ZREM", -3, Writes | Fast)
        {
            Syntax = "key member [member …]",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes members from a sorted set and returns the number of removed members. Removing the last member deletes the key.",
            Plan = Remove,
        },
        new("ZCARD", 2, Reads | Fast)
        {
            Syntax = "key",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns the number of members of a sorted set.",
            Plan = Count,
        },
        new("ZSCORE", 3, Reads | Fast)
        {
            Syntax = "key member",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns the score of a member, or null if the member does not exist.",
            Plan = GetScores,
        },
        new("ZMSCORE", -3, Reads | Fast)
        {
            Syntax = "key member [member …]",
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns the scores of the given members, with null for each member that does not exist.",
            Plan = GetScores,
        },
        DefineRank("ZRANK", "ascending", isReversed: false),
        DefineRank("ZREVRANK", "descending", isReversed: true),
        new("ZRANDMEMBER", -2, Reads)
        {
            Syntax = "key [count [WITHSCORES]]",
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns a random member, or up to `count` distinct members. With a negative count, members may repeat.",
            Differences = RandomDifference,
            Plan = Sample,
        },
        DefineScan("ZSCAN", "members of a sorted set and their scores"),
    ];

    private static CommandSpec DefineRank(string name, string order, bool isReversed) =>
        new(name, -3, Reads | Fast)
        {
            Syntax = "key member [WITHSCORE]",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = $"Returns the zero-based position of a member in {order} order, or null if the member does not exist.",
            Differences = "Redis has WITHSCORE only in version 7.2 and later.",
            Plan = call => Rank(call, isReversed),
        };

    private static ResponseWriter Add(CommandCall call, ScoreOptions options)
    {
        var first = 2;
        for (; first < call.Count && Array.Find(AddOptions, o => call.Is(first, o.Word)) is (not null, var option); first++)
            options |= option;
        if (ValidateAdd(options, call.Count - first) is { } error)
            return Fail(error);
        var members = new List<(byte[], double)>();
        for (var i = first; i < call.Count; i += 2)
        {
            if (!RespScore.TryParse(call[i], out var score))
                return Fail(RespFloats.GetScoreError(call[i], RespErrors.NotAFloat));
            members.Add((call[i + 1], score));
        }
        var add = CollectionEdit.Add(members, options);
        return options.HasFlag(ScoreOptions.Increment) ? Run(call, add, WriteSum) : Edit(call, add);
    }

    private static string? ValidateAdd(ScoreOptions options, int argumentCount) =>
        argumentCount == 0 || argumentCount % 2 != 0 ? RespErrors.Syntax
        : options.HasFlag(ScoreOptions.OnlyAdd | ScoreOptions.OnlyUpdate)
            ? "ERR XX and NX options at the same time are not compatible"
        : int.PopCount((int)(options & (ScoreOptions.OnlyAdd | ScoreOptions.OnlyGreater | ScoreOptions.OnlyLess))) > 1
            ? "ERR GT, LT, and/or NX options at the same time are not compatible"
        : options.HasFlag(ScoreOptions.Increment) && argumentCount > 2
            ? "ERR INCR option supports a single increment-element pair"
        : null;

    private static void WriteSum(RespWriter writer, RespRequest increment)
    {
        if (increment.Result.Outcome == Outcome.NotANumber)
            writer.Error("ERR resulting score is not a number (NaN)");
        else
            writer.Score(increment.Applied ? BitConverter.Int64BitsToDouble(increment.Result.Number) : null);
    }

    private static ResponseWriter GetScores(CommandCall call) => LookUp(call, (writer, member) => writer.Score(member?.Score));

    private static ResponseWriter Rank(CommandCall call, bool isReversed)
    {
        var withScore = call.Count == 4 && call.Is(3, "WITHSCORE");
        if (call.Count > 3 && !withScore)
            return Fail(call.Count == 4 ? RespErrors.Syntax : RespErrors.WrongArity(call.Spec.LowerName));
        return Read(call, Find, (writer, found) =>
        {
            if (found is not var (rank, score))
            {
                if (withScore)
                    writer.NullArray();
                else
                    writer.Null();
                return;
            }
            if (withScore)
                writer.Array(2);
            writer.Integer(rank);
            if (withScore)
                writer.Score(score);
        });

        (long Rank, double Score)? Find(Collection set) =>
            set.Find(call[2]) is { } member
                ? (isReversed ? set.Count - 1 - set.GetRank(member) : set.GetRank(member), member.Score)
                : null;
    }
}
