using Firecloud.Client;
using static Firecloud.Tests.MultiNode.LateWrites.Step;

namespace Firecloud.Tests.MultiNode.LateWrites;

/// <summary>A write that reaches only the master's replica, and what its client does after the unknown outcome.</summary>
/// <param name="Key">The key, which also names the case. A case may use a second key with the suffix 2.</param>
/// <param name="Given">Creates the initial state from absent keys.</param>
/// <param name="Write">The interrupted write.</param>
/// <param name="Settle">The write that the client sends to another node, and its expected result.</param>
/// <param name="Read">A read that would reveal the interrupted write, and its expected result after the settling write.</param>
internal sealed record LateWriteCase(
    string Key,
    Step Given,
    Step Write,
    (Step Step, string Result) Settle,
    (Step Step, string Result) Read
);

/// <summary>Applies each recipe of "Handling an unknown outcome" in docs/concepts/guarantees.md to each kind of write.</summary>
internal static class LateWriteCases
{
    private const string LockCommand = "FIRECLOUD.LOCK @ me 3600000";
    private const string RenewCommand = "FIRECLOUD.RENEW @ me 3600000";
    private const string UnlockCommand = "FIRECLOUD.UNLOCK @ me";

    private static readonly LockOptions LongLease = new() { Lease = TimeSpan.FromHours(1), Wait = TimeSpan.Zero };

    // A collection with these elements is stored as a tree.
    private static readonly string[] Elements = [.. Enumerable.Range(0, 100).Select(i => $"{i}".PadLeft(200, 'e'))];
    private static readonly string LargeSet = $"SADD @ {string.Join(' ', Elements)}";
    private static readonly string LargeHash = $"HSET @ {string.Join(' ', Elements.Select(field => $"{field} v"))}";

    private static readonly (Step, string) IsAbsent = ("EXISTS @ @2", ":0");
    private static readonly (Step, string) IsOld = ("GET @", "\"old\"");
    private static readonly (Step, string) IsUnlocked = (RenewCommand, "nil");
    private static readonly Step Put = Call((client, key) => client.PutAsync(key, "late"));
    private static readonly Step PutBoth = Call(
        (client, key) => client.ExecuteAsync(new Txn().Then(TxnOperation.Put(key, "late"), TxnOperation.Put($"{key}2", "late")))
    );

    public static IReadOnlyList<LateWriteCase> All { get; } =
    [.. Overwrites, .. Removals, .. FailedConditions, .. Groups, .. Locks];

    private static LateWriteCase[] Overwrites =>
        [
            new("repeated", None, "SET @ v", ("SET @ v", "+OK"), ("GET @", "\"v\"")),
            new("newer", "SET @ old", "SET @ late", ("SET @ new", "+OK"), ("GET @", "\"new\"")),
            new("same", "SET @ old", "SET @ late", ("SET @ old", "+OK"), IsOld),
            new("member-kept", "SADD @ ann bob", "SREM @ bob", ("SADD @ bob", ":0"), ("SCARD @", ":2")),
            new("score-kept", "ZADD @ 1 ann", "ZADD @ 2 ann", ("ZADD @ 1 ann", ":0"), ("ZSCORE @ ann", "\"1\"")),
        ];

    private static LateWriteCase[] Removals =>
        [
            new("string", None, "SET @ late", ("DEL @", ":0"), IsAbsent),
            new("getdel", None, "SET @ late", ("GETDEL @", "nil"), IsAbsent),
            new("expiring", None, "SET @ late EX 3600", ("DEL @", ":0"), IsAbsent),
            new("expiration", "SET @ old", "EXPIRE @ 3600", ("PERSIST @", ":0"), ("TTL @", ":-1")),
            new("new-set", None, "SADD @ bob", ("SREM @ bob", ":0"), IsAbsent),
            new("set", "SADD @ ann", "SADD @ bob", ("SREM @ bob", ":0"), ("SISMEMBER @ bob", ":0")),
            new("hash", "HSET @ ann 1", "HSET @ bob 1", ("HDEL @ bob", ":0"), ("HEXISTS @ bob", ":0")),
            new("sorted-set", "ZADD @ 1 ann", "ZADD @ 2 bob", ("ZREM @ bob", ":0"), ("ZCARD @", ":1")),
            new("new-list", None, "RPUSH @ bob", ("LREM @ 0 bob", ":0"), IsAbsent),
            new("list", "RPUSH @ ann", "RPUSH @ bob", ("LREM @ 0 bob", ":0"), ("LLEN @", ":1")),
            new("large-set", LargeSet, "SADD @ bob", ("SREM @ bob", ":0"), ("SISMEMBER @ bob", ":0")),
            new("large-hash", LargeHash, "HSET @ bob 1", ("HDEL @ bob", ":0"), ("HEXISTS @ bob", ":0")),
            new("large-expiration", LargeSet, "EXPIRE @ 3600", ("PERSIST @", ":0"), ("TTL @", ":-1")),
            new("large-deleted", LargeSet, "DEL @", ($"SADD @ {Elements[0]}", ":0"), ("SCARD @", ":100")),
            new("library", None, Put, (Call((client, key) => client.DeleteAsync(key)), "False"), IsAbsent),
            new(
                "library-hash",
                "HSET @ ann 1",
                Call((client, key) => client.HashSetAsync(key, "bob", "1")),
                (Call((client, key) => client.HashDeleteAsync(key, "bob")), "False"),
                ("HEXISTS @ bob", ":0")
            ),
        ];

