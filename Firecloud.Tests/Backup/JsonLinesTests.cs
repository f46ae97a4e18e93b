// Tests the JSON Lines format that export writes and import reads.
using System.Text;
using CsCheck;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Backup;

public class JsonLinesTests
{
    [Theory]
    [InlineData("k", "v", """{"key":"k","value":"v","version":"none"}""")]
    [InlineData("ä\"\n", "", """{"key":"ä\"\n","value":"","version":"none"}""")]
    public void Write_emits_UTF8_keys_and_values_as_JSON_strings(string key, string value, string line)
    {
        using var stream = new MemoryStream();
        FirecloudLines.Write(stream, new BackupRecord(Encoding.UTF8.GetBytes(key), Encoding.UTF8.GetBytes(value), default, 0));
        Assert.Equal(line + "\n", Encoding.UTF8.GetString(stream.ToArray()));
    }

    [Theory]
    [InlineData(0x31, """{"key":"k","type":"hash","fields":{"a":"1"},"version":"none"}""")]
    [InlineData(0xFF, """{"key":"k","type":"hash","fieldsBase64":{"YQ==":"/w=="},"version":"none"}""")]
    public void Write_emits_the_fields_of_a_hash(byte value, string line)
    {
        using var stream = new MemoryStream();
        var hash = HashValue.Encode([([0x61], [value])]);
        FirecloudLines.Write(stream, new BackupRecord([0x6B], hash, default, 0) { ValueKind = ValueKind.Hash });
        Assert.Equal(line + "\n", Encoding.UTF8.GetString(stream.ToArray()));
    }

    [Fact]
    public void Write_emits_the_position_of_a_chunk() =>
        Assert.Equal(
            """{"key":"k","type":"list","elements":["e1000"],"offset":1000,"count":1001,"version":"none"}""" + "\n",
            Encoding.UTF8.GetString(TreeSamples.ToLines(TreeSamples.Create("k", ValueKind.List, 1001).Skip(1)).ToArray())
        );

    [Fact]
    public void Write_and_Read_round_trip_arbitrary_bytes() =>
        Gen.Select(Gen.Byte.Array[1, 30], Gen.Byte.Array[0, 30], Gen.Long[0, long.MaxValue])
            .Sample(
                (key, value, expiresAt) =>
                {
                    using var stream = new MemoryStream();
                    FirecloudLines.Write(stream, new BackupRecord(key, value, default, expiresAt));
                    var line = stream.ToArray();
                    Assert.Equal(line.Length - 1, Array.IndexOf(line, (byte)'\n'));
                    var parsed = FirecloudLines.Read(line.AsMemory(0, line.Length - 1), 1);
                    Assert.Equal(key, parsed.Key);
                    Assert.Equal(value, parsed.Value);
                    Assert.Equal(expiresAt, parsed.ExpiresAt);
                }
            );

