using System.Text;
using Firecloud.Native;
using Firecloud.Server.Kv739;
using Xunit;

namespace Firecloud.Tests.Native;

/// <summary>
/// Verifies that the text codec of the native kv739 library is compatible with the requests and responses of the server.
/// </summary>
public sealed class TextCodecTests
{
    [Fact]
    public void TextCodec_writes_requests_that_the_server_can_parse()
    {
        const int Seed = 739;
        var random = new Random(Seed);
        var text = new byte[TextCodec.MaxRequestLength];
        for (var i = 0; i < 2000; i++)
        {
            var (key, value) = (
                RandomBytes(random, random.Next(1, 129)),
                RandomBytes(random, random.Next(10) == 0 ? 2048 : random.Next(50))
            );
            var id = random.Next(10) == 0 ? ulong.MaxValue : (ulong)random.NextInt64() >> random.Next(63);
            var get = Kv739Request.TryParse(text.AsSpan(0, TextCodec.WriteGet(text, key, id)));
            Assert.True(
                get is { IsPut: false } && get.Key.SequenceEqual(key) && get.Id == id,
                $"The GET request did not round-trip (seed {Seed}, iteration {i})."
            );
            var put = Kv739Request.TryParse(text.AsSpan(0, TextCodec.WritePut(text, key, value, id)));
            Assert.True(
                put is { IsPut: true } && put.Key.SequenceEqual(key) && put.Value.SequenceEqual(value) && put.Id == id,
                $"The PUT request did not round-trip (seed {Seed}, iteration {i})."
            );
        }
    }

    [Fact]
    public void TextCodec_enforces_the_same_key_and_value_limits_as_the_server()
    {
        Assert.Equal((Kv739Request.MaxKey, Kv739Request.MaxValue), (TextCodec.MaxKeyLength, TextCodec.MaxValueLength));
        var longest = TextCodec.WritePut(
            new byte[TextCodec.MaxRequestLength],
            new byte[TextCodec.MaxKeyLength],
            new byte[TextCodec.MaxValueLength],
            ulong.MaxValue
        );
        Assert.Equal(TextCodec.MaxRequestLength, longest);
        Assert.True(
            TextCodec.IsValidKey("k"u8)
                && TextCodec.IsValidKey(new byte[128])
                && TextCodec.IsValidValue(""u8)
                && TextCodec.IsValidValue(new byte[2048])
        );
        Assert.False(
            TextCodec.IsValidKey(""u8)
                || TextCodec.IsValidKey(new byte[129])
                || TextCodec.IsValidKey("a[b"u8)
                || TextCodec.IsValidKey("]"u8)
        );
        Assert.False(TextCodec.IsValidValue(new byte[2049]) || TextCodec.IsValidValue("["u8) || TextCodec.IsValidValue("a]"u8));
    }

    [Theory]
    [InlineData("OK [7] [value]", "value")]
    [InlineData("OK [7] []", "")]
    [InlineData("FL [7]", "FL")]
    [InlineData("OK [8] [value]", null)]
    [InlineData("FL [77]", null)]
    [InlineData("FL [-7]", null)]
    [InlineData("FL [7", null)]
    [InlineData("FL [7] []", null)]
    [InlineData("OK [7]", null)]
    [InlineData("OK [7] [", null)]
    [InlineData("OK [7] [value", null)]
    [InlineData("OK [7] [a]b]", null)]
    [InlineData("OK [7] [a[b]", null)]
    [InlineData("OK [7] [value] ", null)]
    [InlineData("OK 7 value", null)]
    [InlineData("GET [7] [7]", null)]
    [InlineData("", null)]
    public void TextCodec_accepts_only_well_formed_responses_with_the_expected_ID(string text, string? response)
    {
        var kind = TextCodec.ParseResponse(Encoding.UTF8.GetBytes(text), 7, out var value);
        var expected =
            response is null ? ResponseKind.None
            : response == "FL" ? ResponseKind.Failed
            : ResponseKind.Done;
        Assert.Equal((expected, expected == ResponseKind.Done ? response : ""), (kind, Encoding.UTF8.GetString(value)));
    }

    [Fact]
    public void TextCodec_does_not_throw_on_randomly_mutated_responses()
    {
        const int Seed = 740;
        var random = new Random(Seed);
        for (var i = 0; i < 20_000; i++)
        {
            var text = Encoding.UTF8.GetBytes("OK [18446744073709551615] [some value]");
            for (var changes = random.Next(4); changes > 0; changes--)
                text[random.Next(text.Length)] = "[] 019OFKL\0"u8[random.Next(11)];
            var kind = TextCodec.ParseResponse(
                text.AsSpan(random.Next(3) == 0 ? random.Next(text.Length) : 0),
                ulong.MaxValue,
                out var value
            );
            Assert.True(
                kind == ResponseKind.Done || value.IsEmpty,
                $"An unsuccessful response returned a value (seed {Seed}, iteration {i})."
            );
            Assert.True(TextCodec.IsValidValue(value), $"The parser returned an invalid value (seed {Seed}, iteration {i}).");
        }
    }

    private static byte[] RandomBytes(Random random, int length)
    {
        var bytes = new byte[length];
        random.NextBytes(bytes);
        foreach (ref var b in bytes.AsSpan())
            b = b is 0 or (byte)'[' or (byte)']' ? (byte)'x' : b;
        return bytes;
    }
}
