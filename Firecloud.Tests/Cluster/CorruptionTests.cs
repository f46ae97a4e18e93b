// Tests that a node never serves or keeps a wrong value when one byte of one of its files is corrupt. The node must refuse to
// start, recover from the other members, or be unaffected.
using System.Globalization;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Clusters;
using RocksDbSharp;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cluster;

public class CorruptionTests(ITestOutputHelper output)
{
    private const int Node = 3;
    private const int Keys = 200;

    [Fact, Trait("Category", "Extended")]
    public async Task Node_never_serves_a_wrong_value_when_any_of_its_files_is_corrupt()
    {
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        await using var cluster = await InProcessCluster.StartAsync(onDisk: true);
        await FillAsync(cluster);
        await cluster.CrashAsync(Node);
        cluster.StartNode(Node); // The restart flushes the write-ahead log to an SST file.
        await WaitUntilVotingAsync(cluster);
        await cluster.CrashAsync(Node);
        var intactCopy = cluster.GetDataDirectory(Node) + ".whole";
        Copy(cluster.GetDataDirectory(Node), intactCopy);
        var (repaired, refused) = (0, 0);
        foreach (
            var name in Directory.GetFiles(intactCopy).Select(f => Path.GetFileName(f)).Order(StringComparer.Ordinal).ToArray()
        )
        {
            // The effect of corruption depends on its position, so the test changes the first byte, the last byte and a random
            // byte.
            var length = new FileInfo(Path.Combine(intactCopy, name)).Length;
            foreach (
                var offset in new[] { 0, length - 1, (long)(random.NextDouble() * length) }
                    .Where(a => a >= 0 && a < length)
                    .Distinct()
            )
            {
                Directory.Delete(cluster.GetDataDirectory(Node), recursive: true);
                Copy(intactCopy, cluster.GetDataDirectory(Node));
                FlipBit(Path.Combine(cluster.GetDataDirectory(Node), name), offset);
                var outcome = await StartWithCorruptStoreAsync(cluster);
                output.WriteLine($"{name}, byte {offset} of {length}: {outcome}");
                if (outcome.StartsWith("recovered", StringComparison.Ordinal))
                    repaired++;
                if (outcome.StartsWith("refused", StringComparison.Ordinal))
                    refused++;
                AssertStoreHasNoWrongValue(cluster.GetDataDirectory(Node));
            }
        }
        Assert.True(repaired > 5, $"repaired {repaired}, refused {refused}");
    }

    [Fact]
    public async Task Running_node_recovers_from_corruption_without_a_restart()
    {
        await using var cluster = await InProcessCluster.StartAsync(onDisk: true);
        await FillAsync(cluster);
        await cluster.CrashAsync(Node);
        cluster.StartNode(Node);
        await WaitUntilVotingAsync(cluster);
        await cluster.CrashAsync(Node);
        // Corrupt the first block of the largest SST file. Opening the store does not read this block, so the node detects the
        // corruption only after it has started.
        FlipBit(Directory.GetFiles(cluster.GetDataDirectory(Node), "*.sst").MaxBy(f => new FileInfo(f).Length)!, 100);
        cluster.StartNode(Node);
        await cluster.UntilAsync(Node, s => s.Store?.MovedAsideDirectories.Count == 1);
        await WaitUntilVotingAsync(cluster);
        await AssertAllValuesAsync(cluster);
        var reason = Directory.GetFiles(
            (await cluster.Node(Node).StatusAsync(Polling.Timeout)).Store!.MovedAsideDirectories[0],
            "REASON"
        );
        Assert.Contains(cluster.GetDataDirectory(Node), File.ReadAllText(Assert.Single(reason)), StringComparison.Ordinal);
    }

    // A replica reads the log slots before it handles any request.
    [Fact]
    public async Task Starting_node_recovers_from_a_corrupt_log_slot()
    {
        await using var cluster = await InProcessCluster.StartAsync(onDisk: true);
        await FillAsync(cluster);
        await cluster.CrashAsync(Node);
        using (var db = RocksDb.Open(new DbOptions(), cluster.GetDataDirectory(Node)))
            db.Put(RocksLayout.RecordKey(LogSlots.Keys[0].Span), "corrupt"u8.ToArray());

        cluster.StartNode(Node);

        await cluster.UntilAsync(Node, s => s.Store?.MovedAsideDirectories.Count == 1);
        await WaitUntilVotingAsync(cluster);
        await AssertAllValuesAsync(cluster);
    }

