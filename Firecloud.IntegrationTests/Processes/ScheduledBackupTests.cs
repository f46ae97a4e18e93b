using System.Globalization;
using System.Security.Cryptography;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Host.Commands.Backups;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Tests unattended backups: retention, streaming to pipes and programs, and the last-backup metric.
/// </summary>
[Trait("Category", "Extended")]
public sealed class ScheduledBackupTests(InProcessNode node) : IClassFixture<InProcessNode>, IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task Backup_to_a_directory_can_run_repeatedly_and_keeps_seven_files()
    {
        const string Backup = "firecloud backup backups --keep 7";
        await RunAsync(0, $"{Backup}; {Backup}");
        var backups = Path.Combine(_directory, "backups");
        var first = Directory.GetFiles(backups);
        Assert.Equal(2, first.Length);
        var clusterId = FirecloudBackup.Verify(first[0]).Header.ClusterId;
        for (var day = 0; day < 7; day++)
            WriteBackup(day, clusterId, backups);

        await RunAsync(0, Backup);
        Assert.Equal(7, Directory.GetFiles(backups).Length);
        Assert.All(first, file => Assert.True(File.Exists(file)));
    }

    [Fact]
    public async Task Backup_counts_only_if_its_program_reads_all_input_and_succeeds()
    {
        var before = await ReadBackupTimeAsync();
        await RunAsync(6, "firecloud backup - -- sh -c 'cat > /dev/null; exit 1'");
        await RunAsync(6, "firecloud backup - -- true");
        await RunAsync(126, "touch plain; firecloud backup - -- ./plain");
        await RunAsync(127, "firecloud backup - -- no-such-program");
        await RunAsync(1, "firecloud backup - | { cat > /dev/null; false; }");
        Assert.Equal(before, await ReadBackupTimeAsync());

        await RunAsync(0, "firecloud backup - -- sh -c 'cat > saved'");
        var saved = FirecloudBackup.Verify(Path.Combine(_directory, "saved"));
        Assert.Equal(saved.Header.Begun.ToUnixTimeMilliseconds(), await ReadBackupTimeAsync());
        Assert.Empty(Directory.GetDirectories(_directory, "firecloud-*"));
    }

    [Fact]
    public async Task Terminated_backup_kills_a_program_that_hangs_and_does_not_count()
    {
        var before = await ReadBackupTimeAsync();
        // The run ends only when no process has its output open.
        await RunAsync(143, """firecloud backup - -- sh -c 'trap "" TERM; cat > /dev/null; kill $PPID; sleep 600'""");
        Assert.Equal(before, await ReadBackupTimeAsync());
    }

    [Fact]
    public async Task Program_reads_a_complete_backup_even_if_the_command_is_killed()
    {
        // The value is larger than the buffer of a pipe.
        await node.Client.PutAsync("large", Convert.ToHexString(RandomNumberGenerator.GetBytes(200_000)));
        await RunAsync(137, "firecloud backup - -- sh -c 'kill -KILL $PPID; cat > saved'");
        await node.Client.DeleteAsync("large");
        FirecloudBackup.Verify(Path.Combine(_directory, "saved"));
        Assert.Empty(Directory.GetDirectories(_directory, "firecloud-*").SelectMany(Directory.GetFiles));
    }

    [Fact]
    public async Task Backup_creates_a_missing_directory_and_can_run_again()
    {
        await RunAsync(0, "firecloud backup backups && firecloud backup verify backups && firecloud backup backups");
        var files = Directory.GetFiles(Path.Combine(_directory, "backups"));
        Assert.Equal(2, files.Length);
        Assert.Equal(files.Max(StringComparer.Ordinal), BackupDirectory.ResolveFile(Path.Combine(_directory, "backups")));
        WriteBackup(day: 0, clusterId: 1, Path.Combine(_directory, "backups"));
        await RunAsync(2, "firecloud restore backups");
    }

    [Fact]
    public async Task Status_doctor_and_the_status_endpoint_show_the_last_backup()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], settings: "firecloud.http.listen = \"127.0.0.1:0\"");
        var target = $"--node {cluster.GetEndpoint(0)}";
        Assert.Contains("Last backup: none.", (await RunAsync(0, $"firecloud status {target}")).Output, StringComparison.Ordinal);
        var savedAt = DateTimeOffset.UtcNow.AddHours(-30.5);
        var savedMs = savedAt.ToUnixTimeMilliseconds();
        await using var client = FirecloudClient.For(cluster.System(0));
        await client.RunAsync(LastBackup.Key.Bytes, LastBackup.CreateWrite(savedMs), Polling.Timeout, default);

        var status = await RunAsync(0, $"firecloud status {target}; firecloud status --json {target}");
        var doctor = await RunAsync(0, $"firecloud doctor {target}");
        using var http = new HttpClient();
        var page = await http.GetStringAsync($"http://{(await cluster.StartWebServerAsync(0)).Address}/api/v1/status");

        Assert.Matches($"(?s)Last backup: {savedAt:u} .30 h .*\"lastBackupMs\": {savedMs}", status.Output);
        Assert.Matches($"(?s)no backup from the last 26 hours.*Last backup: {savedAt:u}", doctor.Output);
        Assert.Contains($"\"lastBackupMs\":{savedMs}", page, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Restore_and_doctor_ask_for_a_backup_of_the_restored_cluster()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var target = $"--node {cluster.GetEndpoint(0)}";
        Assert.DoesNotMatch("never been backed up", (await RunAsync(0, $"firecloud doctor {target}")).Output);

        var restored = await RunAsync(0, $"firecloud backup - | firecloud restore - {target}; firecloud doctor {target}");
        var saved = await RunAsync(0, $"firecloud backup backups {target}; firecloud doctor {target}");

        Assert.Matches("(?s)Take a new backup.*--replaces.*never been backed up.*--replaces", restored.Output);
        Assert.DoesNotMatch("never been backed up", saved.Output);
    }

    [Fact]
    public async Task Backup_verify_and_restore_use_standard_streams()
    {
        await node.Client.PutAsync("k", "saved");
        await RunAsync(6, "firecloud backup - > /dev/full");
        var verified = await RunAsync(0, "firecloud backup - | tee saved | firecloud backup verify -");
        Assert.Contains("Verified 1 key", verified.Output, StringComparison.Ordinal);
        var truncated = await RunAsync(2, "head -c -1 saved | firecloud backup verify -");
        Assert.Contains("Standard input is corrupt", truncated.Errors, StringComparison.Ordinal);
        await node.Client.DeleteAsync("k");
        await RunAsync(2, "head -c -1 saved | firecloud restore -");
        Assert.Null(await node.Client.GetAsync("k"));
        await RunAsync(0, "cat saved | firecloud restore -");
        Assert.Equal("saved", (await node.Client.GetAsync("k"))!.Text);
        Assert.Empty(Directory.GetDirectories(_directory, "firecloud-*"));
    }

    [Fact]
    public void Prune_counts_only_intact_backups_and_keeps_unrelated_files()
    {
        var files = Enumerable.Range(0, 6).Select(day => WriteBackup(day).File).ToArray();
        File.WriteAllText(files[0], "not a backup");
        File.Copy(WriteBackup(day: 0, clusterId: 2).File, files[1], overwrite: true);
        File.Delete(files[2]);
        File.CreateSymbolicLink(files[2], files[4]);
        File.Copy(files[3], $"{files[3]}.pinned");
        Truncate(files[5]);
        WriteBackup(day: 100);
        var newest = WriteBackup(day: 6);
        var before = Directory.GetFiles(_directory);
        List<string> warnings = [];
        BackupDirectory.Prune(newest, keep: 2, warnings.Add, default);
        Assert.Equal(files[3], Assert.Single(before.Except(Directory.GetFiles(_directory))));
        Assert.Equal(2, warnings.Count);

        Truncate(newest.File);
        Assert.Throws<BackupFileException>(() => BackupDirectory.Prune(newest, keep: 1, warnings.Add, default));
        Assert.True(File.Exists(files[4]));

        static void Truncate(string file) => File.WriteAllBytes(file, File.ReadAllBytes(file)[..^1]);
    }

    [Fact]
    public void Backups_that_start_at_the_same_time_get_different_names() =>
        Assert.NotEqual(WriteBackup(day: 0).File, WriteBackup(day: 0).File);

    [Fact]
    public async Task Every_node_reports_the_last_backup_after_a_restart_of_the_cluster()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1, 1, 1],
            settings: "firecloud.http.listen = \"127.0.0.1:0\"",
            onDisk: true
        );
        Assert.Equal(0, await ReadMetricAsync(cluster, 0));
        BackupSummary summary;
        await using (var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0)))
            summary = await FirecloudBackup.BackupAsync(client, _directory);
        for (var i = 0; i < 3; i++)
            await cluster.CrashAsync(i);
        for (var i = 0; i < 3; i++)
            cluster.StartNode(i);
        for (var i = 0; i < 3; i++)
            Assert.Equal(summary.Header.Begun.ToUnixTimeSeconds(), await ReadMetricAsync(cluster, i));
    }

    private static async Task<long> ReadMetricAsync(InProcessCluster cluster, int index)
    {
        await cluster.UntilAsync(index, status => status.Serving);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{(await cluster.StartWebServerAsync(index)).Address}") };
        string? line = null;
        await Polling.UntilAsync(async () =>
        {
            var lines = (await http.GetStringAsync("/metrics")).Split('\n');
            line = Array.Find(lines, l =>
                l.StartsWith("firecloud_backup_last_success_timestamp_seconds{", StringComparison.Ordinal)
            );
            return line is not null;
        });
        return long.Parse(line!.Split(' ')[1], CultureInfo.InvariantCulture);
    }

    private async Task<long> ReadBackupTimeAsync()
    {
        var result = await node.Client.RunAsync(LastBackup.Key.Bytes, Operation.Get, Polling.Timeout, default);
        Assert.Equal(ResultKind.Done, result.Kind);
        return LastBackup.DecodeUnixMs(result.Value);
    }

    private BackupSummary WriteBackup(int day, ulong clusterId = 1, string? directory = null)
    {
        var time = DateTimeOffset.UnixEpoch.AddDays(day);
        using var writer = new BackupWriter(directory ?? _directory);
        writer.WriteHeader(new BackupHeader(clusterId, time, Epoch: 1, Shards: 256, [("a:1", 1)]));
        return writer.Complete(time, default);
    }

    private async Task<ProcessResult> RunAsync(int exitCode, string script)
    {
        var info = Command.Program(
            "bash",
            "-eo",
            "pipefail",
            "-c",
            $"firecloud() {{ dotnet \"$0\" \"$@\"; }}; {script}",
            Command.HostDll
        );
        info.Environment["TMPDIR"] = info.WorkingDirectory = _directory;
        info.Environment["FIRECLOUD_NODES"] = node.Address;
        var result = await Command.RunAsync(info);
        Assert.True(result.ExitCode == exitCode, $"{script}: {result}");
        return result;
    }
}
