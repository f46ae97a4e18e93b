using Firecloud.Client;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Sends random commands, scripts and forged requests that try to use up the reserve of a full store.</summary>
internal sealed class ReserveWorkload(Random random, RespTestClient redis, FirecloudClient client)
{
    public const int KeyCount = 100;
    public const int ValueBytes = 40_000;

    private const string PopAndStore = "redis.call('LPOP', KEYS[1]) return redis.call('SET', KEYS[2], ARGV[1])";
    private const string PopAndAdd = "redis.call('RPOP', KEYS[1]) return redis.call('HSET', KEYS[2], ARGV[1], ARGV[2])";

    /// <summary>Returns text that does not compress.</summary>
    public static string CreateText(Random random, int length = ValueBytes) =>
        Convert.ToBase64String(CreateBytes(random, length * 3 / 4));

    public Task RunStepAsync()
    {
        var stored = $"key-{random.Next(KeyCount)}";
        var name = CreateText(random, 200);
        var absent = new Key(name);
        var text = CreateText(random);
        var put = Operation.Put(CreateBytes(random, ValueBytes));
        var slot = TransactionKeys.ForSlot((ulong)random.NextInt64());
        return random.Next(14) switch
        {
            0 => redis.ExecuteAsync("EXPIRE", stored, "3600"),
            1 => redis.ExecuteAsync("GETEX", stored, "EX", "3600"),
            2 => redis.ExecuteAsync("RPOPLPUSH", "list", name),
            3 => redis.ExecuteAsync("EVAL", PopAndStore, "2", "list", name, text),
            4 => redis.ExecuteAsync("EVAL", PopAndAdd, "2", "list", "hash", name, text),
            5 => redis.PipelineAsync(["LPOP", "list"], ["APPEND", stored, "x"], ["DEL", name]),
            6 => SendAsync(absent, put with { FreesSpace = true }),
            7 => SendAsync(absent, put, isRetry: true),
            8 => SendAsync(new Key(stored), Operation.Fence, isRetry: true),
            9 => SendAsync(absent, Operation.Delete()),
            10 => SendAsync(slot, Operation.Put([.. new CommitRecord(1, []).Encode(), .. put.Value!])),
            11 => SendAsync(TransactionKeys.ForBackupList(random.Next(HashSlots.Count), HashSlots.Count), put),
            12 => SendAsync(new PageAddress(absent, 1, 1).ToKey(), put with { FreesSpace = true }),
            _ => FinishWithoutCommitAsync(random.Next(2) == 0 ? absent : new Key(stored), put.Value!),
        };
    }

    private static byte[] CreateBytes(Random random, int length)
    {
        var bytes = new byte[length];
        random.NextBytes(bytes);
        return bytes;
    }

    private async Task FinishWithoutCommitAsync(Key key, byte[] value)
    {
        var id = new TransactionId((ulong)random.NextInt64(), 1);
        await SendAsync(key, TransactionStep.CreateLock(new TransactionLock(id, RecordVersion.None, 1, TimeoutMs: 200), 1));
        await SendAsync(key, TransactionStep.CreateFinish(id, new(key, default, value, ValueKind.String, 0, 0)));
    }

    private async Task<OperationResult> SendAsync(Key key, Operation operation, bool isRetry = false)
    {
        // A current version proves to the owner that no earlier attempt was applied.
        var floor = isRetry ? (await SendAsync(key, TransactionStep.WaitingPeek)).Chosen : RecordVersion.None;
        var id = new RequestId((ulong)random.NextInt64(), 1);
        var call = new PendingCall(key, operation, timeoutMs: 500) { RetryOf = isRetry ? (id, floor) : null };
        client.Operations.Connection.Store.Submit(call);
        return await call.Task;
    }
}
