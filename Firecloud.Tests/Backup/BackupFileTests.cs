// Tests the backup file format (docs/reference/backup-format.md). The reader must return exactly the records that were written,
// and must reject corrupt files.
using System.Buffers.Binary;
using CsCheck;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Backup;

public sealed class BackupFileTests : IDisposable
{
    // These constants are hex dumps of backup files that every future version must be able to read. Never change them; add a new
    // constant for each new format.
    private const string Format3 =
        "46495245434C424B03000000011C0000006605369CB87D3DDFC100000000000000F6A1ABFEF9620180020203613A31020362"
        + "3A3201024A0000006C6C8F5EBF1D464B000161013101AC0202090000000000000005000001620001AC020209000000000000"
        + "0006F5E19ECCE5EE01B0EA010101630A0100000001010000000201AC020209000000000000000700030D000000A38B2459AE"
        + "20B8DEC6B1ABFEF962030E010A01AC02";

    private const string Format4 =
        "46495245434C424B04000000011C0000006605369CB87D3DDFC100000000000000F6A1ABFEF9620180020203613A31020362"
        + "3A320102D20000004D6D71E6B0CE9F21000161013101AC0202090000000000000005000001620001AC020209000000000000"
        + "0006F5E19ECCE5EE01B0EA010101630A0100000001010000000201AC02020900000000000000070004027434140200000065"
        + "3000000000020000006531000000000000000205027435180200000065300200000076300200000065310200000076310000"
        + "0002060274361402000000653000000000020000006531000000000000000207027437240200000065300800000000000000"
        + "0000000002000000653108000000000000000000F03F00000002030D000000C36C42810AAB7DE9C6B1ABFEF962077A020A01"
        + "AC02";

    private const string Format5 =
        "46495245434C424B05000000011C0000006605369CB87D3DDFC100000000000000F6A1ABFEF9620180020203613A31020362"
        + "3A320102D20000004D6D71E6B0CE9F21000161013101AC0202090000000000000005000001620001AC020209000000000000"
        + "0006F5E19ECCE5EE01B0EA010101630A0100000001010000000201AC02020900000000000000070004027434140200000065"
        + "3000000000020000006531000000000000000205027435180200000065300200000076300200000065310200000076310000"
        + "0002060274361402000000653000000000020000006531000000000000000207027437240200000065300800000000000000"
        + "0000000002000000653108000000000000000000F03F00000002030D000000C36C42810AAB7DE9C6B1ABFEF962077A020A01"
        + "AC02";

    private static readonly BackupHeader Header = new(
        0xC1,
        DateTimeOffset.FromUnixTimeMilliseconds(1_700_000_000_123),
        1,
        256,
        [("a:1", 2), ("b:2", 1)]
    );

    private static readonly Ballot HighestBallot = new(1, 300, 2, 9);

    private static readonly BackupRecord GoldenHash = new([0x63], HashValue.Encode([([1], [2])]), new(HighestBallot, 7), 0)
    {
        ValueKind = ValueKind.Hash,
    };

    private static readonly BackupRecord[] GoldenTrees =
    [
        .. TreeSamples.Kinds.SelectMany(kind => TreeSamples.Create($"t{(int)kind}", kind, 2)),
    ];

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void BackupReader_returns_the_header_and_records_that_BackupWriter_wrote() =>
        Gen.Int.Sample(
            seed =>
            {
                var random = new Random(seed);
                var records = Enumerable.Range(0, random.Next(40)).Select(_ => CreateRandomRecord(random)).ToArray();
                var file = WriteBackup(records);
                try
                {
                    using var reader = new BackupReader(file);
                    Assert.Equal(Header with { Members = reader.Header.Members }, reader.Header);
                    Assert.Equal(Header.Members, reader.Header.Members);
                    Assert.Equal(records.Select(FormatRecord), reader.ReadRecords().Select(FormatRecord));
                    var summary = reader.Summary!;
                    Assert.Equal((records.Length, 1u, 300ul), (summary.Records, summary.HighestEpoch, summary.HighestRound));
                    Assert.Equal(records.Sum(r => r.Key.Length + r.Value.Length), summary.Bytes);
                    Assert.Equal(records.Select(r => r.Value.Length).Append(0).Max(), summary.LongestValue);
                }
                finally
                {
                    File.Delete(file);
                }
            },
            iter: 100
        );

    [Fact]
    public void Verify_rejects_a_truncated_or_corrupted_file()
    {
        var random = new Random(7);
        var original = File.ReadAllBytes(WriteBackup([.. Enumerable.Range(0, 5).Select(_ => CreateRandomRecord(random))]));
        for (var offset = 0; offset < original.Length; offset++)
        {
            AssertRejected(original[..offset]);
            var corrupted = original.ToArray();
            corrupted[offset] ^= (byte)(1 << random.Next(8));
            AssertRejected(corrupted);
        }
        AssertRejected([.. original, 0]);
    }

