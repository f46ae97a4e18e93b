using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs the backup, restore, export and import commands as processes.</summary>
public sealed class BackupCommandTests(InProcessNode node) : IClassFixture<InProcessNode>, IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact, Trait("Category", "Extended")]
    public async Task Backup_exits_with_code_1_when_it_omits_a_corrupt_collection()
    {
        await node.Client.HashSetAsync("tree", Enumerable.Range(0, 3000).ToDictionary(i => $"field{i}", i => $"{i}"));
        var root = TreeRoot.Decode(ValueKind.HashTree, (await node.Client.GetAsync("tree"))!.StoredBytes.ToArray());
        var page = PageKeys.Create(new Key("tree"), root.Id, root.GetPages().First().PageId);
        await node.Client.RunAsync(new StoreKey(page.Bytes) { IsInternal = true }, Operation.Delete(), null, default);

        Assert.Contains("lacks tree", (await RunAsync(1, "backup", _directory)).Output, StringComparison.Ordinal);
        await node.Client.DeleteAsync("tree");
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Restore_with_a_prefix_changes_neither_existing_keys_nor_other_keys_nor_the_epoch()
    {
        StoreKey[] keys = ["p:changed", "p:deleted", "other", StoreKey.FromStored(DatabaseKeys.ToKey(3, [.. "p:3"u8]))];
        foreach (var key in keys)
            await node.Client.PutAsync(key, "old");
        var file = (await FirecloudBackup.BackupAsync(node.Client, _directory)).File;
        var epoch = (await ClusterView.FetchAsync(node.Client, default)).Configuration.Epoch;
        await DeleteAllAsync();
        await node.Client.PutAsync("p:changed", "new");

        await RunAsync(3, "restore", file, "--prefix", "typo:");
        Assert.Equal("new - - -", await RestoreAsync(7, "--prefix", "p:", "--dry-run"));
        Assert.Equal("new old - -", await RestoreAsync(7, "--prefix", "p:"));
        Assert.Contains(
            "other databases (3)",
            (await RunAsync(7, "restore", file, "--prefix", "p:")).Errors,
            StringComparison.Ordinal
        );
        Assert.Equal("old old old -", await RestoreAsync(0, "--database", "0", "--overwrite"));
        Assert.Equal("old old old old", await RestoreAsync(0, "--prefix", "p:", "--database", "3"));
        Assert.Equal(epoch, (await ClusterView.FetchAsync(node.Client, default)).Configuration.Epoch);
        await RunAsync(0, "delete-prefix", "p:", "--database", "3");
        Assert.Equal("old old old -", await RestoreAsync(0, "--prefix", "p:", "--dry-run"));
        await RunAsync(0, "restore", file, "--add-prefix", "r:");
        Assert.Equal("r:p:3\n", (await RunAsync(0, "scan", "--database", "3")).Output);
        Assert.Equal(3, await node.Client.DeletePrefixAsync("r:"));
        await RunAsync(0, "delete-prefix", "r:", "--database", "3");
        await DeleteAllAsync();

        Task DeleteAllAsync() => Task.WhenAll(keys.Select(key => node.Client.DeleteAsync(key)));

        async Task<string> RestoreAsync(int exitCode, params string[] arguments)
        {
            await RunAsync(exitCode, ["restore", file, .. arguments]);
            var entries = await Task.WhenAll(keys.Select(key => node.Client.GetAsync(key)));
            return string.Join(' ', entries.Select(entry => entry?.Text ?? "-"));
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Dry_run_of_delete_prefix_lists_ten_keys_and_deletes_nothing()
    {
        string[] names = [.. Enumerable.Range(10, 12).Select(i => $"d:{i}")];
        foreach (var name in names)
            await node.Client.PutAsync(StoreKey.FromStored(DatabaseKeys.ToKey(2, new Key(name).Bytes)), "v");

        var preview = await RunAsync(0, "delete-prefix", "d:", "--database", "2", "--dry-run");

        Assert.Equal([.. names[..10], "Would delete 12 keys", ""], preview.Output.Split('\n'));
        Assert.Equal("Deleted 12 keys\n", (await RunAsync(0, "delete-prefix", "d:", "--database", "2")).Output);
    }

    [Fact]
    public async Task Backup_and_export_files_round_trip_all_keys()
    {
        for (var i = 0; i < 50; i++)
            await node.Client.PutAsync($"key {i}", $"välue {i}");
        var saved = await RunAsync(0, "backup", _directory, "--json");
        var summary = JsonNode.Parse(saved.Output)!;
        Assert.Equal(("done", 50), ((string?)summary["status"], (int)summary["keys"]!));
        var file = (string)summary["file"]!;
        Assert.Equal(file, Assert.Single(Directory.GetFiles(_directory)));
        var status = await node.Client.StatusAsync(node.Address, TimeSpan.FromSeconds(30));
        Assert.Equal(status.Cluster, ((string)summary["cluster"]!).TrimStart('0'));

        var nonEmptyRestore = await RunAsync(3, "restore", file);
        Assert.Contains(
            "The cluster already contains keys, so nothing was written.",
            nonEmptyRestore.Errors,
            StringComparison.Ordinal
        );
        for (var i = 0; i < 50; i++)
            await node.Client.DeleteAsync($"key {i}");
        Assert.Contains("50 keys", (await RunAsync(0, "restore", file)).Output, StringComparison.Ordinal);
        Assert.Equal("välue 7", (await node.Client.GetAsync("key 7"))!.Text);
        await RunAsync(0, "restore", file, "--overwrite");

        var lines = await RunAsync(0, "export", "-");
        Assert.Equal(52, lines.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries).Length);
        var version = (await node.Client.GetAsync("key 7"))!.Version;
        Assert.Contains(
            $$"""{"key":"key 7","value":"välue 7","version":"{{version}}"}""",
            lines.Output,
            StringComparison.Ordinal
        );
        Assert.Contains("already has keys", (await RunAsync(3, lines.Output, ["import", "-"])).Errors, StringComparison.Ordinal);
        var dryRun = await RunAsync(3, lines.Output, ["import", "-", "--dry-run"]);
        Assert.Contains("already has keys", dryRun.Errors, StringComparison.Ordinal);
        for (var i = 0; i < 50; i++)
            await node.Client.DeleteAsync($"key {i}");
        Assert.Contains("was backed up", (await RunAsync(3, lines.Output, ["import", "-"])).Errors, StringComparison.Ordinal);
        var imported = await RunAsync(0, lines.Output, ["import", "-", "--ignore-versions"]);
        Assert.Contains("Imported 50 lines", imported.Output, StringComparison.Ordinal);
        Assert.Equal("välue 7", (await node.Client.GetAsync("key 7"))!.Text);
        var exportFile = Path.Combine(_directory, "lines");
        await RunAsync(0, "export", exportFile);
        Assert.All([file, exportFile], f => Assert.Equal(FileModes.OwnerOnlyFile, FileModes.Get(f)));
        Assert.Contains("already exists", (await RunAsync(2, "export", exportFile)).Errors, StringComparison.Ordinal);
        await RunAsync(0, "import", exportFile, "--json", "--ignore-versions");
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Backup_commands_reject_unusable_files_with_an_error_message()
    {
        var client = node.Client;
        await client.PutAsync("stays", "as it is");
        var file = Path.Combine(_directory, "b.backup");
        await RunAsync(0, "backup", file);
        Assert.Contains("already exists", (await RunAsync(2, "backup", file)).Errors, StringComparison.Ordinal);
        Assert.Contains(
            "cannot be written",
            (await RunAsync(2, "backup", _directory + "/none/b")).Errors,
            StringComparison.Ordinal
        );
        await client.PutAsync("stays", "newer");

        var bytes = await File.ReadAllBytesAsync(file);
        await File.WriteAllBytesAsync(file, bytes[..^1]);
        Assert.Contains(
            "is corrupt and cannot be used. The file is truncated: it ends after",
            (await RunAsync(2, "restore", file, "--overwrite")).Errors,
            StringComparison.Ordinal
        );
        await File.WriteAllTextAsync(file, "something else");
        Assert.Contains(
            "is not a Firecloud backup",
            (await RunAsync(2, "restore", file, "--overwrite")).Errors,
            StringComparison.Ordinal
        );
        Assert.Contains(
            "cannot be read",
            (await RunAsync(2, "restore", _directory + "/none", "--overwrite")).Errors,
            StringComparison.Ordinal
        );

        await File.WriteAllTextAsync(file, "{\"key\":\"stays\",\"value\":\"not this\"}\nnonsense\n");
        Assert.Contains(
            "Line 2: The line is not valid JSON",
            (await RunAsync(2, "import", file)).Errors,
            StringComparison.Ordinal
        );
        Assert.Equal("newer", (await client.GetAsync("stays"))!.Text);
        Assert.Contains(
            "No keys were written",
            (await RunAsync(2, "nonsense\n", ["import", "-"])).Errors,
            StringComparison.Ordinal
        );
        var piped = await RunAsync(2, "{\"key\":\"piped\",\"value\":\"v\"}\nnonsense\n", ["import", "-"]);
        Assert.Contains("Line 2: The line is not valid JSON", piped.Errors, StringComparison.Ordinal);
        Assert.Null(await client.GetAsync("piped"));
        await client.DeleteAsync("stays");
    }

    private Task<ProcessResult> RunAsync(int exitCode, params string[] arguments) => RunAsync(exitCode, "", arguments);

    private async Task<ProcessResult> RunAsync(int exitCode, string input, string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_NODES"] = node.Address;
        var finished = await Command.RunAsync(info, input);
        Assert.True(finished.ExitCode == exitCode, $"{string.Join(' ', arguments)}: {finished}");
        return finished;
    }
}
