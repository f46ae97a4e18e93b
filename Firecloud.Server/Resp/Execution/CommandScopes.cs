using System.IO.Hashing;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Finds the <see cref="WriteScope"/> of the writes of Redis commands.</summary>
internal static class CommandScopes
{
    private const int FirstAfterKey = 2;

    /// <summary>Returns the scope of one of a command's operations, or null if the operation only reads.</summary>
    public static WriteScope? Get(CommandCall call, RespRequest request)
    {
        if (request.Operation.IsRead)
            return null;
        var scope = GetByName(call) ?? (request.CreateOperation is null ? WriteScope.Of(request.Operation) : WriteScope.Joint);
        return call.IsInExec || call.FirstRequest!.Next is not null ? scope.InTransaction() : scope;
    }

    private static WriteScope? GetByName(CommandCall call) =>
        call.Spec.Name switch
        {
            "LPUSH" or "RPUSH" or "LPUSHX" or "RPUSHX" or "XADD" or "PFADD" => WriteScope.Adds,
            "LPOP" or "RPOP" or "LMPOP" or "LMOVE" or "RPOPLPUSH" or "LTRIM" => WriteScope.Takes,
            "BLPOP" or "BRPOP" or "BLMPOP" or "BLMOVE" or "BRPOPLPUSH" => WriteScope.Takes,
            "SPOP" or "ZPOPMIN" or "ZPOPMAX" or "ZMPOP" or "BZPOPMIN" or "BZPOPMAX" or "BZMPOP" => WriteScope.Takes,
            "XREADGROUP" or "XACK" or "XCLAIM" or "XAUTOCLAIM" or "XDEL" or "XTRIM" => WriteScope.Takes,
            "HSET" or "HMSET" or "SETBIT" => ForParts(call, FirstAfterKey, step: 2, WriteEffect.Replaces),
            "HSETNX" => ForParts(call, FirstAfterKey, step: 2, WriteEffect.Unknown),
            "HINCRBY" or "HINCRBYFLOAT" => ForParts(call, FirstAfterKey, step: 2, WriteEffect.Adds),
            "HDEL" or "SREM" or "ZREM" => ForParts(call, FirstAfterKey, step: 1, WriteEffect.Replaces),
            "SADD" => ForParts(call, FirstAfterKey, step: 1, WriteEffect.Adds),
            "ZINCRBY" => ForParts(call, FirstAfterKey + 1, step: 2, WriteEffect.Adds),
            "ZADD" => ForScoredMembers(call),
            _ => null,
        };

    private static WriteScope ForScoredMembers(CommandCall call)
    {
        // Options consist of letters, and so does an infinite score.
        var firstScore = FirstAfterKey;
        while (firstScore < call.Count && call[firstScore] is [>= (byte)'A', ..] && !call.Is(firstScore, "inf"))
            firstScore++;
        return ForParts(call, firstScore + 1, step: 2, firstScore == FirstAfterKey ? WriteEffect.Replaces : WriteEffect.Unknown);
    }

    private static WriteScope ForParts(CommandCall call, int first, int step, WriteEffect effect)
    {
        var count = (call.Count - first + step - 1) / step;
        if (count is < 1 or > WriteScope.MaxParts)
            return WriteScope.Joint;
        var parts = new WritePart[count];
        for (var i = 0; i < count; i++)
            parts[i] = new WritePart(XxHash32.HashToUInt32(call[first + (i * step)]), effect);
        return new WriteScope(WriteEffect.Adds, parts) { IsJoint = count > 1 };
    }
}
