// Tests that every message in GoldenMessages.cs encodes to its expected (golden) bytes, and that every message kind has such a
// test case.
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Wire;

public class GoldenBytesTests
{
    public static TheoryData<string> Names => [.. GoldenMessages.All.Select(g => g.Name)];

    [Theory, MemberData(nameof(Names))]
    public void Encoded_message_matches_its_golden_bytes(string name)
    {
        var (_, message, hex) = GoldenMessages.All.Single(g => g.Name == name);
        var bytes = RandomMessages.Codec.Encode(message);
        var actualHex = Convert.ToHexString(bytes);
        Assert.True(
            actualHex == hex.Replace(" ", "", StringComparison.Ordinal),
            $"The encoding of '{name}' has changed to {actualHex}."
        );
        Assert.Equal(MessageText.Format(message), MessageText.Format(RandomMessages.Codec.Decode(bytes)));
    }

    [Fact]
    public void Every_message_kind_has_golden_bytes() =>
        Assert.Equal(
            Enum.GetValues<MessageKind>(),
            GoldenMessages.All.Select(g => (MessageKind)RandomMessages.Codec.Encode(g.Message)[1]).Distinct().Order()
        );
}
