using System.Text.Json;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Runs instances of the move-from-etcd sample through failures of themselves and of their cluster.</summary>
internal sealed class MoveFromEtcdScenario(string program, ProcessCluster cluster) : IAsyncDisposable
{
    private readonly Dictionary<string, ServerProcess> _instances = [];

    private IFirecloudClient Shop => cluster.Client.WithPrefix("shop/");

    public static async Task RunAsync(string program)
    {
        using var backups = new WorkDirectory();
        string backup;
        await using (var first = await ProcessCluster.StartAsync(onDisk: true))
        {
            await using var scenario = new MoveFromEtcdScenario(program, first);
            await scenario.InjectFailuresAsync();
            backup = (await FirecloudBackup.BackupAsync(first.Client, backups.Path)).File;
            await scenario.AssertEachOrderHasOneMailAsync();
        }
        await using var second = await ProcessCluster.StartAsync(onDisk: false, votes: [1]);
        await FirecloudBackup.RestoreAsync(second.Client, backup);
        await using var restored = new MoveFromEtcdScenario(program, second);
        Assert.Empty(await restored.ListAsync("services/"));
        Assert.Null(await restored.Shop.GetAsync("leader"));
        await restored.StartAsync("restored");
        await restored.UntilMoreMailAsync();
        await restored.AssertEachOrderHasOneMailAsync();
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var instance in _instances.Values)
            await instance.DisposeAsync();
    }

    private async Task InjectFailuresAsync()
    {
        await Task.WhenAll(StartAsync("a"), StartAsync("b"), StartAsync("c"));
        await UntilMoreMailAsync();

        var killed = await GetLeaderAsync();
        await _instances[killed].KillAsync();
        await UntilGoneAsync(killed);
        await UntilMoreMailAsync();

        var paused = await GetLeaderAsync();
        await ServerProcess.PauseAsync([_instances[paused]], pause: true);
        await UntilGoneAsync(paused);
        await UntilMoreMailAsync();
        await ServerProcess.PauseAsync([_instances[paused]], pause: false);
        await UntilRegisteredAsync(paused);

        await ServerProcess.PauseAsync([cluster.Node(0)], pause: true);
        await UntilMoreMailAsync();
        await ServerProcess.PauseAsync([cluster.Node(0)], pause: false);
        for (var node = 0; node < cluster.Count; node++)
        {
            await cluster.UntilReadyAsync();
            await cluster.RestartAsync(node);
            await UntilMoreMailAsync();
        }
        await cluster.UntilReadyAsync();
    }

    private async Task AssertEachOrderHasOneMailAsync()
    {
        await Shop.PutAsync("closed", "");
        var outbox = Shop.GetLog("outbox").As<JsonElement>();
        var end = await outbox.GetEndAsync();
        await UntilDrainedAsync(end);
        var orders = await ListAsync("orders/");
        var entries = await outbox.ReadAsync().Take(orders.Count).ToListAsync();
        Assert.Equal(end, entries[^1].Position);
        Assert.Equal(orders, entries.Select(entry => entry.Value.GetProperty("id").GetString()).Order(StringComparer.Ordinal));
        Assert.Equal(orders, await ListAsync("sent/"));
        // A position ends with the number of entries that the stream has ever had.
        Assert.EndsWith($"/{orders.Count}", await Shop.GetLog("mail").GetEndAsync(), StringComparison.Ordinal);
        var confirmed = _instances
            .Values.SelectMany(instance => instance.Log.Split('\n'))
            .Where(line => line.StartsWith("Placed ", StringComparison.Ordinal))
            .Select(line => line["Placed ".Length..].Trim());
        Assert.NotEmpty(confirmed);
        Assert.Subset(orders.ToHashSet(), confirmed.ToHashSet());
    }

    // Orders arrive at a fixed rate, so a slow machine builds up a backlog. The timeout therefore restarts with every mail.
    private async Task UntilDrainedAsync(string outboxEnd)
    {
        while (!await IsDrainedAsync())
        {
            var sent = await CountSentAsync();
            await Polling.UntilAsync(async () => await CountSentAsync() > sent || await IsDrainedAsync());
        }

        async Task<bool> IsDrainedAsync() =>
            (await Shop.GetAsync("relayed"))?.Text == outboxEnd && await Shop.GetQueue("mail").CountAsync() == 0;
    }

    private async Task<long> CountSentAsync() => await Shop.CountAsync(KeyRange.Prefix("sent/"));

    private Task StartAsync(string name)
    {
        var connection = $"{string.Join(',', cluster.Addresses)},connectTimeout=60s";
        _instances[name] = ServerProcess.Start(Command.Program("dotnet", program, connection, name));
        return UntilRegisteredAsync(name);
    }

    private Task UntilRegisteredAsync(string name) => UntilAsync(async () => await Shop.GetAsync($"services/{name}") is not null);

    private Task UntilGoneAsync(string name) =>
        UntilAsync(async () => await Shop.GetAsync($"services/{name}") is null && (await Shop.GetAsync("leader"))?.Text != name);

    private async Task<string> GetLeaderAsync()
    {
        Entry? leader = null;
        await UntilAsync(async () => (leader = await Shop.GetAsync("leader")) is not null);
        return leader!.Text;
    }

    private Task UntilMoreMailAsync()
    {
        long? first = null;
        return UntilAsync(async () =>
        {
            var count = await CountSentAsync();
            first ??= count;
            return count >= first + 10;
        });
    }

    private static Task UntilAsync(Func<Task<bool>> condition) =>
        Polling.UntilAsync(async () =>
        {
            try
            {
                return await condition();
            }
            catch (FirecloudRefusedException)
            {
                return false; // A node has just failed.
            }
        });

    private async Task<List<string>> ListAsync(string prefix) =>
        await Shop.WithPrefix(prefix).KeysAsync(KeyRange.All).Select(key => key.Text).ToListAsync();
}
