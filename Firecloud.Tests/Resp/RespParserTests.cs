using System.Buffers;
using System.Text;
using Firecloud.Server.Resp.Wire;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespParserTests
{
    private const int MaxBytes = 1 << 20;

    [Theory]
    [InlineData("*2\r\n$3\r\nGET\r\n$1\r\na\r\n", "GET|a")]
    [InlineData("*1\r\n$0\r\n\r\n", "")]
    [InlineData("*0\r\n*-1\r\n\r\n \r\n*1\r\n$4\r\nPING\r\n", "PING")]
    [InlineData("PING\r\nECHO a\n", "PING;ECHO|a")]
    [InlineData("SET k \"a b\\x41\\n\\\"\" 'it\\'s'\r\n", "SET|k|a bA\n\"|it's")]
    [InlineData("GET a\"b\" \r\n", "GET|ab")]
    [InlineData("*1\r\n$4\r\nPING\r\nPING\r\n*1\r\n$4\r\nPING\r\n", "PING;PING;PING")]
    public void Parser_reads_commands_for_any_fragment_size(string text, string commands)
    {
        var bytes = Encoding.Latin1.GetBytes(text);
        for (var fragmentSize = 1; fragmentSize <= bytes.Length; fragmentSize++)
        {
            var (read, error) = Parse(bytes, _ => fragmentSize);
            Assert.Null(error);
            Assert.Equal(commands, string.Join(';', read.Select(c => string.Join('|', c.Select(Encoding.Latin1.GetString)))));
        }
    }

    [Theory]
    [InlineData("*x\r\n", "invalid multibulk length")]
    [InlineData("*1048577\r\n", "invalid multibulk length")]
    [InlineData("*+1\r\n", "invalid multibulk length")]
    [InlineData("*\r\n", "invalid multibulk length")]
    [InlineData("*1\r\n$-1\r\n", "invalid bulk length")]
    [InlineData("*1\r\n$536870913\r\n", "invalid bulk length")]
    [InlineData("*1\r\n$99999999999999999999\r\n", "invalid bulk length")]
    [InlineData("*1\r\n:1\r\n", "expected '$', got ':'")]
    [InlineData("*1\r\n\u0001\r\n", "expected '$', got '?'")]
    [InlineData("GET \"a\r\n", "unbalanced quotes in request")]
    [InlineData("GET 'a'b\r\n", "unbalanced quotes in request")]
    [InlineData("*3\r\n$600000\r\n", null)]
    public void Parser_reports_malformed_input_with_the_same_error_as_Redis(string text, string? error)
    {
        var bytes = Encoding.Latin1.GetBytes(text);
        for (var fragmentSize = 1; fragmentSize <= bytes.Length; fragmentSize++)
        {
            var (read, actualError) = Parse(bytes, _ => fragmentSize);
            Assert.Empty(read);
            Assert.Equal(error is null ? null : "ERR Protocol error: " + error, actualError);
        }
    }

    [Theory]
    [InlineData("", "too big inline request")]
    [InlineData("*", "too big mbulk count string")]
    [InlineData("*1\r\n$", "too big bulk count string")]
    public void Parser_rejects_a_line_that_exceeds_the_maximum_length(string prefix, string error)
    {
        var bytes = Encoding.Latin1.GetBytes(prefix + new string('1', RespParser.MaxLineLength + 1));
        Assert.Equal("ERR Protocol error: " + error, Parse(bytes, _ => 1000).Error);
    }

    [Fact]
    public void Parser_rejects_a_command_whose_total_size_exceeds_the_limit()
    {
        var half = $"${MaxBytes / 2}\r\n{new string('x', MaxBytes / 2)}\r\n";
        AssertSkipped("*2\r\n" + half + half);
        AssertSkipped($"*1\r\n${MaxBytes + 1}\r\n{new string('x', MaxBytes + 1)}\r\n");
        // Each argument has a fixed overhead, so many empty arguments also exceed the limit.
        const int Count = (MaxBytes / RespParser.ArgumentOverheadBytes) + 1;
        AssertSkipped($"*{Count}\r\n" + string.Concat(Enumerable.Repeat("$0\r\n\r\n", Count)));

        static void AssertSkipped(string command)
        {
            var parser = new RespParser(MaxBytes);
            var input = new ReadOnlySequence<byte>(Encoding.Latin1.GetBytes(command + "PING\r\n"));
            Assert.Equal(ParseStatus.Command, parser.TryRead(ref input, out _));
            Assert.Matches($"the limit is {MaxBytes} .firecloud.advanced.resp.max-query-buffer", parser.Rejection);
            Assert.Equal(0, parser.RetainedBytes);
            Assert.Equal(ParseStatus.Command, parser.TryRead(ref input, out var next));
            Assert.Equal("PING"u8.ToArray(), Assert.Single(next));
            Assert.Null(parser.Rejection);
        }
    }

    [Fact]
    public void Parser_does_not_allocate_memory_for_declared_but_unsent_data()
    {
        var text = Encoding.Latin1.GetBytes($"*{RespParser.MaxArguments}\r\n${MaxBytes - 64}\r\n");
        Parse(text, _ => text.Length);
        var before = GC.GetAllocatedBytesForCurrentThread();
        for (var i = 0; i < 100; i++)
            Parse(text, _ => text.Length);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 100 * 4096);
    }

    [Theory]
    [InlineData("*11\r\n", "unauthenticated multibulk length")]
    [InlineData("*2\r\n$16385\r\n", "unauthenticated bulk length")]
    public void Parser_applies_lower_size_limits_to_unauthenticated_clients(string text, string error)
    {
        var parser = new RespParser(MaxBytes) { IsUnauthenticated = true };
        var input = new ReadOnlySequence<byte>(Encoding.Latin1.GetBytes(text));
        Assert.Equal(ParseStatus.Invalid, parser.TryRead(ref input, out _));
        Assert.Equal("ERR Protocol error: " + error, parser.Error);
    }

    [Theory]
    [InlineData("0", 0L)]
    [InlineData("-9223372036854775808", long.MinValue)]
    [InlineData("9223372036854775807", long.MaxValue)]
    [InlineData("9223372036854775808", null)]
    [InlineData("-", null)]
    [InlineData("-0", null)]
    [InlineData("00", null)]
    [InlineData("+1", null)]
    [InlineData(" 1", null)]
    [InlineData("1 ", null)]
    [InlineData("1e3", null)]
    [InlineData("", null)]
    public void RespNumber_accepts_only_canonical_64_bit_integers(string text, long? number)
    {
        Assert.Equal(number is not null, RespNumber.TryParse(Encoding.ASCII.GetBytes(text), out var read));
        Assert.Equal(number ?? 0, read);
    }

    [Theory]
    [InlineData("*", "", true)]
    [InlineData("", "", true)]
    [InlineData("", "a", false)]
    [InlineData("a*c", "abbc", true)]
    [InlineData("a*c", "abbd", false)]
    [InlineData("a?c", "abc", true)]
    [InlineData("a?c", "ac", false)]
    [InlineData("[a-c]x", "bx", true)]
    [InlineData("[c-a]x", "bx", true)]
    [InlineData("[^a-c]x", "bx", false)]
    [InlineData("[^a-c]x", "dx", true)]
    [InlineData("[abc", "c", true)]
    [InlineData(@"\*", "*", true)]
    [InlineData(@"\*", "x", false)]
    [InlineData(@"[\]]", "]", true)]
    [InlineData("*a*b*", "xxaxxbxx", true)]
    [InlineData("A", "a", false)]
    public void Glob_matches_wildcards_character_classes_and_escapes(string pattern, string text, bool matches) =>
        Assert.Equal(matches, Glob.Matches(Encoding.Latin1.GetBytes(pattern), Encoding.Latin1.GetBytes(text)));

    [Fact]
    public void Glob_does_not_backtrack_exponentially_on_a_pattern_with_many_wildcards()
    {
        var pattern = Encoding.ASCII.GetBytes(string.Concat(Enumerable.Repeat("*a", 200)) + "b");
        Assert.False(Glob.Matches(pattern, Encoding.ASCII.GetBytes(new string('a', 5000))));
    }

    /// <summary>
    /// Feeds the input to a parser in fragments, as a network connection would, and returns the parsed commands and the parse
    /// error, if any.
    /// </summary>
    internal static (List<byte[][]> Commands, string? Error) Parse(
        byte[] bytes,
        Func<int, int> fragmentSize,
        int maxBytes = MaxBytes
    )
    {
        var (parser, commands, at, end) = (new RespParser(maxBytes), new List<byte[][]>(), 0, 0);
        while (true)
        {
            var input = new ReadOnlySequence<byte>(bytes, at, end - at);
            var status = parser.TryRead(ref input, out var command);
            at = end - (int)input.Length;
            if (status == ParseStatus.Skipped)
                continue;
            if (status == ParseStatus.Command)
                commands.Add(command);
            else if (status == ParseStatus.Invalid || end == bytes.Length)
                return (commands, parser.Error);
            else
                end = Math.Min(bytes.Length, end + Math.Max(1, fragmentSize(end)));
        }
    }
}
