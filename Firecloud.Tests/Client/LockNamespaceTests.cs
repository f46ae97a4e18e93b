using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests that all protocols share one namespace of locks, which is separate from the data keys.</summary>
public sealed class LockNamespaceTests : IAsyncLifetime
{
    private const string Name = "order:1";
    private const int MaxKeyBytes = 40;
    private static readonly LockOptions NoWait = new() { Wait = TimeSpan.Zero, Lease = TimeSpan.FromHours(1) };
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);

    private InProcessCluster _cluster = null!;
    private FirecloudClient _client = null!;

    public async Task InitializeAsync()
    {
        var settings = $"firecloud.limits.key = {MaxKeyBytes} B\nfirecloud.http.listen = \"127.0.0.1:0\"";
        _cluster = await InProcessCluster.StartWithRespAsync("", settings, [1]);
        _client = await FirecloudClient.ConnectAsync(_cluster.GetEndpoint(0));
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task Lock_is_independent_of_the_data_key_with_the_same_name()
    {
        await using var redis = await _cluster.ConnectAsync();
        Assert.Equal("+OK", await redis.ExecuteAsync("SET", Name, "data"));
        await using var held = await LockAsync(Name);
        Assert.Equal("\"data\"", await redis.ExecuteAsync("GET", Name));
        string[][] writes =
        [
            ["SET", Name, "other"],
            ["DEL", Name],
            ["SET", Name, "data"],
            ["FLUSHALL"],
        ];
        foreach (var write in writes)
        {
            Assert.Matches("^(\\+OK|:1)$", await redis.ExecuteAsync(write));
            Assert.Equal("nil", await redis.ExecuteAsync("FIRECLOUD.LOCK", Name, "me", "60000"));
        }
        Assert.Equal("+OK", await redis.ExecuteAsync("SET", Name, "kept"));
        await held.DisposeAsync();
        Assert.Equal("\"kept\"", await redis.ExecuteAsync("GET", Name));
    }

    [Fact]
    public async Task Redis_lock_command_returns_after_the_keys_of_the_previous_holder_are_gone()
    {
        await using var redis = await _cluster.ConnectAsync();
        await using var previous = await LockAsync(Name);
        await _client.PutAsync("address", "previous", Expiry.With(previous));
        await _client.DeleteAsync(StoreKey.ForLock(Name));

        Assert.Matches("^\"\\w{58}\"$", await redis.ExecuteAsync("FIRECLOUD.LOCK", Name, "me", "60000"));

        Assert.Equal("nil", await redis.ExecuteAsync("GET", "address"));
    }

    [Fact]
    public async Task Redis_lock_command_blocks_other_holders_for_the_requested_duration()
    {
        await using var redis = await _cluster.ConnectAsync();
        foreach (var (command, seconds) in new[] { ("FIRECLOUD.LOCK", 100), ("FIRECLOUD.RENEW", 200) })
        {
            Assert.Matches("^\"\\w{58}\"$", await redis.ExecuteAsync(command, Name, "me", $"{seconds * 1000}"));
            Assert.Null(await _client.TryLockAsync(Name, NoWait));
            var entry = (await _client.GetAsync(StoreKey.ForLock(Name)))!;
            Assert.Equal("me", Encoding.UTF8.GetString(entry.Value.Span));
            Assert.InRange((entry.ExpiresAt!.Value - DateTimeOffset.UtcNow).TotalSeconds, seconds - 20, seconds + 1);
        }
        Assert.Equal(":1", await redis.ExecuteAsync("FIRECLOUD.UNLOCK", Name, "me"));
        await using var held = await LockAsync(Name);
    }

    [Fact]
    public async Task Holder_name_starts_with_the_host_and_the_process_ID()
    {
        await using var held = await LockAsync(Name);
        var holder = (await _client.GetAsync(StoreKey.ForLock(Name)))!.Text;
        Assert.StartsWith($"{Environment.MachineName} pid {Environment.ProcessId} ", holder, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Held_lock_is_absent_from_listings_exports_and_backups()
    {
        await using var redis = await _cluster.ConnectAsync();
        await using var held = await LockAsync(Name);
        Assert.Empty(await _client.KeysAsync().ToListAsync());
        Assert.Equal("[]", await redis.ExecuteAsync("KEYS", "*"));
        Assert.EndsWith(", []]", await redis.ExecuteAsync("SCAN", "0", "COUNT", "1000"), StringComparison.Ordinal);
        Assert.Equal("nil", await redis.ExecuteAsync("RANDOMKEY"));
        var web = await _cluster.StartWebServerAsync(0);
        using var http = new HttpClient();
        Assert.DoesNotContain(Name, await http.GetStringAsync($"http://{web.Address}/api/v1/keys"), StringComparison.Ordinal);
        Assert.Equal(0, await FirecloudLines.ExportAsync(_client, Stream.Null));
        var backup = await FirecloudBackup.BackupAsync(_client, Path.Combine(Path.GetTempPath(), Path.GetRandomFileName()));
        File.Delete(backup.File);
        Assert.Equal(0, backup.Records);
    }

    [Fact]
    public async Task Lock_is_reported_to_a_watch_of_that_lock_but_not_to_prefix_watches()
    {
        await using var subscriber = await _cluster.ConnectAsync();
        await subscriber.ExecuteAsync("PSUBSCRIBE", "__keyspace@0__:*");
        using var timeout = new CancellationTokenSource(Timeout);
        await using var allKeys = _client.WatchAsync().GetAsyncEnumerator(timeout.Token);
        Assert.Equal(WatchEventKind.CaughtUp, (await NextAsync(allKeys)).Kind);

        await using var held = await LockAsync(Name);
        await using var oneLock = _client.WatchKeyAsync(StoreKey.ForLock(Name)).GetAsyncEnumerator(timeout.Token);
        Assert.Equal(WatchEventKind.Set, (await NextAsync(oneLock)).Kind);
        await held.DisposeAsync();
        while ((await NextAsync(oneLock)).Kind != WatchEventKind.Deleted)
        {
            // When this loop ends, the node has published the lock's release, so any lock event would precede the next write.
        }

        await _client.PutAsync("marker", "value");
        Assert.Equal("marker", (await NextAsync(allKeys)).Key.Text);
        Assert.EndsWith(":marker\", \"set\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);

        static async Task<WatchEvent> NextAsync(IAsyncEnumerator<WatchEvent> events)
        {
            Assert.True(await events.MoveNextAsync());
            return events.Current;
        }
    }

    [Fact]
    public async Task Data_operations_are_refused_on_the_key_that_stores_a_lock()
    {
        await using var redis = await _cluster.ConnectAsync();
        await using var held = await LockAsync(Name);
        var key = Encoding.UTF8.GetString(LockNames.ToKey(Encoding.UTF8.GetBytes(Name)));
        Assert.Equal(ReservedKeys.Error, Assert.IsType<Refused<bool>>(await _client.DeleteAsync(key).AsResult()).Message);
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => _client.GetManyAsync([key]));
        Assert.Throws<ArgumentException>(() => _client.WatchKeyAsync(key));
        Assert.Contains(ReservedKeys.Error, await redis.ExecuteAsync("DEL", key), StringComparison.Ordinal);
        Assert.Equal("nil", await redis.ExecuteAsync("FIRECLOUD.LOCK", Name, "me", "60000"));
    }

    [Theory, InlineData("GET #"), InlineData("MSET a 1 # 2"), InlineData("RPUSH # a"), InlineData("FIRECLOUD.LOCK # me 1000")]
    public async Task Keys_and_lock_names_with_the_database_prefix_are_refused(string command)
    {
        await using var redis = await _cluster.ConnectAsync();
        var words = command.Replace("#", "\0db\01\0a", StringComparison.Ordinal).Split(' ');
        Assert.Contains(DatabaseKeys.Error, await redis.ExecuteAsync(words), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(0, typeof(ArgumentException), "The lock name is empty.")]
    [InlineData(
        MaxKeyBytes + 1,
        typeof(FirecloudRefusedException),
        "The lock name has 41 bytes, but the limit is 40 (firecloud.limits.key)."
    )]
    public async Task Lock_is_refused_when_its_name_is_empty_or_too_long(int length, Type exceptionType, string expectedError)
    {
        var name = new string('n', length);
        await using var local = FirecloudClient.For(_cluster.System(0));
        foreach (var client in new[] { _client, local })
        {
            var error = await Assert.ThrowsAsync(exceptionType, () => client.LockAsync(name).WaitAsync(Timeout));
            Assert.Contains(expectedError, error.Message, StringComparison.Ordinal);
        }
        await using var redis = await _cluster.ConnectAsync();
        Assert.Contains(expectedError, await redis.ExecuteAsync("FIRECLOUD.LOCK", name, "me", "1000"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Lock_is_acquired_and_watched_when_its_name_has_the_maximum_length()
    {
        var name = new string('n', MaxKeyBytes);
        await using var held = await LockAsync(name);
        Assert.True(await _client.DeleteAsync(StoreKey.ForLock(name)));
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(Timeout, held.Lost));
    }

    private Task<IFirecloudLock> LockAsync(string name) => _client.LockAsync(name, NoWait);
}
