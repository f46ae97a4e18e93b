// Tests that every message survives a round trip through the codec, and that the codec rejects malformed input.
using System.Globalization;
using CsCheck;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Wire;

public class RoundTripTests(ITestOutputHelper output)
{
    private static readonly int Cases = int.Parse(
        Environment.GetEnvironmentVariable("FIRECLOUD_FUZZ_CASES") ?? "100000",
        CultureInfo.InvariantCulture
    );

    private static readonly int Seed = Environment.GetEnvironmentVariable("FIRECLOUD_FUZZ_SEED") is { } seed
        ? int.Parse(seed, CultureInfo.InvariantCulture)
        : Environment.TickCount;

    public static TheoryData<byte> Kinds => [.. Enum.GetValues<MessageKind>().Select(k => (byte)k)];

    [Theory, MemberData(nameof(Kinds))]
    public void Codec_round_trips_messages_of_every_kind(byte kind) =>
        Gen.Int.Sample(
            seed =>
            {
                var message = new RandomMessages(new Random(seed)).Next((MessageKind)kind);
                var frame = RandomMessages.Codec.Encode(message, (uint)seed);
                Assert.Equal((Codec.Format, (byte)kind, (uint)seed), (frame[0], frame[1], Codec.PeekClusterId(frame)));
                Assert.Equal(MessageText.Format(message), MessageText.Format(RandomMessages.Codec.Decode(frame)));
            },
            iter: 1000
        );

    // This test compares re-encoded bytes instead of message fields. The byte comparison is cheap enough to run millions of
    // cases.
    [Fact]
    public void Codec_reencodes_any_decoded_message_to_the_same_bytes()
    {
        output.WriteLine($"FIRECLOUD_FUZZ_SEED={Seed} FIRECLOUD_FUZZ_CASES={Cases}");
        var kinds = Enum.GetValues<MessageKind>();
        Parallel.For(0, Environment.ProcessorCount, part =>
        {
            var random = new Random(unchecked(Seed + part));
            var messages = new RandomMessages(random);
            for (var i = part; i < Cases; i += Environment.ProcessorCount)
            {
                var frame = RandomMessages.Codec.Encode(messages.Next(kinds[random.Next(kinds.Length)]));
                var reencoded = RandomMessages.Codec.Encode(RandomMessages.Codec.Decode(frame));
                if (!frame.AsSpan().SequenceEqual(reencoded))
                    Assert.Fail($"part {part}, case {i}: {Convert.ToHexString(frame)}");
            }
        });
    }

    // The encoder enforces the same bounds as the decoder, so that a node never sends a message that its peers would reject.
    [Fact]
    public void Encoder_rejects_values_that_the_decoder_would_reject()
    {
        var ballot = new Ballot(1, Ballot.MaxRound, RandomMessages.Members - 1, 5);
        AssertRoundTrips(ballot, RandomMessages.Shards - 1, new Key("fv")); // The key "fv" belongs to the last shard.
        AssertRejected(ballot with { Round = Ballot.MaxRound + 1 }, 0, new Key("k"));
        AssertRejected(ballot with { Node = RandomMessages.Members }, 0, new Key("k"));
        AssertRejected(ballot, RandomMessages.Shards, new Key("k"));
        AssertRejected(ballot, 0, default);

        static byte[] Encoded(Ballot ballot, int shard, Key key) =>
            RandomMessages.Codec.Encode(
                new ReplicaRequest(
                    ballot.Node,
                    1,
                    ballot.Boot,
                    [new ReplicaItem(ReplicaOperation.Prepare, 1, shard, ballot, key, null)]
                )
            );

        static void AssertRoundTrips(Ballot ballot, int shard, Key key) =>
            RandomMessages.Codec.Decode(Encoded(ballot, shard, key));

        static void AssertRejected(Ballot ballot, int shard, Key key) =>
            Assert.Throws<InvariantViolationException>(() => Encoded(ballot, shard, key));
    }

