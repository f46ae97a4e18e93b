// Fuzzes the RESP parser with random and mutated command streams. The parser must not throw or allocate memory for data that was
// not sent, and its result must not depend on how the input is fragmented.
//
// FIRECLOUD_FUZZ_CASES sets the number of cases, and FIRECLOUD_FUZZ_SEED sets the first seed.
using System.Buffers;
using System.Globalization;
using System.Text;
using Firecloud.Server.Resp.Wire;
using Firecloud.TestSupport.Clients;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Resp;

public sealed class RespFuzzTests(ITestOutputHelper output)
{
    private const int MaxBytes = 1 << 16;

    private static readonly byte[][] Fragments =
    [
        .. new[]
        {
            "*1\r\n",
            "*2\r\n",
            "*3\r\n",
            "*0\r\n",
            "*-1\r\n",
            "*1000000\r\n",
            "*2147483648\r\n",
            "$0\r\n\r\n",
            "$1\r\na\r\n",
            "$3\r\nGET\r\n",
            "$3\r\nSET\r\n",
            "$-1\r\n",
            "$65536\r\n",
            "$65537\r\n",
            "PING\r\n",
            "SET a 'b\r\n",
            "\"\\x4",
            "'\\''",
            "\r\n",
            "\r",
            "\n",
            "\0",
            "$",
            "*",
            ":1\r\n",
            " ",
            "\t",
        }.Select(Encoding.Latin1.GetBytes),
    ];

    [Fact]
    public void RespParser_returns_the_same_result_however_the_input_is_split_into_chunks() => Fuzz(defaultCases: 40_000);

    [Fact, Trait("Category", "Soak")]
    public void Parser_result_is_independent_of_fragmentation_for_200_000_inputs() => Fuzz(defaultCases: 200_000);

    private void Fuzz(int defaultCases)
    {
        var cases = GetEnvironmentNumber("FIRECLOUD_FUZZ_CASES", defaultCases);
        var first = GetEnvironmentNumber("FIRECLOUD_FUZZ_SEED", Environment.TickCount64 & 0xffffff);
        output.WriteLine($"FIRECLOUD_FUZZ_SEED={first} FIRECLOUD_FUZZ_CASES={cases}");
        for (var seed = first; seed < first + cases; seed++)
        {
            var random = new Random((int)seed);
            var bytes = GenerateStream(random);
            var unfragmented = Digest(RespParserTests.Parse(bytes, _ => int.MaxValue / 2, MaxBytes));
            var fragmented = Digest(RespParserTests.Parse(bytes, _ => random.Next(1, 9), MaxBytes));
            if (unfragmented != fragmented)
                Assert.Fail(
                    $"Seed {seed}: the digest is {unfragmented} for unfragmented input but {fragmented} for fragmented input. Input: {Convert.ToHexString(bytes)}"
                );
        }
    }

    [Fact]
    public void Parser_round_trips_random_commands()
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        for (var i = 0; i < 2000; i++)
        {
            var commands = Enumerable.Range(0, random.Next(1, 5)).Select(_ => RandomArguments(random)).ToList();
            var bytes = commands.SelectMany(c => RespClient.EncodeCommand(c)).ToArray();
            var (read, error) = RespParserTests.Parse(bytes, _ => random.Next(1, 50));
            Assert.Null(error);
            Assert.Equal(Format(commands), Format(read));
        }

        static string Format(IEnumerable<byte[][]> commands) =>
            string.Join(';', commands.Select(c => string.Join(',', c.Select(Convert.ToHexString))));
    }

    [Fact]
    public void Parser_reads_the_same_commands_for_any_buffer_segment_size()
    {
        var bytes = Encoding.ASCII.GetBytes("*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nvalue\r\nPING\r\n*1\r\n$4\r\nPING\r\n");
        for (var size = 1; size <= bytes.Length; size++)
        {
            var (parser, input, read) = (new RespParser(MaxBytes), SplitIntoSegments(bytes, size), new List<string>());
            while (parser.TryRead(ref input, out var command) == ParseStatus.Command)
                read.Add(string.Join(' ', command.Select(Encoding.ASCII.GetString)));
            Assert.Equal(["SET key value", "PING", "PING"], read);
            Assert.True(input.IsEmpty);
        }
    }

    /// <summary>
    /// Generates a slightly malformed stream from command fragments, valid commands, random bytes, and commands with modified,
    /// removed or duplicated bytes.
    /// </summary>
    internal static byte[] GenerateStream(Random random)
    {
        using var bytes = new MemoryStream();
        for (var parts = random.Next(1, 6); parts > 0; parts--)
        {
            switch (random.Next(4))
            {
                case 0:
                    bytes.Write(Fragments[random.Next(Fragments.Length)]);
                    break;
                case 1:
                    bytes.Write(RespClient.EncodeCommand(RandomArguments(random)));
                    break;
                case 2:
                    bytes.Write(Mutate(random, RespClient.EncodeCommand(RandomArguments(random))));
                    break;
                default:
                    for (var i = random.Next(8); i > 0; i--)
                        bytes.WriteByte((byte)random.Next(256));
                    break;
            }
        }
        return bytes.ToArray();
    }

    private static byte[] Mutate(Random random, byte[] bytes)
    {
        var list = new List<byte>(bytes);
        for (var changes = random.Next(1, 4); changes > 0 && list.Count > 0; changes--)
        {
            var at = random.Next(list.Count);
            switch (random.Next(3))
            {
                case 0:
                    list[at] = (byte)random.Next(256);
                    break;
                case 1:
                    list.RemoveAt(at);
                    break;
                default:
                    list.Insert(at, list[random.Next(list.Count)]);
                    break;
            }
        }
        return [.. list];
    }

    private static byte[][] RandomArguments(Random random)
    {
        var words = new byte[random.Next(1, 5)][];
        for (var i = 0; i < words.Length; i++)
        {
            words[i] = new byte[random.Next(12)];
            random.NextBytes(words[i]);
        }
        return words;
    }

    // Hashes the parsed commands and the error, so that two parse results are cheap to compare.
    private static ulong Digest((List<byte[][]> Commands, string? Error) parsed)
    {
        var hash = new System.IO.Hashing.XxHash3();
        foreach (var command in parsed.Commands)
        {
            hash.Append([(byte)command.Length]);
            foreach (var word in command)
            {
                hash.Append([(byte)word.Length]);
                hash.Append(word);
            }
        }
        hash.Append(Encoding.UTF8.GetBytes(parsed.Error ?? ""));
        return hash.GetCurrentHashAsUInt64();
    }

    private static ReadOnlySequence<byte> SplitIntoSegments(byte[] bytes, int size)
    {
        var first = new Segment(bytes.AsMemory(0, Math.Min(size, bytes.Length)), 0);
        var last = first;
        for (var at = size; at < bytes.Length; at += size)
            last = last.Append(bytes.AsMemory(at, Math.Min(size, bytes.Length - at)));
        return new ReadOnlySequence<byte>(first, 0, last, last.Memory.Length);
    }

    private static long GetEnvironmentNumber(string variable, long defaultValue) =>
        long.TryParse(Environment.GetEnvironmentVariable(variable), CultureInfo.InvariantCulture, out var number)
            ? number
            : defaultValue;

    private sealed class Segment : ReadOnlySequenceSegment<byte>
    {
        public Segment(ReadOnlyMemory<byte> memory, long index) => (Memory, RunningIndex) = (memory, index);

        public Segment Append(ReadOnlyMemory<byte> memory)
        {
            var next = new Segment(memory, RunningIndex + Memory.Length);
            Next = next;
            return next;
        }
    }
}
