using System.Text;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Backup;

public sealed class LinesSourceTests
{
    private const string Begin = """{"export":"begin"}""";
    private const string End = """{"export":"end"}""";
    private const string Line = """{"key":"ä😀","value":"v"}""";

    [Theory]
    [InlineData("utf-8", "", "\n")]
    [InlineData("utf-8", "", "\r")]
    [InlineData("utf-8", "\uFEFF", "\r\n")]
    [InlineData("utf-16", "\uFEFF", "\r\n")]
    [InlineData("utf-16BE", "\uFEFF", "\n")]
    [InlineData("utf-32", "\uFEFF", "\r\n")]
    public async Task LinesSource_reads_concatenated_exports_in_any_Unicode_encoding(string encoding, string mark, string newline)
    {
        var export = mark + string.Join(newline, Begin, Line, "", """ { "export": "end" } """, "");
        Assert.Equal(["ä😀", "ä😀"], await ReadKeysAsync(Encoding.GetEncoding(encoding).GetBytes(export + export)));
    }

    [Theory]
    [InlineData("iso-8859-1", "", 2)]
    [InlineData("iso-8859-1", "ï»¿", 2)]
    [InlineData("utf-16", "", 1)]
    public async Task LinesSource_names_the_first_line_that_is_not_valid_text(string encoding, string start, int line)
    {
        var bytes = Encoding.GetEncoding(encoding).GetBytes($"{start}{Begin}\r\n{Line}\r\n{End}\r\n");
        var error = await Assert.ThrowsAsync<ImportLineException>(() => ReadKeysAsync(bytes));
        Assert.StartsWith($"Line {line}: The line is not valid UTF-8", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("interrupted", Begin)]
    [InlineData("interrupted", Begin, Line)]
    [InlineData("interrupted", Begin, Line, Begin, Line, End)]
    [InlineData("interrupted", Begin, Line, End, Begin, Line)]
    [InlineData("not valid JSON", Begin, Line, """{"export":"end" """)]
    [InlineData("in seconds", """{"key":"k","value":"v","expiresAtMs":1800000000}""")]
    public async Task LinesSource_rejects_incomplete_or_ambiguous_input(string cause, params string[] lines)
    {
        var bytes = Encoding.UTF8.GetBytes(string.Join('\n', lines));
        var error = await Assert.ThrowsAsync<ImportLineException>(() => ReadKeysAsync(bytes));
        Assert.Contains(cause, error.Message, StringComparison.Ordinal);
    }

    private static async Task<List<string>> ReadKeysAsync(byte[] bytes) =>
        await new LinesSource(new MemoryStream(bytes), new SizeLimits(100, 1000), default)
            .ReadAsync()
            .Select(each => Encoding.UTF8.GetString(each.Record.Key))
            .ToListAsync();
}
