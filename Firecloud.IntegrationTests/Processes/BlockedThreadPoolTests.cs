using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Medallion.Threading;
using Microsoft.Extensions.Caching.Distributed;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests the client while the thread pool of its process runs nothing. The nodes are separate processes.</summary>
[Collection("Exclusive")]
public sealed class BlockedThreadPoolTests
{
    [Fact]
    public Task Synchronous_calls_succeed_and_a_lock_stays_held_while_the_pool_is_blocked() => RunAsync(blockedSeconds: 3);

    [Fact, Trait("Category", "Extended")]
    public Task Synchronous_calls_succeed_and_a_lock_stays_held_while_the_pool_is_blocked_for_20_seconds() =>
        RunAsync(blockedSeconds: 20);

    [ConditionalFact(Needs.NetworkNamespaces, Needs.TunDevice, Needs.Gcc), Trait("Category", "Soak")]
    public async Task Synchronous_calls_succeed_and_a_lock_stays_held_while_the_pool_is_blocked_in_the_zones_profile()
    {
        await using var network = await LabNetwork.CreateAsync(4, DeploymentProfile.Zones);
        await using var cluster = await ProcessCluster.StartAsync(FirecloudStore.CreateOptions(network, 4, settings: null));
        await RunAsync(cluster.Client, TimeSpan.FromSeconds(20));
    }

    [Theory, InlineData("127.0.0.1"), InlineData("localhost")]
    public async Task Client_connects_and_reconnects_while_the_pool_is_blocked(string host)
    {
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { Votes = [1] });
        var connectionString = $"{host}:{cluster.Ports[0]},operationTimeout=30s";
        ServerProcess? restarted = null;
        try
        {
            await RunWithBlockedPoolAsync(ConnectTwice);
        }
        finally
        {
            await (restarted?.KillAsync() ?? Task.CompletedTask);
        }

        // The methods of the cluster are not used for the restart, because they need the pool.
        void ConnectTwice()
        {
            using var client = FirecloudClient.Create(connectionString);
            var cache = new FirecloudCache(client, "cache:", TimeProvider.System);
            cache.SetString("key", "value");
            using var node = Process.GetProcessById(cluster.Node(0).Id);
            node.Kill();
            node.WaitForExit();
            restarted = ServerProcess.StartHost("--config", cluster.ConfigFile(0));
            Assert.Null(cache.GetString("key")); // The node keeps its data in memory.
        }
    }

    private static Task RunWithBlockedPoolAsync(Action action)
    {
        return Task.Factory.StartNew(Run, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

        void Run()
        {
            using var blocker = new PoolBlocker(TimeSpan.FromSeconds(60));
            action();
            Assert.False(blocker.HasRunOtherWork);
        }
    }

    private static async Task RunAsync(int blockedSeconds)
    {
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { Votes = [1] });
        await using var client = await FirecloudClient.ConnectAsync($"{cluster.Addresses[0]},connectTimeout=30s");
        await RunAsync(client, TimeSpan.FromSeconds(blockedSeconds));
    }

    private static async Task RunAsync(FirecloudClient client, TimeSpan duration)
    {
        var cache = new FirecloudCache(client, "cache:", TimeProvider.System);
        var locks = new FirecloudLockProvider(client, null);
        await using var held = await client.LockAsync("held", new LockOptions { Lease = duration * 0.75 });

        await RunWithBlockedPoolAsync(UseBlockedPool);

        Assert.True(held.IsHeld);

        void UseBlockedPool()
        {
            var clock = Stopwatch.StartNew();
            var sliding = new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromMinutes(1) };
            for (var i = 0; i < 100; i++)
            {
                cache.SetString($"{i}", $"value {i}", sliding);
                Assert.Equal($"value {i}", cache.GetString($"{i}"));
            }
            locks.AcquireLock("other").Dispose();
            while (clock.Elapsed < duration && !held.Lost.WaitHandle.WaitOne(100))
                Assert.Null(locks.TryAcquireLock("held"));
        }
    }

    /// <summary>Occupies every thread that the pool may have, until it is disposed or the maximum duration has passed.</summary>
    private sealed class PoolBlocker : IDisposable
    {
        private readonly TaskCompletionSource _released = new();
        private readonly int _maxWorkers;
        private readonly int _maxPortThreads;
        private readonly Task _otherWork;

        public PoolBlocker(TimeSpan maxDuration)
        {
            ThreadPool.GetMaxThreads(out _maxWorkers, out _maxPortThreads);
            ThreadPool.GetMinThreads(out var workers, out _);
            Assert.True(ThreadPool.SetMaxThreads(workers, _maxPortThreads));
            for (var i = 0; i < workers; i++)
                ThreadPool.QueueUserWorkItem(_ => _released.Task.Wait(maxDuration));
            Assert.True(SpinWait.SpinUntil(IsFull, maxDuration));
            _otherWork = Task.Run(() => { });

            static bool IsFull()
            {
                ThreadPool.GetAvailableThreads(out var available, out _);
                return available == 0;
            }
        }

        public bool HasRunOtherWork => _otherWork.IsCompleted;

        public void Dispose()
        {
            ThreadPool.SetMaxThreads(_maxWorkers, _maxPortThreads);
            _released.SetResult();
        }
    }
}
