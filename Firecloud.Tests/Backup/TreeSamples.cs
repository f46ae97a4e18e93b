using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.Tests.Backup;

/// <summary>Creates, reads and corrupts collections that are stored as B-trees.</summary>
internal static class TreeSamples
{
    public const string SmallPages = "firecloud.limits { value = 512 B, transaction = 64 KiB }";

    public static readonly ValueKind[] Kinds = [ValueKind.List, ValueKind.HashTree, ValueKind.SetTree, ValueKind.SortedSetTree];

    /// <summary>Returns the chunks of a collection. Element i has the name "e{i}", the value "v{i}" and the score i.</summary>
    public static IEnumerable<BackupRecord> Create(string key, ValueKind kind, int count) =>
        Enumerable
            .Range(0, count)
            .Chunk(1000)
            .Select(numbers => new BackupRecord(
                Encoding.UTF8.GetBytes(key),
                [.. numbers.SelectMany(i => Encode(kind, i))],
                default,
                0
            )
            {
                ValueKind = kind,
                Offset = numbers[0],
                Count = count,
            });

    public static MemoryStream ToLines(IEnumerable<BackupRecord> records)
    {
        var lines = new MemoryStream();
        foreach (var record in records)
            FirecloudLines.Write(lines, record);
        lines.Position = 0;
        return lines;
    }

    public static Task ImportAsync(FirecloudClient client, IEnumerable<BackupRecord> records) =>
        TestImport.RunAsync(client, ToLines(records), ignoreVersions: true);

    public static async Task<BackupRecord[]> ExportAsync(FirecloudClient client)
    {
        using var lines = new MemoryStream();
        await FirecloudLines.ExportAsync(client, KeyRange.All, lines);
        var texts = Encoding.UTF8.GetString(lines.ToArray()).Split('\n', StringSplitOptions.RemoveEmptyEntries);
        return Array.ConvertAll(texts[1..^1], line => FirecloudLines.Read(Encoding.UTF8.GetBytes(line), 1));
    }

    /// <summary>Asserts that the records have the same elements and expirations, and that lists have the same order.</summary>
    public static void AssertEqual(IEnumerable<BackupRecord> expected, IEnumerable<BackupRecord> actual) =>
        Assert.Equal(
            expected.SelectMany(Describe).Order(StringComparer.Ordinal).ToArray(),
            actual.SelectMany(Describe).Order(StringComparer.Ordinal).ToArray()
        );

    public static async Task<BackupRecord> GetRootAsync(FirecloudClient client, string key) =>
        BackupRecord.From(new Key(key), await client.RunAsync(key, Operation.Get, null, default))!;

    /// <summary>Corrupts a collection by deleting its last B-tree leaf page, or a leaf of its first index.</summary>
    public static async Task DeletePageAsync(FirecloudClient client, BackupRecord record, bool inFirstIndex = false)
    {
        var root = TreeRoot.Decode(record.ValueKind, record.Value);
        var child = inFirstIndex ? root.GetPages().First() : root.GetPages().Last();
        while (child.Height > 0)
            child = TreeNode.Decode(child, (await RunAsync(Operation.Get)).Value!).Children[^1];
        Assert.Equal(ResultKind.Done, (await RunAsync(Operation.Delete())).Kind);

        Task<OperationResult> RunAsync(Operation operation) =>
            client.RunAsync(
                new StoreKey(PageKeys.Create(new Key(record.Key), root.Id, child.PageId).Bytes) { IsInternal = true },
                operation,
                null,
                default
            );
    }

    private static byte[] Encode(ValueKind kind, int i) =>
        CollectionValue.Encode(
            ValueKinds.ToType(kind),
            [new CollectionMember(Encoding.UTF8.GetBytes($"e{i}"), i) { Value = Encoding.UTF8.GetBytes($"v{i}") }]
        );

    private static IEnumerable<string> Describe(BackupRecord record) =>
        CollectionValue
            .Decode(record.Value, ValueKind.Hash)
            .Select(
                (element, i) =>
                    $"{new Key(record.Key)} {record.ValueKind} {(record.LeaseMs > 0 ? record.LeaseMs : record.ExpiresAt)} "
                    + $"{(record.ValueKind == ValueKind.List ? record.Offset + i : 0)} "
                    + $"{Convert.ToHexString(element.Name)} {Convert.ToHexString(element.Value)}"
            );
}