    [Theory]
    [InlineData("""{"key":"k","value":"v","version":"1.2.3.4.5"}""", null)]
    [InlineData("""{"keyBase64":"aw==","valueBase64":""}""", null)]
    [InlineData("""{"key":"k","value":"v" """, "The line is not valid JSON")]
    [InlineData("""["k","v"]""", "not a JSON object")]
    [InlineData("""{"key":"k","fields":{"a":"1"}}""", null)]
    [InlineData("""{"key":"k","fields":{}}""", "at least one field")]
    [InlineData("""{"key":"k","fields":["a"]}""", "valid text strings")]
    [InlineData("""{"key":"k","fields":{"a":1}}""", "valid text strings")]
    [InlineData("""{"key":"k","fields":{"a":null}}""", "valid text strings")]
    [InlineData("""{"key":"k","fields":{"\ud800":"1"}}""", "valid text strings")]
    [InlineData("""{"key":"k","fieldsBase64":{"!":""}}""", "valid Base64 strings")]
    [InlineData("""{"key":"k","value":"v","fields":{"a":"1"}}""", "more than one value")]
    [InlineData("""{"key":"k","type":"hash","value":"v"}""", "The type does not match")]
    [InlineData("""{"key":"k","type":"graph","value":"v"}""", "not a known type")]
    [InlineData("""{"key":"k","type":"list","elements":["b","a","a"]}""", null)]
    [InlineData("""{"key":"k","type":"list","count":3}""", "The type does not match")]
    [InlineData("""{"key":"k","elements":["a"],"offset":1}""", "requires \"count\"")]
    [InlineData("""{"key":"k","elements":["a"],"count":0}""", "not an integer of at least 1")]
    [InlineData("""{"key":"k","value":"v","count":1}""", "requires a collection")]
    [InlineData("""{"key":"k","type":"set","members":["b","a","a"]}""", null)]
    [InlineData("""{"key":"k","type":"zset","scoresBase64":{"YQ==":1.5,"":"-inf"}}""", null)]
    [InlineData("""{"key":"k","type":"zset","members":["a"]}""", "The type does not match")]
    [InlineData("""{"key":"k","members":[]}""", "at least one field or member")]
    [InlineData("""{"key":"k","members":[1]}""", "not an array of valid text strings")]
    [InlineData("""{"key":"k","scores":{"a":"nan"}}""", "whose values are numbers")]
    [InlineData("""{"key":"k","scores":{"a":null}}""", "whose values are numbers")]
    [InlineData("""{"key":"k"}""", "The line has no value")]
    [InlineData("""{"value":"k"}""", "The line has no key")]
    [InlineData("""{"key":"k","valeu":"v"}""", "\"valeu\" is not known")]
    [InlineData("""{"key":"k","keyBase64":"aw==","value":"v"}""", "\"keyBase64\" is specified more than once")]
    [InlineData("""{"key":"k","value":"v","expiresAtMs":"soon"}""", "\"expiresAtMs\" is not a valid time")]
    [InlineData("""{"key":"k","value":"v","expiresAtMs":0}""", "\"expiresAtMs\" is not a valid time")]
    [InlineData("""{"key":"k","value":"v","leaseMs":1}""", null)]
    [InlineData("""{"key":"k","value":"v","leaseMs":0}""", "\"leaseMs\" is not a duration")]
    [InlineData("""{"key":"k","value":"v","leaseMs":31622400001}""", "between 1 and 31622400000 ms")]
    [InlineData("""{"key":"k","value":"v","version":3}""", "\"version\" is not a version")]
    [InlineData("""{"key":"k","value":"v","version":"\ud800"}""", "\"version\" is not a version")]
    [InlineData("""{"key":"k","value":1}""", "\"value\" is not a string")]
    [InlineData("""{"key":"k","valueBase64":"?"}""", "\"valueBase64\" is not valid Base64")]
    [InlineData("""{"key":"\ud800","value":"v"}""", "\"key\" is not valid text")]
    public void Read_rejects_an_invalid_line_and_reports_the_line_number(string line, string? expectedError)
    {
        var bytes = Encoding.UTF8.GetBytes(line);
        if (expectedError is null)
        {
            Assert.Equal("k"u8, FirecloudLines.Read(bytes, 7).Key);
            return;
        }
        var error = Assert.Throws<ImportLineException>(() => FirecloudLines.Read(bytes, 7));
        Assert.StartsWith("Line 7: ", error.Message, StringComparison.Ordinal);
        Assert.Contains(expectedError, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("""{"key":"k","ÿ":"v"}""")]
    [InlineData("""{"key":"k","\ud800":"v"}""")]
    [InlineData("""{"key":"k","fields":{"ÿ":"v"}}""")]
    [InlineData("""{"key":"k","valueBase64":"\ud800"}""")]
    public void Read_rejects_a_line_that_is_not_valid_Unicode(string line) =>
        Assert.Throws<ImportLineException>(() => FirecloudLines.Read(Encoding.Latin1.GetBytes(line), 1));

    [Theory, InlineData(1), InlineData(7), InlineData(100_000)]
    public async Task LineReader_reads_lines_of_any_length_regardless_of_the_chunk_size(int chunkSize)
    {
        string[] lines = ["", "a", new('b', 65536), "", new('c', 200_000), "end"];
        using var reader = new LineReader(
            new ChunkedStream(Encoding.UTF8.GetBytes(string.Join("\r\n", lines)), chunkSize),
            1 << 20
        );
        var read = new List<string>();
        while (await reader.ReadLineAsync(default) is { } line)
            read.Add(Encoding.UTF8.GetString(line.Span));
        Assert.Equal(lines, read);
        Assert.Equal(lines.Length, reader.LineNumber);
    }

    [Fact]
    public async Task LineReader_rejects_a_line_that_exceeds_the_maximum_length()
    {
        using var reader = new LineReader(new ChunkedStream(new byte[1 << 20], 4096), 10_000);
        var error = await Assert.ThrowsAsync<ImportLineException>(async () => await reader.ReadLineAsync(default));
        Assert.Equal(1, error.Line);
    }

    private sealed class ChunkedStream(byte[] bytes, int chunkSize) : MemoryStream(bytes)
    {
        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            base.ReadAsync(buffer[..Math.Min(chunkSize, buffer.Length)], cancellationToken);
    }
}