    [Fact]
    public void Verify_rejects_missing_duplicated_or_reordered_blocks()
    {
        var random = new Random(7);
        var largeRecords = Enumerable
            .Range(0, 3)
            .Select(_ => CreateRandomRecord(random) with { Value = new byte[BackupFormat.BlockSize] })
            .ToArray();
        // The file consists of the preamble, a header block, three record blocks and an end block.
        var blocks = SplitIntoBlocks(File.ReadAllBytes(WriteBackup(largeRecords)));
        Assert.Equal(6, blocks.Count);
        AssertRejected(Join(0, 1, 2, 4, 5));
        AssertRejected(Join(0, 1, 2, 2, 3, 4, 5));
        AssertRejected(Join(0, 1, 3, 2, 4, 5));
        AssertRejected(Join(0, 2, 3, 4, 5));
        AssertRejected(Join(0, 1, 5));

        byte[] Join(params int[] order) => [.. order.SelectMany(i => blocks[i])];
    }

    [Fact]
    public void Verify_reports_why_a_file_cannot_be_read_as_a_backup()
    {
        var newer = File.ReadAllBytes(WriteBackup([]));
        newer[8] = 6;
        Assert.Contains("has format 6, but this program reads formats 3 to 5", AssertRejected(newer), StringComparison.Ordinal);
        Assert.Contains(
            "is not a Firecloud backup",
            AssertRejected("PK and so on, a file of another kind"u8.ToArray()),
            StringComparison.Ordinal
        );
        Assert.Contains("is not a Firecloud backup", AssertRejected([]), StringComparison.Ordinal);
        Assert.Contains(
            "cannot be read",
            Assert.Throws<BackupFileException>(() => FirecloudBackup.Verify(_directory + "/none")).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void Verify_does_not_allocate_a_buffer_for_a_block_length_that_exceeds_the_file_size()
    {
        var bytes = File.ReadAllBytes(WriteBackup([]));
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(BackupFormat.PreambleLength + 1), BackupFormat.MaxBlockSize);
        var before = GC.GetAllocatedBytesForCurrentThread();
        AssertRejected(bytes);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 1_000_000);
    }

    [Fact]
    public void BackupWriter_leaves_the_target_path_unchanged_unless_the_backup_succeeds()
    {
        var target = Path.Combine(_directory, "b");
        using (var writer = new BackupWriter(target))
        {
            writer.WriteHeader(Header);
            writer.Add(CreateRandomRecord(new Random(1)));
            Assert.False(File.Exists(target));
        }
        // A writer that is disposed before Complete deletes its partial file.
        Assert.Empty(Directory.GetFiles(_directory));

        using (var writer = new BackupWriter(target))
        {
            writer.WriteHeader(Header);
            File.WriteAllText(target, "unrelated content");
            Assert.Contains(
                "already exists",
                Assert.Throws<BackupFileException>(() => writer.Complete(Header.Begun, HighestBallot)).Message,
                StringComparison.Ordinal
            );
        }
        Assert.Equal("unrelated content", File.ReadAllText(target));
        Assert.Contains(
            "already exists",
            Assert.Throws<BackupFileException>(() => new BackupWriter(target)).Message,
            StringComparison.Ordinal
        );
        Assert.Contains(
            "cannot be written",
            Assert.Throws<BackupFileException>(() => new BackupWriter(_directory + "/no/b")).Message,
            StringComparison.Ordinal
        );
        Assert.Single(Directory.GetFiles(_directory));
    }