    [Theory, MemberData(nameof(Kinds))]
    public void Decoder_rejects_a_truncated_frame_and_a_frame_with_trailing_bytes(byte kindValue)
    {
        var kind = (MessageKind)kindValue;
        for (var seed = 0; seed < 20; seed++)
        {
            var frame = RandomMessages.Codec.Encode(new RandomMessages(new Random(seed)).Next(kind));
            for (var length = 0; length < frame.Length; length++)
            {
                var part = frame.AsSpan(0, length).ToArray();
                Assert.Throws<MalformedBytesException>(() => RandomMessages.Codec.Decode(part));
            }
            Assert.Throws<MalformedBytesException>(() => RandomMessages.Codec.Decode([.. frame, 0]));
        }
    }

    [Fact]
    public void Decoder_handles_random_and_corrupt_input_with_bounded_allocation()
    {
        output.WriteLine($"FIRECLOUD_FUZZ_SEED={Seed} FIRECLOUD_FUZZ_CASES={Cases}");
        var random = new Random(Seed);
        var messages = new RandomMessages(random);
        var kinds = Enum.GetValues<MessageKind>();
        var valid = 0;
        for (var i = 0; i < Cases; i++)
        {
            var bytes =
                i % 4 == 0
                    ? RandomBytes(random)
                    : Corrupt(random, RandomMessages.Codec.Encode(messages.Next(kinds[random.Next(kinds.Length)])));
            valid += TryDecode(bytes, $"seed {Seed}, case {i}") ? 1 : 0;
        }
        output.WriteLine($"{valid} of {Cases} inputs were valid messages.");
        Assert.InRange(valid, 1, Cases - 1);
    }

