using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>
/// Implements the Redis LCS command, which finds the longest common subsequence of two values by dynamic programming (Wagner and
/// Fischer, 1974).
/// </summary>
internal static class LcsCommand
{
    /// <summary>The maximum product of the two value lengths, which bounds both CPU time and memory.</summary>
    private const long MaxCells = 1024 * 1024;

    public static readonly CommandSpec[] All =
    [
        new("LCS", -3, CommandFlags.ReadOnly)
        {
            Syntax = "key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]",
            Group = "string",
            Since = "7.0.0",
            Keys = new KeyPositions(1, 2, 1),
            Summary =
                "Returns the longest common subsequence of two values, its length (LEN), or the positions of the matches (IDX).",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences =
                $"The product of the two value lengths must not exceed {MaxCells}. Compare longer values in the client.",
            IsExpensive = true,
            Plan = Plan,
        },
    ];

    private static ResponseWriter Plan(CommandCall call)
    {
        var wantsLength = false;
        var wantsIndexes = false;
        var includeMatchLengths = false;
        var minMatchLength = 0L;
        for (var i = 3; i < call.Count; i++)
        {
            if (call.Is(i, "LEN"))
                wantsLength = true;
            else if (call.Is(i, "IDX"))
                wantsIndexes = true;
            else if (call.Is(i, "WITHMATCHLEN"))
                includeMatchLengths = true;
            else if (!call.Is(i, "MINMATCHLEN") || ++i == call.Count)
                return Fail(RespErrors.Syntax);
            else if (!call.TryGetInteger(i, out minMatchLength))
                return Fail(RespErrors.NotAnInteger);
        }
        if (wantsLength && wantsIndexes)
            return Fail("ERR If you want both the length and indexes, please just use IDX.");
        var first = call.Submit(call[1], Operation.Get);
        var second = call.Submit(call[2], Operation.Get);
        return writer =>
        {
            if ((first.Failure ?? second.Failure) is { } error)
            {
                writer.Error(error);
                return;
            }
            if ((first.Error ?? second.Error) is not null)
            {
                writer.Error("ERR The specified keys must contain string values");
                return;
            }
            var a = first.Result.Value ?? [];
            var b = second.Result.Value ?? [];
            if ((long)a.Length * b.Length > MaxCells)
            {
                writer.Error(
                    $"ERR LCS cannot compare values of {a.Length} and {b.Length} bytes, because the product of their lengths must not exceed {MaxCells}."
                );
                return;
            }
            var lengths = ComputeLengthTable(a, b);
            var matches = FindMatches(a, b, lengths);
            var length = lengths[a.Length, b.Length];
            if (wantsIndexes)
                Write(writer, matches.Where(p => p.Length >= minMatchLength).ToList(), length, includeMatchLengths);
            else if (wantsLength)
                writer.Integer(length);
            else
                writer.Bulk(matches.AsEnumerable().Reverse().SelectMany(p => a[p.A..(p.A + p.Length)]).ToArray());
        };
    }

    private static void Write(RespWriter writer, List<(int A, int B, int Length)> matches, int length, bool includeMatchLengths)
    {
        writer.Map(2);
        writer.Bulk("matches");
        writer.Array(matches.Count);
        foreach (var match in matches)
        {
            writer.Array(includeMatchLengths ? 3 : 2);
            foreach (var start in new[] { match.A, match.B })
            {
                writer.Array(2);
                writer.Integer(start);
                writer.Integer(start + match.Length - 1);
            }
            if (includeMatchLengths)
                writer.Integer(match.Length);
        }
        writer.Bulk("len");
        writer.Integer(length);
    }

    /// <returns>
    /// A table whose element [i, j] is the length of the longest common subsequence of the first i bytes of a and the first j
    /// bytes of b.
    /// </returns>
    private static int[,] ComputeLengthTable(byte[] a, byte[] b)
    {
        var lengths = new int[a.Length + 1, b.Length + 1];
        for (var i = 1; i <= a.Length; i++)
        {
            for (var j = 1; j <= b.Length; j++)
            {
                lengths[i, j] = a[i - 1] == b[j - 1] ? lengths[i - 1, j - 1] + 1 : Math.Max(lengths[i - 1, j], lengths[i, j - 1]);
            }
        }
        return lengths;
    }

    // Backtracks from the ends of both values to collect the matching ranges. A tie is resolved by stepping back in the second
    // value, so that the result is the same as in Redis.
    private static List<(int A, int B, int Length)> FindMatches(byte[] a, byte[] b, int[,] lengths)
    {
        var matches = new List<(int A, int B, int Length)>();
        var i = a.Length;
        var j = b.Length;
        while (i > 0 && j > 0)
        {
            var length = 0;
            for (; i > 0 && j > 0 && a[i - 1] == b[j - 1]; length++)
            {
                i--;
                j--;
            }
            if (length > 0)
                matches.Add((i, j, length));
            else if (lengths[i - 1, j] > lengths[i, j - 1])
                i--;
            else
                j--;
        }
        return matches;
    }
}
