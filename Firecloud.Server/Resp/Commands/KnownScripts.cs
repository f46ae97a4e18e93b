// Firecloud does not execute Lua. Instead, it recognizes the few scripts that common lock libraries send and maps each of them to
// an equivalent operation. A script is matched by its text, ignoring whitespace, semicolons and the style of quotes. After a
// client has sent the text, the script can also be invoked by its SHA-1 hash.
using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// The operation that a recognized Lua script performs on a lock key. The script's first argument identifies the lock holder.
/// </summary>
internal enum KnownScript
{
    /// <summary>
    /// Deletes the key if its value equals the first argument. The script returns 1 if the key was deleted, and 0 otherwise.
    /// </summary>
    DeleteIfEqual,

    /// <summary>
    /// Sets the key's time to live if the key's value equals the first argument. The second argument is the time to live in
    /// milliseconds. The script returns 1 on success, and 0 otherwise.
    /// </summary>
    ExpireIfEqual,

    /// <summary>
    /// Acts like <see cref="ExpireIfEqual"/>, but creates the key if it does not exist. The script returns -1 if the key has a
    /// different value.
    /// </summary>
    ExpireOrSet,
}

/// <summary>Recognizes the supported Lua scripts by their text or SHA-1 hash.</summary>
internal static class KnownScripts
{
    private const int MaxCachedHashes = 1024;
    private const int MaxScriptLength = 1024;
    private const string Get = "redis.call('get',KEYS[1])";

    private static readonly Dictionary<string, KnownScript> ByText = new()
    {
        // The lock pattern documented on redis.io, which RedLock.net also uses.
        [$"if{Get}==ARGV[1]thenreturnredis.call('del',KEYS[1])elsereturn0end"] = KnownScript.DeleteIfEqual,
        [$"if{Get}==ARGV[1]thenreturnredis.call('pexpire',KEYS[1],ARGV[2])elsereturn0end"] = KnownScript.ExpireIfEqual,
        // The release and renewal scripts of DistributedLock.Redis.
        [$"if{Get}==ARGV[1]thenreturnredis.call('del',KEYS[1])endreturn0"] = KnownScript.DeleteIfEqual,
        [$"if{Get}==ARGV[1]thenreturnredis.call('pexpire',KEYS[1],ARGV[2])endreturn0"] = KnownScript.ExpireIfEqual,
        // The release and renewal scripts of redis-py.
        [$"localtoken={Get}ifnottokenortoken~=ARGV[1]thenreturn0endredis.call('del',KEYS[1])return1"] = KnownScript.DeleteIfEqual,
        [$"localtoken={Get}ifnottokenortoken~=ARGV[1]thenreturn0endredis.call('pexpire',KEYS[1],ARGV[2])return1"] =
            KnownScript.ExpireIfEqual,
        // The lock extension script of RedLock.net.
        [
            $"localcurrentVal={Get}if(currentVal==false)thenreturnredis.call('set',KEYS[1],ARGV[1],'PX',ARGV[2])and1or0"
                + "elseif(currentVal==ARGV[1])thenreturnredis.call('pexpire',KEYS[1],ARGV[2])elsereturn-1end"
        ] = KnownScript.ExpireOrSet,
    };

    private static readonly ConcurrentDictionary<string, KnownScript> ByHash = new(StringComparer.OrdinalIgnoreCase);

    /// <summary>
    /// Recognizes a script by its text and caches its SHA-1 hash for EVALSHA. Returns null if the script is not supported.
    /// </summary>
    /// <param name="text">The script text, exactly as the client sent it.</param>
    public static (KnownScript Script, string Hash)? Find(byte[] text)
    {
        if (text.Length > MaxScriptLength || !ByText.TryGetValue(Normalize(text), out var script))
            return null;
        var hash = ComputeHash(text);
        // Bound the cache, because a client could fill it with copies of a script that differ only in whitespace. Clearing it is
        // safe, because clients resend a script after a NOSCRIPT error.
        if (ByHash.Count >= MaxCachedHashes)
            ByHash.Clear();
        ByHash[hash] = script;
        return (script, hash);
    }

    /// <summary>
    /// Returns the script with the given hexadecimal SHA-1 hash, or null if this node has not cached the script.
    /// </summary>
    public static KnownScript? FindByHash(string hash) => ByHash.TryGetValue(hash, out var script) ? script : null;

    // The Redis protocol identifies scripts by SHA-1. The hash is not used for security.
    private static string ComputeHash(byte[] text) =>
#pragma warning disable CA5350
        Convert.ToHexStringLower(SHA1.HashData(text));
#pragma warning restore CA5350

    private static string Normalize(byte[] text) =>
        string.Concat(Encoding.Latin1.GetString(text).Where(c => !char.IsWhiteSpace(c) && c != ';')).Replace('"', '\'');
}