    [Fact]
    public void Decoder_rejects_an_oversized_count_or_length_before_allocating_a_buffer()
    {
        byte[] maxInt32 = [0xff, 0xff, 0xff, 0xff, 0x07]; // These bytes encode 2^31 - 1 as a varint.
        byte[] maxUInt64 = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        byte[] noClusterId = new byte[8]; // A cluster ID of zero means that the frame belongs to no cluster.
        byte[] eightBytes = [1, 2, 3, 4, 5, 6, 7, 8];
        foreach (var count in new[] { maxInt32, maxUInt64 })
        {
            byte[][] frames =
            [
                [1, 1, .. noClusterId, 0, 1, .. eightBytes, .. count],
                [1, 2, .. noClusterId, 0, 1, .. eightBytes, 0, 0, 0, 0, .. count],
                [1, 3, .. noClusterId, .. eightBytes, 1, .. count],
                [1, 4, .. noClusterId, 0, .. count],
                [1, 5, .. noClusterId, 0, .. count],
                [1, 7, .. noClusterId, 0, .. eightBytes, .. eightBytes, .. eightBytes, .. eightBytes, 1, .. count],
                [1, 9, .. noClusterId, .. count],
                [1, 11, .. noClusterId, 0, 1, 1, 1, 1, .. count],
                [1, 11, .. noClusterId, 0, 1, 1, 1, 1, 1, .. count],
                [1, 15, .. noClusterId, 0, .. eightBytes, 0, 0, 0, 0, .. count],
                [1, 17, .. noClusterId, 0, .. eightBytes, 0, 0, 0, 0, 0, 0, 0, .. count],
                [1, 18, .. noClusterId, 0, .. eightBytes, .. count],
                [1, 19, .. noClusterId, 0, .. eightBytes, 0, .. count],
                [1, 20, .. noClusterId, 0, .. eightBytes, .. count],
                [1, 21, .. noClusterId, 0, .. eightBytes, .. count],
                [1, 22, .. noClusterId, 0, .. eightBytes, .. count],
                [1, 23, .. noClusterId, 0, .. eightBytes, .. count],
                [1, 24, .. noClusterId, 0, .. count],
                [1, 24, .. noClusterId, 0, 0, .. count],
                [1, 26, .. noClusterId, 1, .. count],
                [1, 27, .. noClusterId, 1, .. eightBytes, 0, 0, .. count],
                [1, 28, .. noClusterId, 0, 1, .. eightBytes, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, .. count],
                [1, 35, .. noClusterId, .. count],
                [1, 36, .. noClusterId, 0, .. count],
                [1, 43, .. noClusterId, 0, .. eightBytes, 0, .. count],
                [1, 44, .. noClusterId, 0, 1, .. eightBytes, 0, 0, 0, 0, .. count],
            ];
            foreach (var frame in frames)
            {
                var before = GC.GetAllocatedBytesForCurrentThread();
                Assert.Throws<MalformedBytesException>(() => RandomMessages.Codec.Decode(frame));
                Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 100_000);
            }
        }
    }

    [Theory]
    [InlineData("0301", "Frame format 3 is not supported. This node supports formats 1 and 2")]
    [InlineData("01000000000000000000", "Message kind 0 is not supported")]
    [InlineData("01FF0000000000000000", "Message kind 255 is not supported")]
    [InlineData(
        "011F000000000000000001010203040506070801020304050607080102030405060708000000000000000020",
        "flags value 32 has bits outside the supported mask 31"
    )]
    [InlineData("011E000000000000000004", "Member index 4 is out of range for 4 members")]
    [InlineData("010500000000000000000001800200", "Shard 256 is out of range for 256 shards")]
    [InlineData("01010000000000000000000001020304050607080000", "epoch 0")]
    [InlineData("010100000000000000000081808080100102030405060708", "Epoch 4294967297")]
    [InlineData("0108000000000000000000", "trailing bytes after its message")]
    public void Decoder_errors_state_the_invalid_value_and_the_limit(string hex, string message)
    {
        var e = Assert.Throws<MalformedBytesException>(() => RandomMessages.Codec.Decode(Convert.FromHexString(hex)));
        Assert.Contains(message, e.Message, StringComparison.Ordinal);
    }

    private static bool TryDecode(byte[] bytes, string caseName)
    {
        var before = GC.GetAllocatedBytesForCurrentThread();
        try
        {
            RandomMessages.Codec.Decode(bytes);
            return true;
        }
        catch (MalformedBytesException)
        {
            return false;
        }
        catch (Exception e)
        {
            Assert.Fail($"{caseName}: {e}\n{Convert.ToHexString(bytes)}");
            return false;
        }
        finally
        {
            // Check that allocation is proportional to the input size. In the worst case, two input bytes decode to an object of
            // a few hundred bytes.
            var allocated = GC.GetAllocatedBytesForCurrentThread() - before;
            if (allocated > 100_000 + 200 * bytes.Length)
                Assert.Fail($"{caseName}: decoding {bytes.Length} bytes allocated {allocated} bytes.");
        }
    }

    private static byte[] RandomBytes(Random random)
    {
        var bytes = new byte[random.Next(1, 200)];
        random.NextBytes(bytes);
        if (random.Next(10) > 0)
            bytes[0] = Codec.Format;
        if (bytes.Length > 1 && random.Next(10) > 0)
            bytes[1] = (byte)random.Next(1, (int)Enum.GetValues<MessageKind>().Max() + 2);
        return bytes;
    }

    private static byte[] Corrupt(Random random, byte[] frame)
    {
        var bytes = frame.ToList();
        for (var change = random.Next(1, 4); change > 0; change--)
        {
            var at = random.Next(bytes.Count);
            switch (random.Next(4))
            {
                case 0:
                    bytes[at] ^= (byte)(1 << random.Next(8));
                    break;
                case 1:
                    bytes[at] = (byte)(random.Next(2) == 0 ? 0xff : random.Next(256));
                    break;
                case 2:
                    bytes.Insert(at, (byte)random.Next(256));
                    break;
                default:
                    bytes.RemoveAt(at);
                    break;
            }
            if (bytes.Count == 0)
                break;
        }
        return [.. bytes];
    }
}
