// Tests backup and restore against running clusters that communicate over the UDP transport.
using System.Text;
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Backup;

public sealed class BackupClusterTests(ITestOutputHelper output) : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    // Replicas keep an expired record for at least a second. The backup must omit such a record, because a restore would restart
    // its sliding expiration and revive the key.
    [Fact]
    public async Task Backup_omits_a_sliding_entry_that_has_expired_but_is_still_stored()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.NameOf(1));
        var idle = TimeSpan.FromMilliseconds(50);
        Assert.True((await client.PutAsync("live", "v", Expiry.WhenIdleFor(TimeSpan.FromHours(1)))).IsDone);
        Assert.True((await client.PutAsync("expired", "v", Expiry.WhenIdleFor(idle))).IsDone);
        await Task.Delay(2 * idle);
        var summary = await FirecloudBackup.BackupAsync(client, _folder);
        Assert.Equal("live", Assert.Single(Read(summary.File)).Key);
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    public async Task Backups_under_load_are_for_each_key_a_get_of_that_time_and_a_restored_cluster_goes_on_above_its_versions(
        bool nodeFails,
        bool onDisk
    )
    {
        const int keys = 400;
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        BackupSummary summary = null!;
        Dictionary<string, BackupRecord> saved = [];
        await using (
            var cluster = await InProcessCluster.StartAsync(settings: "firecloud.coordinator.tombstone-purge-delay = 100 ms", onDisk: onDisk)
        )
        {
            await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[1]}");
            var load = new WriteLoad(client, keys, seed);
            var verdict = await load.RunAsync(async () =>
            {
                for (var i = 0; i < 5; i++)
                {
                    // The linearizability checker treats each key's record in the file as the result of a read that lasted for
                    // the entire backup.
                    var gets = load.CallGets();
                    var backup = FirecloudBackup.BackupAsync(client, Path.Combine(_folder, $"{i}"));
                    if (nodeFails && i == 2)
                        await cluster.CrashAsync(3);
                    summary = await backup;
                    saved = Read(summary.File);
                    load.ReturnGets(gets, saved);
                }
            });
            output.WriteLine($"{load.Operations} writes; {summary.Records} keys in the file");
            Assert.True(verdict.IsOk, $"seed {seed}\n{verdict}");
        }
        var highest = saved.Values.Select(r => r.Version).Max();
        Assert.InRange(saved.Count, 1, keys);

        await using var second = await InProcessCluster.StartAsync();
        await using var restored = await FirecloudClient.ConnectAsync($"127.0.0.1:{second.Ports[2]}");
        Assert.Equal(summary, await FirecloudBackup.RestoreAsync(restored, summary.File) with { Header = summary.Header });
        for (var i = 0; i < keys; i++)
        {
            var entry = (await restored.GetAsync($"k{i}")).Result;
            Assert.Equal(saved.TryGetValue($"k{i}", out var r) ? Encoding.UTF8.GetString(r.Value) : null, entry?.Text);
            // The epoch must also be higher for keys that are not in the backup, so that a lock that was deleted before the
            // backup cannot issue an old fencing token again.
            Assert.True((await restored.PutAsync($"k{i}", "next")).Result.Ballot.Epoch > summary.HighestEpoch);
            Assert.True(entry is null || entry.Version > highest);
        }
        Assert.True((await restored.PutAsync("never seen", "v")).Result > highest);
    }

    [Fact]
    public async Task A_backup_of_a_cluster_whose_members_have_changed_goes_into_a_new_one()
    {
        BackupSummary summary;
        EntryVersion highest;
        await using (var cluster = await InProcessCluster.StartAsync())
        {
            await cluster.ChangeMembersAsync(0, new MemberRequest(MemberOrder.MoveMaster, cluster.NameOf(1), ""));
            await using var client = await FirecloudClient.ConnectAsync(cluster.NameOf(1));
            highest = (await client.PutAsync("key", "value")).Result;
            Assert.Equal(3u, highest.Ballot.Epoch);
            summary = await FirecloudBackup.BackupAsync(client, Path.Combine(_folder, "changed"));
        }
        await using var second = await InProcessCluster.StartAsync();
        await using var restored = await FirecloudClient.ConnectAsync(second.NameOf(2));
        await FirecloudBackup.RestoreAsync(restored, summary.File);
        Assert.Equal("value", (await restored.GetAsync("key")).Result?.Text);
        Assert.True((await restored.PutAsync("never seen", "v")).Result > highest);
    }

    [Fact]
    public async Task It_goes_on_when_the_members_change_meanwhile()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: "firecloud.frame-size = 1 KiB");
        await using var client = await FirecloudClient.ConnectAsync(cluster.NameOf(1));
        for (var i = 0; i < 600; i++)
            Assert.True((await client.PutAsync($"k{i}", $"v{i}")).IsDone);
        var scan = new ScanReader(client, await ClusterView.AskAsync(client, default), withValues: true);
        var found = new List<string>();
        await foreach (var record in scan.ReadAsync(default))
        {
            found.Add(Encoding.UTF8.GetString(record.Key));
            if (found.Count == 100)
                await cluster.ChangeMembersAsync(0, new MemberRequest(MemberOrder.MoveMaster, cluster.NameOf(1), ""));
        }
        Assert.Equal(Enumerable.Range(0, 600).Select(i => $"k{i}").Order(), found.Order());
    }

    [Fact]
    public async Task With_a_node_down_everything_done_is_in_it_and_without_a_quorum_it_ends_with_a_sentence()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            settings: "firecloud.coordinator.max-retransmit-backlog = 0, firecloud.anti-entropy-interval = 1 h"
        );
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        for (var i = 0; i < 300; i++)
            Assert.True((await client.PutAsync($"k{i}", $"v{i}")).IsDone);
        await cluster.CutAsync([3], [0, 1, 2]);
        await cluster.UntilAsync(0, s => !s.Members[3].Reachable);
        for (var i = 0; i < 100; i++)
            Assert.True((await client.DeleteAsync($"k{i}")).IsDone);
        for (var i = 100; i < 200; i++)
            Assert.True((await client.PutAsync($"k{i}", "new")).IsDone);
        await cluster.CutAsync([3], [0, 1, 2], heal: true);
        await cluster.CrashAsync(1);
        await cluster.UntilAsync(0, s => s.Members[3].Reachable && !s.Members[1].Reachable);

        var saved = Read((await FirecloudBackup.BackupAsync(client, _folder)).File);
        Assert.Equal(
            Enumerable.Range(100, 200).Select(i => i < 200 ? $"k{i}=new" : $"k{i}=v{i}"),
            saved.Select(s => $"{s.Key}={Encoding.UTF8.GetString(s.Value.Value)}").Order(StringComparer.Ordinal)
        );

        await cluster.CrashAsync(0);
        await using var left = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[2]}");
        var view = await ClusterView.AskAsync(left, default);
        var scan = new ScanReader(left, view, withValues: true) { Patience = TimeSpan.FromSeconds(1) };
        var refused = await Assert.ThrowsAsync<FirecloudException>(async () =>
        {
            await foreach (var record in scan.ReadAsync(default))
                Assert.Fail($"The scan returned {record} without a quorum.");
        });
        Assert.Contains("of the 3 required votes", refused.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Binary_empty_and_large_values_survive_and_a_cluster_that_holds_keys_or_can_t_is_left_alone()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        byte[] binary = [0xFF, 0, 10, 13];
        var large = new byte[1 << 20];
        new Random(1).NextBytes(large);
        Assert.True((await client.PutAsync(binary, binary)).IsDone);
        Assert.True((await client.PutAsync("empty", Array.Empty<byte>())).IsDone);
        for (var i = 0; i < 5; i++)
            Assert.True((await client.PutAsync($"large{i}", large)).IsDone);
        var told = new List<BackupProgress>();
        var summary = await FirecloudBackup.BackupAsync(client, Path.Combine(_folder, "b"), new Listener(told));
        Assert.Equal((7, 1 << 20), (summary.Records, summary.LongestValue));
        Assert.Equal(("backup", 1.0, 7), (told[^1].Step, told[^1].Fraction, told[^1].Records));

        var full = await Assert.ThrowsAsync<FirecloudException>(() => FirecloudBackup.RestoreAsync(client, summary.File));
        Assert.Contains("already contains keys, so nothing was written", full.Message, StringComparison.Ordinal);
        Assert.False(full.MayHaveHappened);
        await client.PutAsync("empty", "no longer empty");
        await client.PutAsync("other", "stays");
        await FirecloudBackup.RestoreAsync(client, summary.File, force: true);
        Assert.Equal("", (await client.GetAsync("empty")).Result!.Text);
        Assert.Equal("stays", (await client.GetAsync("other")).Result!.Text);

        await using var small = await InProcessCluster.StartAsync(
            [1, 1, 1],
            "firecloud.limits.value = 1 KiB, firecloud.shards = 7"
        );
        // A client that is embedded in a node can also run a restore.
        await using var local = FirecloudClient.For(small.System(0));
        var wrong = await Assert.ThrowsAsync<FirecloudException>(() => FirecloudBackup.RestoreAsync(local, summary.File));
        Assert.Contains("values of up to 1048576 bytes, but the cluster's limits are 1024 and 1024 bytes", wrong.Message, StringComparison.Ordinal);
        Assert.Null((await local.GetAsync("empty")).Result);

        foreach (var i in Enumerable.Range(0, 5))
            await client.DeleteAsync($"large{i}");
        var less = await FirecloudBackup.BackupAsync(client, Path.Combine(_folder, "less"));
        await FirecloudBackup.RestoreAsync(local, less.File);
        Assert.Equal(binary, (await local.GetAsync(binary)).Result!.Value.ToArray());
        Assert.True((await local.PutAsync("x", "y")).Result.Ballot.Epoch > less.HighestEpoch);
    }

    [Fact]
    public async Task A_cancelled_backup_leaves_no_file()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        using var stop = new CancellationTokenSource();
        await client.PutAsync("k", "v");
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            FirecloudBackup.BackupAsync(client, _folder, null, stop.Token)
        );
        Assert.Empty(Directory.GetFiles(_folder));
    }

    [Fact]
    public async Task Keys_that_expired_since_the_backup_are_not_missed_after_a_restore()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        var file = Path.Combine(_folder, "b");
        using (var writer = new BackupWriter(file))
        {
            writer.Begin(new BackupHeader(1, DateTimeOffset.UnixEpoch, 1, 256, [("a:1", 1)]));
            writer.Add(new BackupRecord("lasts"u8.ToArray(), "v"u8.ToArray(), default, 0));
            for (byte i = 0; i < 5; i++)
                writer.Add(new BackupRecord([i], "v"u8.ToArray(), default, ExpiresAt: 1000 + i));
            writer.Complete(DateTimeOffset.UnixEpoch, default);
        }
        Assert.Equal(6, (await FirecloudBackup.RestoreAsync(client, file)).Records);
        Assert.Equal("v", (await client.GetAsync("lasts")).Result!.Text);
        Assert.Null((await client.GetAsync(new byte[] { 3 })).Result);
    }

    [Fact]
    public async Task Exported_lines_are_imported_and_the_last_line_of_a_key_counts()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        for (var i = 0; i < 500; i++)
            Assert.True((await client.PutAsync($"k{i}", $"wörtlich {i}")).IsDone);
        Assert.True((await client.PutAsync(new byte[] { 0xFF }, new byte[] { 0xFE })).IsDone);
        Assert.True(
            (await client.PutAsync("session", "v", Expiry.At(DateTimeOffset.FromUnixTimeMilliseconds(4_102_444_800_123)))).IsDone
        );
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
        Assert.Equal(505, await FirecloudLines.ImportAsync(client, lines));
        using var again = new MemoryStream();
        await FirecloudLines.ExportAsync(client, again);
        var session = Encoding
            .UTF8.GetString(again.ToArray())
            .Split('\n')
            .Single(l => l.Contains("\"session\"", StringComparison.Ordinal));
        Assert.EndsWith(",\"expiresAtMs\":4102444800123}", session, StringComparison.Ordinal);
        for (var i = 0; i < 500; i++)
            Assert.Equal(i is 7 or 8 ? "last" : $"wörtlich {i}", (await client.GetAsync($"k{i}")).Result!.Text);

        using var bad = new MemoryStream("{\"key\":\"a\",\"value\":\"b\"}\n\n{\"key\":\"\",\"value\":\"b\"}"u8.ToArray());
        var refused = await Assert.ThrowsAsync<ImportLineException>(() => FirecloudLines.ImportAsync(client, bad));
        Assert.Equal("Line 3: The key is empty. A key must have at least one byte.", refused.Message);
        Assert.Null((await client.GetAsync("a")).Result); // The import validates all lines before it writes any key.
    }

    private static Dictionary<string, BackupRecord> Read(string file)
    {
        using var reader = new BackupReader(file);
        return reader.Records().ToDictionary(r => Encoding.UTF8.GetString(r.Key), StringComparer.Ordinal);
    }

    private sealed class Listener(List<BackupProgress> told) : IProgress<BackupProgress>
    {
        public void Report(BackupProgress value) => told.Add(value);
    }
}
