// Tests backup and restore against running clusters that communicate over the UDP transport.
using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Backup;

public sealed class BackupClusterTests(ITestOutputHelper output) : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    // Replicas keep a record for at least a second after it expires. The backup must omit the expired record.
    [Fact]
    public async Task Backup_omits_a_sliding_entry_that_has_expired_but_is_still_stored()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        var slidingExpiration = TimeSpan.FromMilliseconds(50);
        await client.PutAsync("live", "v", Expiry.Sliding(TimeSpan.FromHours(1)));
        await client.PutAsync("expired", "v", Expiry.Sliding(slidingExpiration));
        await Task.Delay(2 * slidingExpiration);
        var summary = await FirecloudBackup.BackupAsync(client, _directory);
        Assert.Equal("live", Assert.Single(ReadRecords(summary.File)).Key);
    }

    [Fact]
    public async Task Backup_ignores_a_node_of_another_cluster_at_the_address_of_a_member()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await cluster.CrashAsync(1);
        cluster.StartNode(1, $"firecloud {{ node = 0, members = [\"{cluster.GetEndpoint(1)}\"], votes = [1] }}");
        await cluster.UntilAsync(1, status => status.State == "voting");
        await using var other = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await other.PutAsync("other", "v");
        await new RestoreEpoch(other, DateTimeOffset.UtcNow).RaiseAboveAsync(1, default);
        await using var remote = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await using var embedded = FirecloudClient.For(cluster.System(0), new FirecloudClientOptions());
        await remote.PutAsync("own", "v");

        foreach (var client in new[] { remote, embedded })
        {
            var summary = await FirecloudBackup.BackupAsync(client, Path.Combine(_directory, Path.GetRandomFileName()));
            Assert.Equal("own", Assert.Single(ReadRecords(summary.File)).Key);
        }
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [Trait("Category", "Extended")]
    public async Task Backup_taken_under_load_is_consistent_and_can_be_restored(bool nodeFails, bool onDisk)
    {
        const int keys = 400;
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        BackupSummary summary = null!;
        Dictionary<string, BackupRecord> saved = [];
        await using (
            var cluster = await InProcessCluster.StartAsync(
                settings: "firecloud.advanced.coordinator.tombstone-purge-delay = 100 ms",
                onDisk: onDisk
            )
        )
        {
            await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[1]}");
            var load = new WriteLoad(client, keys, seed);
            var checkResult = await load.RunAsync(async () =>
            {
                for (var i = 0; i < 5; i++)
                {
                    // Record the backup as one read per key, so that the linearizability checker validates the file. Each read
                    // starts before the backup and ends after it.
                    var gets = load.RecordGetInvocations();
                    var backup = FirecloudBackup.BackupAsync(client, Path.Combine(_directory, $"{i}"));
                    if (nodeFails && i == 2)
                        await cluster.CrashAsync(3);
                    summary = await backup;
                    saved = ReadRecords(summary.File);
                    load.RecordGetResults(gets, saved);
                }
            });
            output.WriteLine($"{load.Operations} writes; {summary.Records} keys in the file");
            Assert.True(checkResult.IsOk, $"seed {seed}\n{checkResult}");
        }
        var highest = saved.Values.Select(r => r.Version).Max();
        Assert.InRange(saved.Count, 1, keys);

        await using var second = await InProcessCluster.StartAsync();
        await using var restored = await FirecloudClient.ConnectAsync($"127.0.0.1:{second.Ports[2]}");
        Assert.Equal(summary, await FirecloudBackup.RestoreAsync(restored, summary.File) with { Header = summary.Header });
        for (var i = 0; i < keys; i++)
        {
            var entry = await restored.GetAsync($"k{i}");
            Assert.Equal(saved.TryGetValue($"k{i}", out var r) ? Encoding.UTF8.GetString(r.Value) : null, entry?.Text);
            // Every write to the restored cluster must get a higher epoch than any in the backup, even for a key that the backup
            // does not contain. Otherwise, a lock that was deleted before the backup could reissue an old fencing token.
            Assert.True((await restored.PutAsync($"k{i}", "next")).Value.Ballot.Epoch > summary.HighestEpoch);
            Assert.True(entry is null || entry.Version.Value > highest);
        }
        Assert.True((await restored.PutAsync("never seen", "v")).Value > highest);
    }

    [Fact]
    public async Task Backup_and_restore_preserve_values_that_are_in_blob_files()
    {
        var random = new Random(1);
        var values = Enumerable.Range(0, 20).Select(i => random.GetHexString(4000 + (i * i * 500))).ToArray();
        BackupSummary summary;
        await using (var source = await InProcessCluster.StartAsync([1], onDisk: true))
        {
            for (var i = 0; i < values.Length; i++)
                Assert.Equal(ResultKind.Done, (await source.PutAsync(0, $"k{i}", values[i])).Kind);
            await using var client = await RestartIntoBlobFilesAsync(source);
            summary = await FirecloudBackup.BackupAsync(client, _directory);
        }
        await using var target = await InProcessCluster.StartAsync([1], onDisk: true);
        await using (var client = await FirecloudClient.ConnectAsync(target.GetEndpoint(0)))
            await FirecloudBackup.RestoreAsync(client, summary.File);
        await using var restored = await RestartIntoBlobFilesAsync(target);
        for (var i = 0; i < values.Length; i++)
            Assert.Equal(values[i], (await restored.GetAsync($"k{i}"))?.Text);

        // A restart flushes the write-ahead log and empties the caches.
        static async Task<FirecloudClient> RestartIntoBlobFilesAsync(InProcessCluster cluster)
        {
            await cluster.CrashAsync(0);
            cluster.StartNode(0);
            await cluster.UntilAsync(0, status => status.State == "voting");
            Assert.True(Directory.GetFiles(cluster.GetDataDirectory(0), "*.blob").Sum(f => new FileInfo(f).Length) > 500_000);
            return await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        }
    }

    [Fact]
    public async Task Restore_into_a_new_cluster_succeeds_when_the_source_cluster_was_reconfigured()
    {
        BackupSummary summary;
        RecordVersion highest;
        await using (var cluster = await InProcessCluster.StartAsync())
        {
            await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.MoveMaster, cluster.GetEndpoint(1), ""));
            await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
            highest = (await client.PutAsync("key", "value")).Value;
            Assert.Equal(3u, highest.Ballot.Epoch);
            summary = await FirecloudBackup.BackupAsync(client, Path.Combine(_directory, "changed"));
        }
        await using var second = await InProcessCluster.StartAsync();
        await using var restored = await FirecloudClient.ConnectAsync(second.GetEndpoint(2));
        await FirecloudBackup.RestoreAsync(restored, summary.File);
        Assert.Equal("value", (await restored.GetAsync("key"))?.Text);
        Assert.True((await restored.PutAsync("never seen", "v")).Value > highest);
    }

    [Fact]
    public async Task RangeScanReader_returns_every_key_when_the_membership_changes_during_the_scan()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: "firecloud.advanced.frame-size = 1 KiB");
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        // Write more keys than the reader buffers (two pages of at most 160 keys), so that the scan spans the change.
        for (var i = 0; i < 600; i++)
            await client.PutAsync($"k{i}", new byte[100]);
        var scan = new RangeScanReader(client);
        var found = new List<string>();
        await foreach (var record in scan.ReadAsync(withValues: true, default))
        {
            found.Add(Encoding.UTF8.GetString(record.Key));
            if (found.Count == 100)
                await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.MoveMaster, cluster.GetEndpoint(1), ""));
        }
        Assert.Equal(Enumerable.Range(0, 600).Select(i => $"k{i}").Order(StringComparer.Ordinal), found);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Backup_reads_all_acknowledged_writes_as_long_as_a_quorum_is_available()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            settings: "firecloud.advanced.coordinator.max-retransmit-backlog = 0, firecloud.advanced.anti-entropy-interval = 1 h"
        );
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        for (var i = 0; i < 300; i++)
            await client.PutAsync($"k{i}", $"v{i}");
        await cluster.PartitionAsync([3], [0, 1, 2]);
        await cluster.UntilAsync(0, s => !s.Members[3].Reachable);
        for (var i = 0; i < 100; i++)
            await client.DeleteAsync($"k{i}");
        for (var i = 100; i < 200; i++)
            await client.PutAsync($"k{i}", "new");
        await cluster.PartitionAsync([3], [0, 1, 2], heal: true);
        await cluster.CrashAsync(1);
        await cluster.UntilAsync(0, s => s.Members[3].Reachable && !s.Members[1].Reachable);

        var file = (await FirecloudBackup.BackupAsync(client, _directory)).File;
        // The backup fetches the keys that member 3 missed with separate gets, but must still write all keys in order.
        using (var reader = new BackupReader(file))
        {
            var keys = reader.ReadRecords().Select(r => Encoding.UTF8.GetString(r.Key)).ToArray();
            Assert.Equal(keys.Order(StringComparer.Ordinal), keys);
        }
        var saved = ReadRecords(file);
        Assert.Equal(
            Enumerable.Range(100, 200).Select(i => i < 200 ? $"k{i}=new" : $"k{i}=v{i}"),
            saved.Select(s => $"{s.Key}={Encoding.UTF8.GetString(s.Value.Value)}").Order(StringComparer.Ordinal)
        );

        await cluster.CrashAsync(0);
        await using var survivorClient = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[2]}");
        await cluster.UntilAsync(2, s => !s.Members[0].Reachable);
        var scan = new RangeScanReader(survivorClient) { Timeout = TimeSpan.FromSeconds(2) };
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(async () =>
        {
            await foreach (var record in scan.ReadAsync(withValues: true, default))
                Assert.Fail($"The scan returned {record} without a quorum.");
        });
        Assert.Contains("of the 3 required votes", refused.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Restore_validates_the_target_cluster_before_it_writes_any_key()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        byte[] binary = [0xFF, 0, 10, 13];
        var large = new byte[1 << 20];
        new Random(1).NextBytes(large);
        await client.PutAsync(binary, binary);
        await client.PutAsync("empty", Array.Empty<byte>());
        for (var i = 0; i < 5; i++)
            await client.PutAsync($"large{i}", large);
        var progressReports = new List<BulkProgress>();
        var summary = await FirecloudBackup.BackupAsync(
            client,
            Path.Combine(_directory, "b"),
            new StepObserver("backup", progressReports.Add)
        );
        Assert.Equal((7, 1 << 20), (summary.Records, summary.LongestValue));
        Assert.Equal(("backup", 1.0, 7), (progressReports[^1].Step, progressReports[^1].Fraction, progressReports[^1].Records));

        var notEmptyError = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            FirecloudBackup.RestoreAsync(client, summary.File)
        );
        Assert.Contains("already contains keys, so nothing was written", notEmptyError.Message, StringComparison.Ordinal);
        await client.PutAsync("empty", "no longer empty");
        await client.PutAsync("other", "stays");
        await FirecloudBackup.RestoreAsync(client, summary.File, overwrite: true);
        Assert.Equal("", (await client.GetAsync("empty"))!.Text);
        Assert.Equal("stays", (await client.GetAsync("other"))!.Text);

        await using var small = await InProcessCluster.StartAsync(
            [1, 1, 1],
            "firecloud.limits.value = 1 KiB, firecloud.shards = 7"
        );
        // A client that is embedded in a node can also run a restore.
        await using var local = FirecloudClient.For(small.System(0));
        var sizeLimitError = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            FirecloudBackup.RestoreAsync(local, summary.File)
        );
        Assert.Contains(
            "values of up to 1048576 bytes, but the cluster's limits are 1024 and 1024 bytes",
            sizeLimitError.Message,
            StringComparison.Ordinal
        );
        Assert.Null(await local.GetAsync("empty"));

        foreach (var i in Enumerable.Range(0, 5))
            await client.DeleteAsync($"large{i}");
        var smallerBackup = await FirecloudBackup.BackupAsync(client, Path.Combine(_directory, "less"));
        await FirecloudBackup.RestoreAsync(local, smallerBackup.File);
        Assert.Equal(binary, (await local.GetAsync(binary))!.Value.ToArray());
        Assert.True((await local.PutAsync("x", "y")).Value.Ballot.Epoch > smallerBackup.HighestEpoch);
    }

    [Fact]
    public async Task Backup_leaves_no_file_when_it_is_cancelled()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        using var cancellation = new CancellationTokenSource();
        await client.PutAsync("k", "v");
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            FirecloudBackup.BackupAsync(client, _directory, null, cancellation.Token)
        );
        Assert.Empty(Directory.GetFiles(_directory));
    }

    [Fact]
    public async Task Restore_succeeds_when_keys_have_expired_since_the_backup()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        var file = Path.Combine(_directory, "b");
        using (var writer = new BackupWriter(file))
        {
            writer.WriteHeader(new BackupHeader(1, DateTimeOffset.UnixEpoch, 1, 256, [("a:1", 1)]));
            writer.Add(new BackupRecord("lasts"u8.ToArray(), "v"u8.ToArray(), default, 0));
            for (byte i = 0; i < 5; i++)
                writer.Add(new BackupRecord([i], "v"u8.ToArray(), default, ExpiresAt: 1000 + i));
            writer.Complete(DateTimeOffset.UnixEpoch, default);
        }
        Assert.Equal(6, (await FirecloudBackup.RestoreAsync(client, file)).Records);
        Assert.Equal("v", (await client.GetAsync("lasts"))!.Text);
        Assert.Null(await client.GetAsync(new byte[] { 3 }));
    }

    [Fact]
    public async Task Restore_resumes_after_an_interruption_unless_a_client_has_written_a_key()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        var file = Path.Combine(_directory, "b");
        using (var writer = new BackupWriter(file))
        {
            writer.WriteHeader(new BackupHeader(1, DateTimeOffset.UtcNow, 1, 256, [("a:1", 1)]));
            for (var i = 0; i < 500; i++)
                writer.Add(new BackupRecord(Encoding.UTF8.GetBytes($"k{i:000}"), [1], default, 0));
            writer.Complete(DateTimeOffset.UtcNow, default);
        }
        using var cancellation = new CancellationTokenSource();
        var interruption = new StepObserver("restore", _ => cancellation.Cancel());
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            FirecloudBackup.RestoreAsync(client, file, progress: interruption, cancellationToken: cancellation.Token)
        );
        Assert.InRange(await client.CountAsync(KeyRange.All), 1, 499);
        var first = await client.GetAsync("k000");

        await client.PutAsync("k005", "changed");
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.RestoreAsync(client, file, resume: true));
        await client.DeleteAsync("k005");
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.RestoreAsync(client, file));
        await FirecloudBackup.RestoreAsync(client, file, resume: true);
        Assert.Equal(500, await client.CountAsync(KeyRange.All));
        Assert.Equal(first!.Version, (await client.GetAsync("k000"))!.Version);

        await client.DeleteAsync("k499");
        var creation = new StepObserver("compare", report =>
        {
            if (report.Fraction == 1)
                client.PutAsync("k499", "created").GetAwaiter().GetResult();
        });
        List<byte[]> kept = [];
        await FirecloudBackup.RestoreAsync(
            client,
            file,
            ignoreVersions: true,
            resume: true,
            progress: creation,
            onKept: kept.Add
        );
        Assert.Equal("k499"u8.ToArray(), Assert.Single(kept));
        Assert.Equal("created", (await client.GetAsync("k499"))!.Text);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Import_keeps_the_last_value_when_a_key_appears_on_several_lines()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        for (var i = 0; i < 500; i++)
            await client.PutAsync($"k{i}", $"wörtlich {i}");
        await client.PutAsync(new byte[] { 0xFF }, new byte[] { 0xFE });
        await client.PutAsync("session", "v", Expiry.At(DateTimeOffset.FromUnixTimeMilliseconds(4_102_444_800_123)));
        using var lines = new MemoryStream();
        lines.Write("\uFEFF"u8); // Some Windows editors start a file with a byte order mark.
        Assert.Equal(502, await FirecloudLines.ExportAsync(client, lines));
        Assert.Contains(
            "{\"keyBase64\":\"/w==\",\"valueBase64\":\"/g==\",",
            Encoding.UTF8.GetString(lines.ToArray()),
            StringComparison.Ordinal
        );
        lines.Write(
            "\n{\"key\":\"k7\",\"value\":\"last\"}\n{\"key\":\"k8\",\"value\":\"first\"}\n{\"key\":\"k8\",\"value\":\"last\"}"u8
        );
        for (var i = 0; i < 500; i++)
            await client.DeleteAsync($"k{i}");
        await client.DeleteAsync("session");

        lines.Position = 0;
        Assert.Equal(505, await TestImport.RunAsync(client, lines));
        using var secondExport = new MemoryStream();
        await FirecloudLines.ExportAsync(client, secondExport);
        var session = Encoding
            .UTF8.GetString(secondExport.ToArray())
            .Split('\n')
            .Single(l => l.Contains("\"session\"", StringComparison.Ordinal));
        Assert.EndsWith(",\"expiresAtMs\":4102444800123}", session, StringComparison.Ordinal);
        for (var i = 0; i < 500; i++)
            Assert.Equal(i is 7 or 8 ? "last" : $"wörtlich {i}", (await client.GetAsync($"k{i}"))!.Text);

        using var invalidLines = new MemoryStream(
            "{\"key\":\"a\",\"value\":\"b\"}\n\n{\"key\":\"\",\"value\":\"b\"}"u8.ToArray()
        );
        var refused = await Assert.ThrowsAsync<ImportLineException>(() => TestImport.RunAsync(client, invalidLines));
        Assert.Equal("Line 3: The key is empty. A key must have at least one byte.", refused.Message);
        Assert.Null(await client.GetAsync("a")); // The import validates all lines before it writes any key.
    }

    [Fact]
    public async Task Import_keeps_a_key_that_a_client_creates_after_the_comparison()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        var view = await ClusterView.FetchAsync(client, default);
        using var lines = new MemoryStream("""{"key":"k","value":"old"}"""u8.ToArray());
        var target = new ClusterKeys(client, view, default) { KeepsExistingKeys = true };
        using var transfer = new Transfer(new LinesSource(lines, view.Limits, default), target, default);
        await transfer.CompareAsync(view.Limits, TimeProvider.System, null);

        await client.PutAsync("k", "new");
        await transfer.WriteAsync("import", deletesExtraKeys: false, null);

        Assert.Equal("k"u8, Assert.Single(target.KeptKeys));
        Assert.Equal("new", (await client.GetAsync("k"))!.Text);
    }

    private static Dictionary<string, BackupRecord> ReadRecords(string file)
    {
        using var reader = new BackupReader(file);
        return reader.ReadRecords().ToDictionary(r => Encoding.UTF8.GetString(r.Key), StringComparer.Ordinal);
    }
}
