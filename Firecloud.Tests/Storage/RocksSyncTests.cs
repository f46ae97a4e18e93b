// Tests when writes become durable, and how the store behaves after a sync fails.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Storage;

public sealed class RocksSyncTests(ITestOutputHelper output) : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public async Task Store_rejects_a_sync_of_new_writes_while_another_sync_is_in_flight()
    {
        var store = _fixture.Open();
        using var disk = new SemaphoreSlim(0);
        store.BeforeWrite = disk.Wait;
        store.SetPromised(0, Make.Ballot(1));
        var first = store.SyncAsync().AsTask();
        // Nothing was written since the first sync started, so this call waits for the first sync.
        var joined = store.SyncAsync().AsTask();
        Assert.False(joined.IsCompleted);
        store.SetPromised(0, Make.Ballot(2));
        Assert.True(store.IsDirty);
        await Assert.ThrowsAsync<InvariantViolationException>(async () => await store.SyncAsync());
        disk.Release(2);
        await Task.WhenAll(first, joined);
        await store.SyncAsync();
        _fixture.Crash();
        Assert.Equal(Make.Ballot(2), _fixture.Open().GetPromised(0));
    }

    [Fact]
    public async Task Store_fails_all_further_operations_after_a_sync_fails()
    {
        var store = _fixture.Open();
        store.SetPromised(0, Make.Ballot(1));
        await store.SyncAsync();
        store.SetPromised(0, Make.Ballot(2));
        store.BeforeWrite = () => throw new IOException("No space left on device");
        var failure = await Assert.ThrowsAsync<StoreFailedException>(async () => await store.SyncAsync());
        Assert.Contains("No space left on device", failure.Message, StringComparison.Ordinal);
        Assert.Contains(_fixture.DataDirectory, failure.Message, StringComparison.Ordinal);
        store.BeforeWrite = null;
        var (key, shard) = (Make.Key, StoreFixture.ShardOf(Make.Key));
        Action[] operations =
        [
            () => store.Get(shard, key),
            () => store.DiscardRecord(shard, key),
            () => store.Replace(shard, key, default, new(StoreFixture.Value(1, "a"), false)),
            () => store.GetPromised(0),
            () => store.SetPromised(0, Make.Ballot(3)),
            () => store.GetPurgeWatermark(0),
            () => store.RaisePurgeWatermark(0, Make.Version(1, 1)),
            () => store.GetKeys(0),
            () => store.GetKeys(0, 0),
            () => _ = store.GetRange(KeyInterval.All, false, 1).ToList(),
            () => store.GetLeafHash(0, 0),
            () => store.GetTombstones(1),
            () => store.CrashVector = new(4),
            () => _ = store.Count,
            () => _ = store.IsDirty,
            () => store.Identity = new StoreIdentity(1),
        ];
        Assert.All(operations, operation => Assert.Throws<StoreFailedException>(operation));
        await Assert.ThrowsAsync<StoreFailedException>(async () => await store.SyncAsync());
        store.Dispose();
        Assert.Throws<ObjectDisposedException>(() => store.Count);
        Assert.Equal(Make.Ballot(1), _fixture.Open().GetPromised(0));
    }

    [Fact]
    public async Task SyncThread_does_not_run_queued_work_after_being_disposed_from_its_own_thread()
    {
        var thread = new SyncThread();
        using var gate = new ManualResetEventSlim();
        var (ran, second) = (false, Task.CompletedTask);
        var disposed = thread
            .RunAsync(gate.Wait)
            .ContinueWith(
                _ =>
                {
                    // This continuation runs on the sync thread, so the work item below is still queued when Dispose is called.
                    second = thread.RunAsync(() => ran = true);
                    thread.Dispose();
                },
                CancellationToken.None,
                TaskContinuationOptions.ExecuteSynchronously,
                TaskScheduler.Default
            );
        gate.Set();
        await disposed;
        await Assert.ThrowsAsync<ObjectDisposedException>(() => second);
        Assert.False(ran);
    }

    // Set FIRECLOUD_STORE_KEYS=1000000 to use this test as a benchmark. The printed timings are informational only.
    [Fact]
    public async Task Store_opens_without_reading_any_records()
    {
        var keys = int.TryParse(Environment.GetEnvironmentVariable("FIRECLOUD_STORE_KEYS"), out var configuredKeys)
            ? configuredKeys
            : 5_000;
        const int batch = 500;
        var options = _fixture.Options with { BlockCacheBytes = 64 << 20, WriteBufferBytes = 32 << 20, ReserveBytes = 96 << 20 };
        var store = _fixture.Open(options);
        var stopwatch = System.Diagnostics.Stopwatch.StartNew();
        for (var i = 0; i < keys; i++)
        {
            StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value((ulong)i + 1, new string('v', 100)));
            if (i % batch == batch - 1)
                await store.SyncAsync();
        }
        await store.SyncAsync();
        output.WriteLine($"{keys} puts of 100 B, {batch} per sync: {stopwatch.Elapsed.TotalSeconds:f1} s");
        store.Dispose();
        stopwatch.Restart();
        store = _fixture.Open(options);
        output.WriteLine($"Time to open after a clean shutdown: {stopwatch.Elapsed.TotalMilliseconds:f0} ms");
        Assert.Equal(keys, store.Count);
        Assert.Equal(0, store.RecordsRead);
        _fixture.Crash();
        stopwatch.Restart();
        Assert.Equal(keys, _fixture.Open(options with { DataDirectory = _fixture.DataDirectory }).Count);
        output.WriteLine($"Time to open after a crash: {stopwatch.Elapsed.TotalMilliseconds:f0} ms");
        stopwatch.Restart();
        for (var i = 0; i < 200; i++)
        {
            StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value((ulong)(keys + i), "one"));
            await store.SyncAsync();
        }
        output.WriteLine($"Throughput with one put per sync: {200 / stopwatch.Elapsed.TotalSeconds:f0} puts per second");
    }
}