    [Fact]
    public async Task Node_reports_a_failed_store_and_keeps_running_when_its_data_directory_is_deleted()
    {
        await using var cluster = await InProcessCluster.StartAsync(onDisk: true);
        cluster.Wipe(Node);
        await cluster.UntilAsync(Node, s => s.State == "failed");
        Assert.Contains(
            cluster.GetDataDirectory(Node),
            (await cluster.Node(Node).StatusAsync(Polling.Timeout)).NotVotingReason,
            StringComparison.Ordinal
        );
        Assert.Null(Akka.Actor.CoordinatedShutdown.Get(cluster.System(Node)).ShutdownReason);
        // The write succeeds because the other members form a quorum.
        Assert.Equal(ResultKind.Done, (await cluster.PutAsync(Node, "key", "value")).Kind);
    }

    private static async Task<string> StartWithCorruptStoreAsync(InProcessCluster cluster)
    {
        try
        {
            cluster.StartNode(Node);
        }
        catch (StoreRefusedException e)
        {
            await cluster.CrashAsync(Node);
            Assert.Contains(cluster.GetDataDirectory(Node), e.Message, StringComparison.Ordinal);
            return $"refused: {e.Message}";
        }
        await WaitUntilVotingAsync(cluster);
        await AssertAllValuesAsync(cluster);
        // The preceding reads may have detected corruption and triggered a recovery, so wait until the node is voting again.
        await WaitUntilVotingAsync(cluster);
        var movedAside = (await cluster.Node(Node).StatusAsync(Polling.Timeout)).Store!.MovedAsideDirectories;
        await cluster.CrashAsync(Node);
        if (movedAside.Count == 0)
            return "nothing was lost";
        var reason = File.ReadAllText(Path.Combine(movedAside[0], "REASON"));
        foreach (var dataDirectory in movedAside)
            Directory.Delete(dataDirectory, recursive: true);
        return $"recovered: {reason}";
    }

    private static Task WaitUntilVotingAsync(InProcessCluster cluster) =>
        cluster.UntilAsync(Node, s => s.State == "voting" && s.Counters["keys"] >= Keys && Settling.AllVote(s));

    private static async Task FillAsync(InProcessCluster cluster)
    {
        for (var i = 0; i < Keys; i++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(i % 4, KeyOf(i), ValueOf(i))).Kind);
    }

    private static async Task AssertAllValuesAsync(InProcessCluster cluster)
    {
        for (var i = 0; i < Keys; i++)
        {
            var result = await cluster.GetAsync(Node, KeyOf(i));
            Assert.Equal((ResultKind.Done, ValueOf(i)), (result.Kind, System.Text.Encoding.UTF8.GetString(result.Value ?? [])));
        }
    }

    // Opens the node's store directly and asserts that every value is either correct or reported as corrupt.
    private static void AssertStoreHasNoWrongValue(string dataDirectory)
    {
        try
        {
            using var store = new RocksRecordStore(
                new RocksStoreOptions
                {
                    DataDirectory = dataDirectory,
                    Member = Node,
                    Votes = [2, 1, 1, 1],
                    Shards = 256,
                    WriteBufferBytes = 4 << 20,
                    ScrubBytesPerSecond = 0,
                }
            );
            for (var i = 0; i < Keys; i++)
            {
                var key = new Key(KeyOf(i));
                var record = store.Get(key.Shard(256), key).Record;
                Assert.Equal(ValueOf(i), System.Text.Encoding.UTF8.GetString(record.Value!));
            }
        }
        // The store detected the corruption and did not return a wrong value.
        catch (Exception e) when (e is StoreRefusedException or StoreCorruptedException) { }
    }

    private static string KeyOf(int i) => string.Create(CultureInfo.InvariantCulture, $"key-{i}");

    private static string ValueOf(int i) =>
        string.Create(CultureInfo.InvariantCulture, $"value {i} {new string((char)('a' + i % 26), 50)}");

    private static void FlipBit(string file, long offset)
    {
        using var bytes = File.Open(file, FileMode.Open, FileAccess.ReadWrite);
        bytes.Seek(offset, SeekOrigin.Begin);
        var value = bytes.ReadByte();
        bytes.Seek(offset, SeekOrigin.Begin);
        bytes.WriteByte((byte)(value ^ 0x20));
    }

    /// <summary>Copies the files of a closed store, except for the file that reserves disk space.</summary>
    internal static void Copy(string from, string to)
    {
        Directory.CreateDirectory(to);
        foreach (var file in Directory.GetFiles(from))
        {
            if (Path.GetFileName(file) != "reserve")
                File.Copy(file, Path.Combine(to, Path.GetFileName(file)));
        }
    }
}
