using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Wire;

public sealed class DeltaCodecTests
{
    private const int MinCopiedBytes = 16;

    private static readonly Key Key = new("k");
    private static readonly RecordVersion Version = new(new Ballot(1, 2, 3, 4), 5);

    private readonly Random _random = new(1);

    [Fact]
    public void Delta_matches_its_golden_bytes()
    {
        var source = "0123456789abcdefghij"u8.ToArray();
        Assert.Equal(
            "15" + "2246132547C82122" + "02016B" + "010203040000000000000005" + "030014" + "0101FF",
            Convert.ToHexString(Encode(source, [.. source, 0xFF])!)
        );
    }

    [Theory, InlineData(2000), InlineData(16_000), InlineData(1 << 20)]
    public void Delta_is_about_as_large_as_the_inserted_bytes(int length)
    {
        for (var run = 0; run < 50; run++)
        {
            var source = NextBytes(length);
            var cuts = new[] { _random.Next(length / 2), (length / 2) + _random.Next(length / 2 - 100) };
            byte[] value =
            [
                .. NextBytes(8),
                .. source[8..(8 + cuts[0])],
                .. NextBytes(300),
                .. source[(cuts[0] + 8)..cuts[1]],
                .. source[(cuts[1] + 50)..],
            ];

            var delta = Encode(source, value)!;

            Assert.Equal(value, Decode(delta, source));
            Assert.InRange(delta.Length, 300, 500 + (length / 50));
        }
    }

    [Fact]
    public void Queue_of_equal_elements_has_a_small_delta()
    {
        var element = NextBytes(41);
        byte[] source = [1, .. Enumerable.Repeat(element, 200).SelectMany(bytes => bytes)];
        Assert.InRange(Encode(source, [2, .. source[1..], .. element])!.Length, 1, 150);
    }

    [Fact]
    public void Unrelated_value_has_no_delta() => Assert.Null(Encode(NextBytes(100_000), NextBytes(100_000)));

    [Fact]
    public void Delta_copies_from_a_segment_of_each_of_several_bases()
    {
        var (first, second) = (NextBytes(1000), NextBytes(1000));
        byte[] value = [1, .. first[100..600], 2, .. second, 3];
        var other = new Key("other");

        var delta = DeltaCodec.Encode(
            value,
            MinCopiedBytes,
            (new(value, 1, 500), new DeltaBase(Key, Version, new(first, 100, 500))),
            (new(value, 502, 1000), new DeltaBase(other, Version, second))
        )!;

        Assert.InRange(delta.Length, 1, 100);
        Assert.Equal(value, DeltaCodec.TryDecode(delta, (key, _) => key == other ? second : first));
    }

    [Fact]
    public void Delta_cannot_be_decoded_if_its_base_is_missing_or_wrong()
    {
        var source = NextBytes(1000);
        var delta = Encode(source, source)!;
        Assert.All(new[] { null, NextBytes(1000), source[..500] }, wrong => Assert.Null(Decode(delta, wrong)));
    }

    [Fact]
    public void Damaged_delta_never_yields_another_value()
    {
        var source = NextBytes(1000);
        byte[] value = [.. source[500..], .. NextBytes(20), .. source[..500]];
        for (var run = 0; run < 5000; run++)
        {
            var delta = Encode(source, value)!;
            delta[_random.Next(delta.Length)] = (byte)_random.Next(256);
            Assert.Equal(value, Decode(run % 4 == 0 ? delta[.._random.Next(delta.Length)] : delta, source) ?? value);
        }
    }

    private static byte[]? Encode(byte[] source, byte[] value) =>
        DeltaCodec.Encode(value, MinCopiedBytes, (value, new DeltaBase(Key, Version, source)));

    private static byte[]? Decode(byte[] delta, byte[]? source) =>
        DeltaCodec.TryDecode(delta, (key, version) => key == Key && version == Version ? source : null);

    private byte[] NextBytes(int length)
    {
        var bytes = new byte[length];
        _random.NextBytes(bytes);
        return bytes;
    }
}
