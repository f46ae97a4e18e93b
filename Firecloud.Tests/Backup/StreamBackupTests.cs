using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;
using static Firecloud.Tests.Backup.TreeSamples;

namespace Firecloud.Tests.Backup;

/// <summary>Tests backup, restore, export and import of streams.</summary>
public sealed class StreamBackupTests
{
    private const string First = """{"id":"1-0","fields":["a","1","a",""]}""";
    private const string Second = """{"id":"2-0","fieldsBase64":["/w==",""]}""";
    private const string Metadata = """{"lastId":"9-1","maxDeletedId":"3-0","entriesAdded":4}""";
    private const string Group = """{"group":"g","lastDeliveredId":"3-0","entriesRead":-1}""";
    private const string Consumer = """{"group":"g","consumerBase64":"/w==","seenAtMs":5}""";
    private const string Pending = """{"group":"g","consumerBase64":"/w==","id":"3-0","deliveredAtMs":6,"deliveries":7}""";

    [Fact]
    public async Task Line_round_trips_every_kind_of_record()
    {
        const string Records = $"{First},{Second},{Metadata},{Group},{Consumer},{Pending}";
        Assert.Equal(
            $$"""{"key":"k","type":"stream","entries":[{{Records}}],"offset":0,"count":6,"version":"none"}""" + "\n",
            Encoding.UTF8.GetString(ToLines(await ParseAsync(Records)).ToArray())
        );
    }

    [Theory]
    [InlineData(First, "not followed by the last ID")]
    [InlineData(Group, "not followed by the last ID")]
    [InlineData($"{Second},{First},{Metadata}", "ascending order")]
    [InlineData($"{Metadata},{Metadata}", "repeated")]
    [InlineData($"{Metadata},{Consumer}", "group of a consumer")]
    [InlineData($"{Metadata},{Group},{Pending}", "consumer of a pending entry")]
    [InlineData("""{"id":"9-2","fields":["a","b"]},""" + Metadata, "9-1 is below")]
    [InlineData("""{"id":"0-0","fields":["a","b"]}""", "the ID 0-0")]
    [InlineData("""{"id":"1-0","fields":["a"]}""", "invalid fields")]
    [InlineData("""{"id":"x","fields":["a","b"]}""", "array of stream records")]
    [InlineData("""{"id":"1-0","fields":["a",null]}""", "array of stream records")]
    [InlineData("""{"lastId":"1-0"}""", "array of stream records")]
    [InlineData("1", "array of stream records")]
    public async Task Import_rejects_an_invalid_stream(string records, string error) =>
        Assert.Contains(error, (await Assert.ThrowsAsync<ImportLineException>(() => ParseAsync(records))).Message);

    [Fact, Trait("Category", "Extended")]
    public async Task Restore_and_import_keep_the_entries_and_the_state_of_the_groups()
    {
        using var work = new WorkDirectory();
        await using var source = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var target = await InProcessCluster.StartWithRespAsync("", SmallPages, [1]);
        await using FirecloudClient saver = await ConnectAsync(source),
            client = await ConnectAsync(target);
        await using RespTestClient original = await source.ConnectAsync(),
            copy = await target.ConnectAsync();
        await FillAsync(
            original,
            "XGROUP CREATE k g 0;XREADGROUP GROUP g b COUNT 900 STREAMS k >;XREADGROUP GROUP g a COUNT 600 STREAMS k >;"
                + "XDEL k 7 3000;XACK k g 8;XGROUP CREATECONSUMER k g idle;XGROUP CREATE new g $ MKSTREAM;XADD empty MAXLEN 0 5-5 a b"
        );
        var exported = await ExportAsync(saver);

        await FirecloudBackup.RestoreAsync(
            client,
            (await FirecloudBackup.BackupAsync(saver, work.Path)).File,
            ignoreVersions: true
        );
        await AssertCopiedAsync();
        await copy.ExecuteAsync("DEL", "k", "new", "empty");
        await ImportAsync(client, exported);
        await AssertCopiedAsync();

        async Task AssertCopiedAsync()
        {
            AssertEqual(exported, await ExportAsync(client));
            foreach (var key in new[] { "k", "new", "empty" })
            {
                string[] info = ["XINFO", "STREAM", key, "FULL", "COUNT", "0"];
                Assert.Equal(GetState(await original.ExecuteAsync(info)), GetState(await copy.ExecuteAsync(info)));
                Assert.Equal(key == "k" ? 2998 : 0, (await client.GetAsync(key))!.Count);
            }
            Assert.Equal(":899", await copy.ExecuteAsync("XGROUP", "DELCONSUMER", "k", "g", "b"));
        }

        // The preceding fields depend on the page size.
        static string GetState(string info) => info[info.IndexOf("last-generated-id", StringComparison.Ordinal)..];
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Backup_lists_corrupt_streams_and_salvage_replaces_lost_metadata()
    {
        using var work = new WorkDirectory();
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var client = await ConnectAsync(cluster);
        await using var redis = await cluster.ConnectAsync();
        // The large entry moves the end of the stream, with its metadata, from the root to pages.
        await FillAsync(redis, $"XADD k 3001 n {new string('v', TreeRoot.MaxInlineBytes)};RENAME k lost");
        await DeletePageAsync(client, await GetRootAsync(client, "lost"));
        var forged = new TreeBuilder(new SizeLimits(100, 1000));
        forged.Add(new TreeEntry(StreamEntry.GetKey(new(1, 0)), new byte[] { 9 }));
        forged.CompleteIndex();
        await client.RunAsync("forged", Operation.Put(forged.EncodeRoot(1)) with { ValueKind = ValueKind.Stream }, null, default);

        var summary = FirecloudBackup.Verify((await FirecloudBackup.BackupAsync(client, work.Path)).File);
        Assert.Equal(["forged", "lost"], summary.CorruptKeys.Select(key => key.Text));
        await Assert.ThrowsAsync<FirecloudRefusedException>(async () => await client.ElementsAsync("forged").CountAsync());

        using var lines = new MemoryStream();
        var (intact, total) = await FirecloudLines.SalvageAsync(client, "lost", lines, default);
        Assert.InRange(intact, 2700, total);
        lines.Position = 0;
        await TestImport.RunAsync(client, lines, ignoreVersions: true);
        Assert.Equal($"\"{intact}-1\"", await redis.ExecuteAsync("XADD", "lost", $"{intact}-*", "a", "b"));
    }

    private static async Task FillAsync(RespTestClient redis, string furtherCommands)
    {
        var commands = Enumerable.Range(1, 3000).Select(i => $"XADD k {i} n {i}").Concat(furtherCommands.Split(';'));
        foreach (var batch in commands.Select(command => command.Split(' ')).Chunk(500))
            Assert.All(await redis.PipelineAsync(batch), reply => Assert.DoesNotMatch("^-", reply));
    }

    private static async Task<List<BackupRecord>> ParseAsync(string records)
    {
        using var line = new MemoryStream(Make.Bytes($$"""{"key":"k","entries":[{{records}}]}"""));
        return await new LinesSource(line, new SizeLimits(100, 1000), default)
            .ReadAsync()
            .Select(each => each.Record)
            .ToListAsync();
    }

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster) =>
        FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], new() { OperationTimeout = TimeSpan.FromSeconds(30) });
}
