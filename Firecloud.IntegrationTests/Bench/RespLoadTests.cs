using System.Text;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the two load generators for the Redis protocol.</summary>
public sealed class RespLoadTests
{
    private const string CsvHeader =
        "\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\"p50_latency_ms\",\"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"\n";

    [Fact]
    public void RedisBenchmark_reads_the_request_rate_from_the_line_after_the_CSV_header() =>
        Assert.Equal(
            5722.46,
            RedisBenchmark.ParseThroughput(
                $"{CsvHeader}\"SET\",\"5722.46\",\"10.546\",\"1.2\",\"9.9\",\"20.0\",\"30.1\",\"40.7\"\n"
            )
        );

    [Theory]
    [InlineData("")]
    [InlineData(CsvHeader)]
    [InlineData(CsvHeader + "Error from server: NOQUORUM\n\"SET\",\"5722.46\",\"10.546\"\n")]
    public void RedisBenchmark_throws_when_the_output_has_an_error_or_no_result(string output) =>
        Assert.Throws<SetupException>(() => RedisBenchmark.ParseThroughput(output));

    [Fact]
    public void RespCommands_encode_GET_SET_and_WAIT_as_RESP_arrays()
    {
        var commands = new RespCommands(new Dataset(3), replicas: 2);
        commands.Write(new Call(null!) { Kind = Kind.Get, Key = 5 });
        Assert.Equal("*2\r\n$3\r\nGET\r\n$16\r\n0000030000000005\r\n", Encoding.ASCII.GetString(commands.Bytes));
        commands.Clear();
        commands.Write(new Call(null!) { Kind = Kind.Put, Key = 5 });
        var text = Encoding.Latin1.GetString(commands.Bytes);
        Assert.StartsWith("*3\r\n$3\r\nSET\r\n$16\r\n0000030000000005\r\n$3\r\n", text, StringComparison.Ordinal);
        Assert.EndsWith("\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$5\r\n10000\r\n", text, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("+OK\r\n", '+', 0, 5)]
    [InlineData(":12\r\n+", ':', 12, 5)]
    [InlineData("$3\r\nabc\r\n", '$', 3, 9)]
    [InlineData("$-1\r\n", '$', -1, 5)]
    [InlineData("-ERR no\r\n", '-', 0, 9)]
    public void RespReplies_parse_a_reply_only_when_it_is_complete(string text, char type, long number, int length)
    {
        var bytes = Encoding.ASCII.GetBytes(text);
        for (var prefixLength = 0; prefixLength < length; prefixLength++)
            Assert.False(RespReplies.TryRead(bytes.AsSpan(0, prefixLength), out _));
        Assert.True(RespReplies.TryRead(bytes, out var reply));
        Assert.Equal(new ReplyHeader(type, number, length), reply);
    }

    [Fact]
    public void Dataset_uses_the_redis_benchmark_key_format_when_values_have_the_default_size() =>
        Assert.Equal("key:000000000042", new Dataset(Workload.DefaultBytes).KeyText(42));
}