    [Fact]
    public void BackupWriter_cleanup_deletes_only_abandoned_partial_files()
    {
        string[] names = ["firecloud-killed.partial", "firecloud-locked.partial", "firecloud-new.partial", "mine.partial"];
        var paths = names.Select(n => Path.Combine(_directory, n)).ToArray();
        foreach (var path in paths)
            File.WriteAllText(path, "half");
        using var locked = new FileStream(paths[1], FileMode.Open, FileAccess.ReadWrite, FileShare.None);
        foreach (var path in paths.Where(p => p != paths[2]))
            File.SetLastWriteTimeUtc(path, DateTime.UtcNow.AddHours(-1));
        using (new BackupWriter(_directory)) { }
        Assert.Equal(paths[1..], Directory.GetFiles(_directory).Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData(Format3, 30_000, 3)]
    [InlineData(Format4, 30_000, 7)]
    [InlineData(Format5, 30_000, 7)]
    public void BackupReader_reads_the_golden_file_of_each_format(string hex, long leaseMs, int count)
    {
        var file = Path.Combine(_directory, "golden");
        File.WriteAllBytes(file, Convert.FromHexString(hex));
        using var reader = new BackupReader(file);
        var expected = GoldenRecords(leaseMs).Append(GoldenHash).Concat(GoldenTrees).Take(count);
        Assert.Equal(expected.Select(FormatRecord), reader.ReadRecords().Select(FormatRecord));
        Assert.Equal(Header with { Members = reader.Header.Members, Format = reader.Header.Format }, reader.Header);
        Assert.Equal(hex == Format5, reader.Header.HasSameShards(Header.Shards));
    }

    [Fact]
    public void Every_backup_format_has_a_golden_file() =>
        Assert.Equal(
            Enumerable.Range((int)BackupFormat.MinFormat, (int)(BackupFormat.Format - BackupFormat.MinFormat + 1)),
            new[] { Format3, Format4, Format5 }.Select(hex =>
                BinaryPrimitives.ReadInt32LittleEndian(Convert.FromHexString(hex).AsSpan(8))
            )
        );

    [Fact]
    public void BackupWriter_writes_the_golden_file_of_the_current_format() =>
        Assert.Equal(
            Format5,
            Convert.ToHexString(File.ReadAllBytes(WriteBackup([.. GoldenRecords(30_000), GoldenHash, .. GoldenTrees])))
        );

    [Theory]
    [InlineData("01", "ends after 2000 of 2001")]
    [InlineData("02", "ends after 1000 of 2001")]
    [InlineData("0112", "ends after 2000 of 2001")]
    [InlineData("0312", "ends after 1000 of 2001")]
    [InlineData("12", "lacks its first 1000")]
    [InlineData("4", "more elements than its count")]
    [InlineData("5", "not a valid zset")]
    public void Verify_rejects_an_incomplete_or_invalid_collection(string order, string message)
    {
        var list = TreeSamples.Create("k", ValueKind.List, 2001).ToArray();
        list = [.. list, GoldenHash, list[0] with { Count = 999 }, list[0] with { ValueKind = ValueKind.SortedSetTree }];
        Assert.Contains(message, AssertRejected(File.ReadAllBytes(WriteBackup([.. order.Select(i => list[i - '0'])]))));
    }

    [Theory]
    [InlineData(ValueKind.Hash, "not a valid hash")]
    [InlineData(ValueKind.Set, "not a valid set")]
    [InlineData(ValueKind.SortedSet, "not a valid zset")]
    [InlineData((ValueKind)200, "Value type 200")]
    internal void Verify_rejects_a_value_that_does_not_match_its_type(ValueKind kind, string message)
    {
        var bytes = File.ReadAllBytes(WriteBackup([GoldenHash with { Value = [1], ValueKind = kind }]));
        Assert.Contains(message, AssertRejected(bytes), StringComparison.Ordinal);
    }

    [Fact]
    public void Verify_rejects_a_lease_longer_than_the_maximum()
    {
        var bytes = File.ReadAllBytes(WriteBackup(GoldenRecords(Operation.MaxLeaseMs + 1)));
        Assert.Contains($"exceeds the maximum of {Operation.MaxLeaseMs} ms", AssertRejected(bytes), StringComparison.Ordinal);
    }

    [Fact]
    public void BackupWriter_names_the_file_after_the_cluster_ID_and_time_when_the_target_is_a_directory() =>
        Assert.Equal("firecloud-00000000000000c1-20231114T221320.123Z.backup", Path.GetFileName(WriteBackup([], _directory)));

    private static BackupRecord[] GoldenRecords(long leaseMs) =>
        [
            new([0x61], [0x31], new RecordVersion(HighestBallot, 5), 0),
            new([0x62], [], new RecordVersion(HighestBallot, 6), 4_102_444_800_123) { LeaseMs = leaseMs },
        ];

    private static BackupRecord CreateRandomRecord(Random random)
    {
        var (key, value) = (new byte[random.Next(1, 40)], new byte[random.Next(300)]);
        random.NextBytes(key);
        random.NextBytes(value);
        var ballot = new Ballot(
            (uint)random.Next(1, 9),
            (ulong)random.NextInt64() >> random.Next(2, 60),
            random.Next(8),
            (ulong)random.NextInt64()
        );
        return new BackupRecord(
            key,
            value,
            new RecordVersion(ballot, (ulong)random.NextInt64()),
            random.Next(2) * random.NextInt64()
        );
    }

    private static string FormatRecord(BackupRecord r) =>
        $"{Convert.ToHexString(r.Key)} {Convert.ToHexString(r.Value)} {r.Version} {r.ExpiresAt} {r.LeaseMs} {r.ValueKind} "
        + $"{r.Offset} {r.Count}";

    private static List<byte[]> SplitIntoBlocks(byte[] file)
    {
        var blocks = new List<byte[]> { file[..BackupFormat.PreambleLength] };
        for (var offset = BackupFormat.PreambleLength; offset < file.Length; offset += blocks[^1].Length)
        {
            blocks.Add(
                file[
                    offset..(
                        offset + BackupFormat.BlockHeaderLength + BinaryPrimitives.ReadInt32LittleEndian(file.AsSpan(offset + 1))
                    )
                ]
            );
        }
        return blocks;
    }

    private string WriteBackup(BackupRecord[] records, string? target = null)
    {
        using var writer = new BackupWriter(target ?? Path.Combine(_directory, Path.GetRandomFileName()));
        writer.WriteHeader(Header);
        foreach (var record in records)
            writer.Add(record);
        return writer.Complete(Header.Begun.AddSeconds(1), HighestBallot).File;
    }

    private string AssertRejected(byte[] bytes)
    {
        var file = Path.Combine(_directory, "damaged");
        File.WriteAllBytes(file, bytes);
        return Assert.Throws<BackupFileException>(() => FirecloudBackup.Verify(file)).Message;
    }
}
