// Tests backup, restore, export and import of lists and large collections in a running cluster.
using System.IO.Pipelines;
using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Backup.TreeSamples;

namespace Firecloud.Tests.Backup;

public sealed class TreeBackupTests : IDisposable
{
    // Each element count takes a different restore path. The smallest collection fits into its B-tree root. The medium one is
    // written while its key is locked. For the largest, the restore registers itself to protect the B-tree pages from garbage
    // collection.
    private static readonly int[] Counts = [2, 150, 2100];

    private static readonly BackupRecord[] Samples =
    [
        .. Kinds.SelectMany(kind => Counts.SelectMany(count => Create($"{kind}{count}", kind, count))),
        .. Create("expiring", ValueKind.List, 150).Select(chunk => chunk with { ExpiresAt = 4_102_444_800_123 }),
        .. Create("sliding", ValueKind.List, 150).Select(chunk => chunk with { LeaseMs = 3_600_000 }),
    ];

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact, Trait("Category", "Extended")]
    public async Task Restore_under_another_prefix_keeps_the_database_contents_and_expiration_of_each_key()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], SmallPages);
        await using var client = await ConnectAsync(cluster);
        BackupRecord[] inDatabase = [.. Create("{tag}", ValueKind.List, 150)];
        await ImportAsync(
            client,
            [.. Samples, .. inDatabase.Select(each => each with { Key = DatabaseKeys.ToKey(3, each.Key) })]
        );
        using var reader = new BackupReader((await FirecloudBackup.BackupAsync(client, _directory)).File);

        var view = await ClusterView.FetchAsync(client, default);
        var source = new BackupSource(reader, [], default) { AddedPrefix = [.. "r:"u8] };
        var target = new ClusterKeys(client, view, default)
        {
            Prefixes = source.StoredPrefixes,
            IgnoresVersions = true,
            KeepsExistingKeys = true,
        };
        using var transfer = new Transfer(source, target, default);
        await transfer.CompareAsync(view.Limits, client.Time, null);
        await transfer.WriteAsync("restore", deletesExtraKeys: false, null);

        Assert.Empty(target.KeptKeys);
        AssertEqual(
            [
                .. Samples,
                .. Samples.Select(each => each with { Key = [.. "r:"u8, .. each.Key] }),
                .. inDatabase.Select(each => each with { Key = DatabaseKeys.ToKey(3, each.Key) }),
                .. inDatabase.Select(each => each with { Key = DatabaseKeys.ToKey(3, [.. "r:{tag}"u8]) }),
            ],
            await ExportAsync(client)
        );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Prefix_restore_recreates_missing_keys_but_keeps_those_written_after_the_comparison()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], SmallPages);
        await using var client = await ConnectAsync(cluster);
        await ImportAsync(client, Samples);
        await client.PutAsync("string", "old");
        using var reader = new BackupReader((await FirecloudBackup.BackupAsync(client, _directory)).File);
        foreach (var record in Samples)
            await client.DeleteAsync(record.Key);
        await client.DeleteAsync("string");

        var view = await ClusterView.FetchAsync(client, default);
        var target = new ClusterKeys(client, view, default) { IgnoresVersions = true, KeepsExistingKeys = true };
        using var transfer = new Transfer(new BackupSource(reader, [], default), target, default);
        await transfer.CompareAsync(view.Limits, client.Time, null);
        string[] rewritten = ["string", .. Counts.Select(count => $"SetTree{count}")];
        foreach (var key in rewritten)
            await client.PutAsync(key, "new");
        await transfer.WriteAsync("restore", deletesExtraKeys: false, null);

        Assert.Equal(rewritten.Order(), target.KeptKeys.Select(Encoding.UTF8.GetString).Order());
        foreach (var key in rewritten)
        {
            Assert.Equal("new", (await client.GetAsync(key))!.Text);
            await client.DeleteAsync(key);
        }
        AssertEqual(Samples.Where(record => record.ValueKind != ValueKind.SetTree), await ExportAsync(client));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Restore_rebuilds_B_trees_for_the_target_page_size_and_resumes_only_if_their_elements_are_unchanged()
    {
        await using var source = await InProcessCluster.StartAsync([1]);
        await using var target = await InProcessCluster.StartAsync([1], SmallPages);
        await using var saver = await ConnectAsync(source);
        await using var client = await ConnectAsync(target);
        await ImportAsync(saver, [.. Samples, .. Create("expired", ValueKind.List, 4000).Select(c => c with { ExpiresAt = 1 })]);
        var file = (await FirecloudBackup.BackupAsync(saver, _directory)).File;

        Assert.Equal(14, (await FirecloudBackup.RestoreAsync(client, file, ignoreVersions: true)).Records);
        AssertEqual(Samples, await ExportAsync(client));

        var kept = await GetRootAsync(client, "List2100");
        await client.DeleteAsync("SetTree2100");
        await FirecloudBackup.RestoreAsync(client, file, ignoreVersions: true, resume: true);
        AssertEqual(Samples, await ExportAsync(client));
        Assert.Equal(kept.Version, (await GetRootAsync(client, "List2100")).Version);

        await FirecloudBackup.RestoreAsync(client, file, resume: true, onKept: _ => Assert.Fail("No client has written a key."));
        AssertEqual(Samples, await ExportAsync(client));
        Assert.True((await GetRootAsync(client, "List2100")).Version.Ballot.Epoch >= Epochs.RestoreJump);

        var changed = Create("List2100", ValueKind.List, 2100).ToArray();
        changed[^1].Value[HashValue.LengthBytes]++;
        await ImportAsync(client, changed);
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.RestoreAsync(client, file, resume: true));
        await FirecloudBackup.RestoreAsync(client, file, overwrite: true, ignoreVersions: true);
        AssertEqual(Samples, await ExportAsync(client));
        Assert.NotEqual(kept.Value, (await GetRootAsync(client, "List2100")).Value);
    }

    [Fact]
    public async Task Import_is_repeatable_and_leaves_a_key_unchanged_if_its_lines_are_truncated()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], SmallPages);
        await using var client = await ConnectAsync(cluster);
        var list = Create("k", ValueKind.List, 2100).ToArray();
        await ImportAsync(client, [.. list, .. Create("k", ValueKind.SetTree, 150), .. list]);

        var pipe = PipeReader.Create(ToLines(Create("k", ValueKind.List, 3001).SkipLast(1))).AsStream();
        var error = await Assert.ThrowsAsync<ImportLineException>(() => TestImport.RunAsync(client, pipe));

        Assert.Contains("ends after 3000 of 3001 elements", error.Message);
        AssertEqual(list, await ExportAsync(client));
        var backups = client.Transactions.Context.GetBackupList(new Key("k"));
        Assert.Null((await client.RunAsync(backups.Bytes, Operation.Get, null, default)).Value);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Export_reads_a_key_again_if_its_pages_were_collected_and_only_a_large_import_needs_an_admin(bool isAdmin)
    {
        var settings = $$"""
            {{SmallPages}}
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = [{ name = app, secret = "{{TestSecrets.Clients}}" }]
            firecloud.security.users = ["app - write k"]
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        await using var client = await ConnectAsync(cluster, secret: isAdmin ? TestSecrets.Members : TestSecrets.Clients);
        await ImportAsync(client, Create("k", ValueKind.List, 2100));
        BackupRecord[] stale = [await GetRootAsync(client, "k")];
        await DeletePageAsync(client, stale[0]);
        var export = new ChunkReader(client, default).ExpandAsync(stale.ToAsyncEnumerable());

        await ImportAsync(client, Create("k", ValueKind.SetTree, 150));
        AssertEqual(Create("k", ValueKind.SetTree, 150), await export.ToArrayAsync());
        await client.DeleteAsync("k");
        Assert.Empty(await export.ToArrayAsync());

        var element = Create("k", ValueKind.List, 1).Single() with
        {
            Value = HashValue.Encode([(new byte[512], [])]),
            Count = 1100,
        };
        var import = ImportAsync(client, Enumerable.Range(0, 1100).Select(i => element with { Offset = i }));
        if (!isAdmin)
        {
            Assert.Contains("--secret-file", (await Assert.ThrowsAnyAsync<FirecloudException>(() => import)).Message);
            Assert.Null(await client.GetAsync("k"));
            return;
        }
        await import;
        Assert.InRange((await ExportAsync(client)).Max(chunk => chunk.Value.Length), Chunks.MaxBytes / 2, Chunks.MaxBytes);
    }

    [Fact]
    public async Task Backup_lists_a_corrupt_tree_and_saves_the_other_keys()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await ConnectAsync(cluster);
        BackupRecord[] intact = [.. Create("a", ValueKind.List, 2), .. Create("c", ValueKind.List, 2)];
        await ImportAsync(client, [.. intact, .. Create("b", ValueKind.List, 40_000)]);
        await DeletePageAsync(client, await GetRootAsync(client, "b"));

        using var reader = new BackupReader((await FirecloudBackup.BackupAsync(client, _directory)).File);

        AssertEqual(intact, reader.ReadRecords());
        Assert.Equal("b", Assert.Single(reader.Summary!.CorruptKeys).Text);
        Assert.Null((await client.RunAsync(LastBackup.Key.Bytes, Operation.Get, null, default)).Value);
        Assert.Contains("b is corrupt", (await Assert.ThrowsAsync<FirecloudRefusedException>(() => ExportAsync(client))).Message);
    }

    [Fact]
    public async Task Import_of_the_salvaged_elements_repairs_a_corrupt_tree()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await ConnectAsync(cluster);
        await ImportAsync(client, Create("k", ValueKind.List, 40_000));
        await DeletePageAsync(client, await GetRootAsync(client, "k"));
        using var lines = new MemoryStream();

        var (intact, total) = await FirecloudLines.SalvageAsync(client, "k", lines, default);
        lines.Position = 0;
        await TestImport.RunAsync(client, lines, ignoreVersions: true);

        Assert.InRange(total - intact, 1, 1000);
        Assert.Equal(intact, (await ExportAsync(client))[^1].EndOffset);
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudLines.SalvageAsync(client, "absent", lines, default));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Salvage_keeps_all_members_of_a_sorted_set_that_has_one_intact_index(bool inFirstIndex)
    {
        await using var cluster = await InProcessCluster.StartAsync([1], SmallPages);
        await using var client = await ConnectAsync(cluster);
        var members = Create("k", ValueKind.SortedSetTree, 150).ToArray();
        await ImportAsync(client, members);
        await DeletePageAsync(client, await GetRootAsync(client, "k"), inFirstIndex);

        var salvage = new ChunkReader(client, default).SalvageAsync(new Key("k"), (intact, total) => Assert.Equal(total, intact));

        AssertEqual(members, await salvage.ToArrayAsync());
    }

    [Fact]
    public async Task Transfer_refuses_a_source_whose_keys_the_client_may_read_only_in_part()
    {
        var settings = $$"""
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = [{ name = app, secret = "{{TestSecrets.Clients}}" }]
            firecloud.security.users = ["app - write app:"]
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        await using var client = await ConnectAsync(cluster, secret: TestSecrets.Clients);
        await ImportAsync(client, Create("app:k", ValueKind.List, 2));
        var view = await ClusterView.FetchAsync(client, default);

        Assert.Equal(1, await CountAsync([.. "app:"u8]));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => CountAsync([.. "app"u8]));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => CountAsync([]));

        async Task<int> CountAsync(byte[] prefix) =>
            await new ClusterKeys(client, view, default) { Prefixes = [prefix], IsSource = true }
                .ReadAsync()
                .CountAsync();
    }

    [Fact]
    public async Task Trees_survive_the_recovery_of_every_member_and_a_move_of_their_shards()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], $"{SmallPages}\n{TestCells.FastMoves}", spares: 5);
        await using var client = await ConnectAsync(cluster);
        await ImportAsync(client, Samples);
        for (var node = 0; node < 3; node++)
        {
            await cluster.CrashAsync(node);
            cluster.StartNode(node);
            await cluster.UntilAsync(node, status => status.State == "voting");
        }
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();

        Assert.Contains(Samples, chunk => chunk.Offset > 0 && cluster.GetMap().Locate(new Key(chunk.Key)).Cell == 1);
        AssertEqual(Samples, await ExportAsync(client));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Restoring_the_lost_source_cell_of_a_move_replaces_only_trees_with_missing_pages()
    {
        var settings = $"{SmallPages}\nfirecloud.advanced.coordinator.tombstone-purge-delay = 10 m";
        await using var cluster = await InProcessCluster.StartAsync([1], settings, spares: 7);
        await cluster.AddCellAsync(1);
        await cluster.StartMoveAsync(ShardBalance.Plan(cluster.GetMap(), _ => true)[0]);
        await using var client = await ConnectAsync(cluster, node: 5);
        var (lost, moved) = (GetKeys(cell: 0), GetKeys(cell: 1));
        var (intact, damaged, unsaved, uncopied) = (moved[0], moved[1], moved[2], moved[3]);
        await ImportAsync(client, CreateSets(50, intact, damaged, unsaved));
        await DeletePageAsync(client, await GetRootAsync(client, damaged));
        await DeletePageAsync(client, await GetRootAsync(client, unsaved));
        using var writer = new BackupWriter(_directory);
        writer.WriteHeader(new BackupHeader(cluster.GetMap().ClusterId, DateTimeOffset.UtcNow, 1, 256, [("a:1", 1)]));
        CreateSets(300, lost[0], intact, damaged, uncopied).ForEach(writer.Add);
        await cluster.CrashAsync(0);
        cluster.StartNode(0);

        var summary = await new CellRestore(client, 0).RunAsync(
            writer.Complete(DateTimeOffset.UtcNow, default).File,
            null,
            default
        );

        Assert.Equal(unsaved, Assert.Single(summary.CorruptKeys).Text);
        await client.DeleteAsync(unsaved);
        AssertEqual([.. CreateSets(50, intact), .. CreateSets(300, lost[0], damaged, uncopied)], await ExportAsync(client));

        string[] GetKeys(int cell) =>
            [
                .. Enumerable
                    .Range(0, 200)
                    .Select(i => $"k{i}")
                    .Where(k => cluster.GetMap().Locate(new Key(k)).Cell == cell)
                    .Take(4),
            ];

        static List<BackupRecord> CreateSets(int count, params string[] keys) =>
            [.. keys.SelectMany(key => Create(key, ValueKind.SortedSetTree, count))];
    }

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster, int node = 0, string? secret = null) =>
        FirecloudClient.ConnectAsync(
            [cluster.GetEndpoint(node)],
            new() { Secret = secret, OperationTimeout = TimeSpan.FromSeconds(30) }
        );
}
