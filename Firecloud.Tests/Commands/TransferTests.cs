using System.Text;
using Firecloud.Client.Bulk;
using Firecloud.Host.Backup;
using Firecloud.Host.Migration;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Commands;

public sealed class TransferTests
{
    // The output of etcdctl 3.4.
    private const string EtcdOutput = """
        {"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":5,"raft_term":2},"kvs":[
        {"key":"Ymlu","create_revision":5,"mod_revision":5,"version":1,"value":"/wA="},
        {"key":"ZW1wdHk=","create_revision":3,"mod_revision":3,"version":1},
        {"key":"bA==","create_revision":4,"mod_revision":4,"version":1,"value":"eA==","lease":7587899892245399560}],"count":3}
        """;

    private static readonly SizeLimits Limits = new(10, 100);

    [Theory]
    [InlineData("'value':'a'", "'value':'b'", "Different")]
    [InlineData("'value':'b'|'value':'a'", "'value':'a'", "")]
    [InlineData("'members':['a']", "'elements':['a']", "Different")]
    [InlineData("'elements':['a','b']", "'elements':['b','a']", "Different")]
    [InlineData("'scores':{'a':1}", "'scores':{'a':'inf'}", "Different")]
    [InlineData("'members':['b','a'],'count':3|'members':['b'],'offset':2,'count':3", "'members':['a','b']", "")]
    [InlineData("'value':'a','expiresAtMs':4000000000000", "'value':'a','expiresAtMs':4000000001000", "")]
    [InlineData("'value':'a','expiresAtMs':4000000000000", "'value':'a','expiresAtMs':4000000001001", "Different")]
    [InlineData("'value':'a','expiresAtMs':5000", "", "")]
    [InlineData("", "'value':'a','expiresAtMs':5000", "")]
    [InlineData("'value':'a','expiresAtMs':5000", "'value':'a'", "Extra")]
    [InlineData("'value':'a','expiresAtMs':5000,'leaseMs':9", "", "")]
    [InlineData("'value':'a','leaseMs':9", "'value':'a'", "Different")]
    [InlineData("'value':'b'|'value':'a'", "", "Missing")]
    [InlineData("'elements':['LONG'],'count':2|'elements':['b'],'offset':1,'count':2", "'value':'a'", "Unsupported Extra")]
    [InlineData("", "'value':'LONG'", "")]
    public async Task Transfer_writes_only_a_key_that_is_missing_or_different(string source, string target, string expected)
    {
        var store = new FakeStore(target);
        using var transfer = new Transfer(new FakeStore(source), store, default)
        {
            DeletablePrefixes =
            [
                [],
            ],
        };
        await transfer.CompareAsync(Limits, TimeProvider.System, null);
        await transfer.WriteAsync("import", deletesExtraKeys: true, null);

        Assert.Equal(expected, string.Join(' ', transfer.ReadFindings().Select(finding => finding.Status)));
        Assert.Equal(expected is "Missing" or "Different" ? 1 : 0, store.Written);
        Assert.Equal(transfer.Count(KeyStatus.Extra), store.Deleted);
    }

    [Fact]
    public async Task EtcdSource_reads_binary_and_empty_values_and_rejects_a_key_with_a_lease() =>
        Assert.Equal(
            [("p/bin", "FF00", true), ("p/empty", "", true), ("p/l", "78", false)],
            (await ReadEtcdAsync(EtcdOutput)).Select(each =>
                (Encoding.UTF8.GetString(each.Record.Key), Convert.ToHexString(each.Record.Value), each.Error is null)
            )
        );

    [Theory, InlineData("utf-8"), InlineData("utf-16")]
    public async Task EtcdSource_honors_a_byte_order_mark(string encoding)
    {
        using var input = new MemoryStream(Encoding.GetEncoding(encoding).GetBytes($"\uFEFF{EtcdOutput}\r\n"));
        Assert.Equal(3, await new EtcdSource(input, [], default).ReadAsync().CountAsync());
    }

    [Fact]
    public async Task EtcdSource_reads_a_value_that_spans_several_buffers()
    {
        var records = await ReadEtcdAsync(EtcdOutput.Replace("/wA=", new string('A', 4 << 20), StringComparison.Ordinal));
        Assert.Equal([3 << 20, 0, 1], records.Select(each => each.Record.Value.Length));
    }

    [Theory]
    [InlineData("\"count\"", "\"more\":true,\"count\"")]
    [InlineData("\"count\":3", "\"count\":4")]
    [InlineData("\"count\":3}", "\"count\":3")]
    [InlineData("\"count\":3}", "\"count\":3}{}")]
    [InlineData("value", "version")]
    [InlineData("value\":\"/wA=", "Value\":\"/wA=")]
    [InlineData("\"/wA=\"", "t")]
    [InlineData("kvs", "members")]
    [InlineData("/wA=", "?")]
    public async Task EtcdSource_rejects_incomplete_or_invalid_output_without_quoting_values(string text, string replacement)
    {
        var error = await Assert.ThrowsAsync<BackupFileException>(() =>
            ReadEtcdAsync(EtcdOutput.Replace(text, replacement, StringComparison.Ordinal))
        );
        Assert.DoesNotContain("eA==", error.Message, StringComparison.Ordinal);
    }

    private static async Task<List<SourceRecord>> ReadEtcdAsync(string json) =>
        await new EtcdSource(new MemoryStream(Encoding.UTF8.GetBytes(json)), [.. "p/"u8], default).ReadAsync().ToListAsync();

    private sealed class FakeStore(string lines) : ITransferTarget
    {
        public double Fraction => 0;

        public bool MayHaveChanged => true;

        public int Written { get; private set; }

        public int Deleted { get; private set; }

        public IAsyncEnumerable<SourceRecord> ReadAsync() =>
            lines
                .Replace("LONG", new string('x', 101), StringComparison.Ordinal)
                .Split('|', StringSplitOptions.RemoveEmptyEntries)
                .Select(fields => Encoding.UTF8.GetBytes($"{{'key':'k',{fields}}}".Replace('\'', '"')))
                .Select(line => new SourceRecord(FirecloudLines.Read(line, 1)))
                .ToAsyncEnumerable();

        public Task RaiseEpochAsync(uint sourceEpoch) => Task.CompletedTask;

        public async Task WriteAsync(IAsyncEnumerable<BackupRecord> records, ProgressStep step) =>
            Written = await records.CountAsync();

        public Task DeleteAsync(IEnumerable<byte[]> keys, ProgressStep step) => Task.FromResult(Deleted = keys.Count());
    }
}