    private static LateWriteCase[] FailedConditions =>
        [
            new("if-exists", None, "SET @ late", ("SET @ new XX", "nil"), IsAbsent),
            new("if-absent", "SET @ old", "DEL @", ("SET @ new NX", "nil"), IsOld),
            new("if-version", "SET @ old", "SET @ late", ("FIRECLOUD.CAS @ none new", "nil"), IsOld),
            new("counter", "SET @ 5", "INCR @", ("SET @ 0 NX GET", "\"5\""), ("GET @", "\"5\"")),
            new("counter-repeated", "SET @ 5", "INCR @", ("SET @ 0 NX GET; INCR @", "\"5\"; :6"), ("GET @", "\"6\"")),
            new(
                "library-counter",
                "SET @ 5",
                Call((client, key) => client.IncrementAsync(key)),
                (Call(async (client, key) => (await client.CompareAndSetAsync(key, "never", "0")).Current?.Text), "5"),
                ("GET @", "\"5\"")
            ),
        ];

    // Each kind of group is the interrupted write in one case, and settles a direct write in another.
    private static LateWriteCase[] Groups =>
        [
            new("pipeline", None, "SET @ late; SET @2 late", ("DEL @", ":0"), IsAbsent),
            new("by-pipeline", None, "SET @ late", ("DEL @; DEL @2", ":0; :0"), IsAbsent),
            new("by-pipeline-of-one-key", None, "SET @ late", ("DEL @; GET @", ":0; nil"), IsAbsent),
            new("mset", None, "MSET @ late @2 late", ("DEL @ @2", ":0"), IsAbsent),
            new("by-several-keys", None, "SET @ late", ("DEL @ @2", ":0"), IsAbsent),
            new("multi", None, "MULTI; SET @ late; SADD @2 bob; EXEC", ("DEL @", ":0"), IsAbsent),
            new("by-multi", None, "SET @ late", ("MULTI; DEL @; DEL @2; EXEC", "+OK; +QUEUED; +QUEUED; [:0, :0]"), IsAbsent),
            new(
                "by-multi-that-writes",
                None,
                "SET @ late",
                ("MULTI; DEL @; SET @2 v; EXEC", "+OK; +QUEUED; +QUEUED; [:0, +OK]"),
                ("GET @", "nil")
            ),
            new("script", None, "EVAL return(redis.call('SET',KEYS[1],'late')) 1 @", ("DEL @", ":0"), IsAbsent),
            new("by-script", None, "SET @ late", ("EVAL return(redis.call('DEL',KEYS[1])) 1 @", ":0"), IsAbsent),
            new("undeclared", None, "EVAL return(redis.call('SET','@','late')) 0", ("DEL @", ":0"), IsAbsent),
            new("by-undeclared", None, "SET @ late", ("EVAL return(redis.call('DEL','@')) 0", ":0"), IsAbsent),
            new("transaction", None, PutBoth, ("DEL @", ":0"), IsAbsent),
            new("by-transaction", None, Put, (Execute(key => new Txn().Then(TxnOperation.Delete(key))), "True"), IsAbsent),
            new(
                "by-failed-transaction",
                None,
                Put,
                (Execute(key => new Txn().If(TxnCondition.ValueEquals(key, "late")).Then(TxnOperation.Delete(key))), "False"),
                IsAbsent
            ),
            new("by-delegate", None, Put, (Call(DeleteInTransactionAsync), "True"), IsAbsent),
        ];

    private static LateWriteCase[] Locks =>
        [
            new("lock-renewed", UnlockCommand, LockCommand, (RenewCommand, "nil"), IsUnlocked),
            new("lock-released", UnlockCommand, LockCommand, (UnlockCommand, ":0"), IsUnlocked),
            // Redis lock libraries release their lock with such a script.
            new(
                "lock-by-script",
                None,
                "SET @ me NX EX 3600",
                ("EVAL return(redis.call('GET',KEYS[1])=='me')and(redis.call('DEL',KEYS[1]))or(0) 1 @", ":0"),
                IsAbsent
            ),
            new("lock-failed", None, Call((client, key) => LockAsync(client, key, default)), (None, ""), IsReleased),
            new("lock-cancelled", None, Call(LockAndCancelAsync), (None, ""), IsReleased),
        ];

    // The client of a failed acquisition releases the lock in the background, so this step waits for the lock.
    private static (Step, string) IsReleased => (Call((client, key) => LockAsync(client, key, default, waitSeconds: 20)), "True");

    private static Step Execute(Func<string, Txn> create) =>
        Call(async (client, key) => (await client.ExecuteAsync(create(key))).Succeeded);

    private static Task<bool> DeleteInTransactionAsync(FirecloudClient client, string key) =>
        client.TransactAsync(async transaction =>
        {
            var isAbsent = await transaction.GetAsync(key) is null;
            transaction.Delete(key);
            return isAbsent;
        });

    private static async Task<bool> LockAsync(FirecloudClient client, string name, CancellationToken stop, int waitSeconds = 0)
    {
        await using var held = await client.TryLockAsync(name, LongLease with { Wait = TimeSpan.FromSeconds(waitSeconds) }, stop);
        return held is not null;
    }

    private static async Task<string> LockAndCancelAsync(FirecloudClient client, string name)
    {
        using var cancellation = new CancellationTokenSource(TimeSpan.FromSeconds(1));
        try
        {
            return $"{await LockAsync(client, name, cancellation.Token)}";
        }
        catch (OperationCanceledException)
        {
            return Step.Unknown;
        }
    }
}
