using System.Text;
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Tests.Client;
using Xunit;

namespace Firecloud.Tests.Backup;

/// <summary>Tests that backups and exports without value types restore their hashes as hashes.</summary>
[Collection(nameof(SingleNode))]
public sealed class LegacyHashTests(SingleNodeFixture fixture)
{
    // The program that wrote backup format 2 produced both constants from the same three keys. Never change them.
    private const string Backup =
        "46495245434C424B020000000111000000CFC3A9DEE30212D601000000000000000001010103613A3101027500000056A478"
        + "7381DE574F04686173681C004643484153480101000000610100000031010000006201000000320102000300000000000000"
        + "04000662696E617279120046434841534801010000006101000000FF0102000300000000000000040004746578740C004643"
        + "48415348017465787401020003000000000000000400030700000008DBB66004DDC2AB000348061C0102";

    private const string Export =
        """{"key":"hash","value":"\u0000FCHASH\u0001\u0001\u0000\u0000\u0000a\u0001\u0000\u0000\u00001"""
        + """
            \u0001\u0000\u0000\u0000b\u0001\u0000\u0000\u00002","version":"1.2.0.3.4"}
            {"key":"binary","valueBase64":"AEZDSEFTSAEBAAAAYQEAAAD/","version":"1.2.0.3.4"}
            {"key":"text","value":"\u0000FCHASH\u0001text","version":"1.2.0.3.4"}
            """;

    [Fact]
    public async Task Old_backup_restores_hashes_as_hashes()
    {
        var file = Path.GetTempFileName();
        try
        {
            await File.WriteAllBytesAsync(file, Convert.FromHexString(Backup));
            using var reader = new BackupReader(file);
            await AssertRestoredAsync([.. reader.ReadRecords()]);
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Fact]
    public Task Old_export_imports_hashes_as_hashes() =>
        AssertRestoredAsync([.. Export.Split('\n').Select(line => FirecloudLines.Read(Encoding.UTF8.GetBytes(line), 1))]);

    private async Task AssertRestoredAsync(BackupRecord[] records)
    {
        var client = fixture.Remote;
        await new RecordLoader(client, new("restore", null), default).WriteAsync(records.ToAsyncEnumerable());
        Assert.Equal("""{"a":"1","b":"2"}""", (await client.GetAsync("hash"))!.ToString());
        Assert.Equal([255], (await client.HashGetAsync("binary", "a"))!.Value.Bytes);
        var text = (await client.GetAsync("text"))!;
        Assert.Equal((EntryType.String, "\0FCHASH\u0001text"), (text.Type, text.Text));
        foreach (var record in records)
            await client.DeleteAsync(record.Key);
    }
}
