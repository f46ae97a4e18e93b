using Firecloud.Actors.Access;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Backup;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that a user with backup rights can take backups and change nothing.</summary>
[Trait("Category", "Extended")]
public sealed class BackupUserTests : IDisposable
{
    private const string Settings = $$"""
        firecloud.security {
          secrets = ["{{TestSecrets.Members}}"]
          client-secrets = [
            { name = backup, secret = "{{TestSecrets.Clients}}" }
            { name = writer, secret = "{{TestSecrets.Other}}" }
          ]
          users = ["backup - backup", "writer - write"]
        }
        """;

    private static readonly TimeSpan DropTimeout = TimeSpan.FromMilliseconds(500);

    private readonly WorkDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Backup_user_saves_the_values_and_trees_of_all_cells()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: $"{Settings}\n{TestCells.FastMoves}", spares: 4);
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        await using var admin = await ConnectAsync(cluster, TestSecrets.Members);
        for (var i = 0; i < 40; i++)
            await admin.PutAsync($"k{i}", new byte[500_000]);
        await TreeSamples.ImportAsync(admin, TreeSamples.Create("tree", ValueKind.HashTree, 20_000));
        await using var client = await ConnectAsync(cluster, TestSecrets.Clients);

        var summary = await FirecloudBackup.BackupAsync(client, _directory.Path);

        Assert.Empty(summary.CorruptKeys);
        Assert.Equal(41, FirecloudBackup.Verify(summary.File).Records);
        var time = await admin.RunAsync(LastBackup.Key.Bytes, Operation.Get, Polling.Timeout, default);
        Assert.Equal(summary.Header.Begun.ToUnixTimeMilliseconds(), LastBackup.DecodeUnixMs(time.Value));
    }

    [Fact]
    public async Task Backup_user_cannot_write_restore_or_act_as_a_member()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        await cluster.PutAsync(0, "k", "v");
        await using var client = await ConnectAsync(cluster, TestSecrets.Clients);
        var file = (await FirecloudBackup.BackupAsync(client, _directory.Path)).File;
        Func<Task>[] changes =
        [
            () => client.PutAsync("k", "changed"),
            () => client.DeleteAsync("k"),
            () => client.DeletePrefixAsync("k"),
            () => client.LockAsync("k"),
            () => FirecloudBackup.RestoreAsync(client, file, overwrite: true, ignoreVersions: true),
        ];
        foreach (var change in changes)
            Assert.Equal(RefusalReason.PermissionDenied, (await Assert.ThrowsAsync<FirecloudRefusedException>(change)).Reason);
        foreach (var (key, operation) in GetForbiddenRequests(client.Transactions.Context.Shards))
        {
            var result = await client.RunAsync(
                new StoreKey(key.Bytes) { IsInternal = true },
                operation,
                Polling.Timeout,
                default
            );
            Assert.True(result.Reason == RefusalCode.PermissionDenied, $"{operation.Kind} of {key}: {result.Message}");
        }

        var raiseEpoch = new MemberRequest(MembershipCommand.RaiseEpoch, "", "", 1000);
        foreach (var actor in new[] { ActorNames.Master, ActorNames.Clients })
            await AssertDroppedAsync(client, cluster, actor, raiseEpoch);
        var forward = new ForwardRequest(cluster.GetEndpoint(0), Codec.AnyCluster.Encode(raiseEpoch));
        await AssertDroppedAsync(client, cluster, ActorNames.Clients, forward);
        Assert.Equal(1u, (await ClusterView.FetchAsync(client, default)).Configuration.Epoch);
        Assert.Equal("v", (await client.GetAsync("k"))!.Text);
    }

    // The client library refuses to send these requests, but a modified client could.
    [Fact]
    public async Task Backup_user_cannot_delete_the_time_of_the_last_backup_or_write_the_configuration()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        await using var client = await ConnectAsync(cluster, TestSecrets.Clients);
        Request[] requests =
        [
            Make.Request(1, Operation.Delete(), key: LastBackup.Key),
            Make.Request(2, Operation.Put([1]), key: ConfigurationRecord.Key),
        ];

        var batch = new RequestBatch(requests[0].Id.Client, Serial: 1, requests);
        var response = await client.Nodes.RequestAsync(cluster.GetEndpoint(0), ActorNames.Clients, batch, Polling.Timeout);

        var replies = Assert.IsType<ReplyBatch>(response).Replies;
        Assert.Equal([ReplyStatus.Denied, ReplyStatus.Denied], replies.Select(reply => reply.Status));
    }

    [Fact]
    public async Task User_with_write_rights_cannot_take_a_backup_or_a_snapshot()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        await using var client = await ConnectAsync(cluster, TestSecrets.Other);

        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            FirecloudBackup.BackupAsync(client, _directory.Path)
        );

        Assert.Contains("user writer may not take backups", refusal.Message, StringComparison.Ordinal);
        var probe = new SnapshotRequest(SnapshotStep.Probe, 1, 0, KeyInterval.ForPrefix([1]));
        foreach (var actor in new[] { ActorNames.Replica, ActorNames.Clients })
            await AssertDroppedAsync(client, cluster, actor, probe);
    }

    private static (Key, Operation)[] GetForbiddenRequests(int shards)
    {
        var list = TransactionKeys.ForBackupList(0, shards);
        var set = new Update { Change = UpdateChange.Set, Expiry = ExpiryRule.At };
        return
        [
            (LastBackup.Key, LastBackup.CreateWrite(DateTimeOffset.UtcNow.AddHours(2).ToUnixTimeMilliseconds())),
            (list, Operation.Put([1])),
            (list, Register(1, RunningBackup.LifetimeMs + 1)),
            (list, Register(BackupRights.MaxListBytes + 1, RunningBackup.LifetimeMs)),
            (TransactionKeys.ForBackupList(1, 2 * shards), Register(1, RunningBackup.LifetimeMs)),
            (TransactionKeys.ForSlot(1), Operation.Put([1])),
        ];

        Operation Register(int bytes, long leaseMs) => Operation.FromUpdate(set, new byte[bytes]).WithExpiryOf(0, leaseMs);
    }

    private static Task<FirecloudRefusedException> AssertDroppedAsync(
        FirecloudClient client,
        InProcessCluster cluster,
        string actor,
        object request
    ) =>
        Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            client.Nodes.RequestAsync(cluster.GetEndpoint(0), actor, request, DropTimeout)
        );

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster, string secret) =>
        FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], new FirecloudClientOptions { Secret = secret });
}
