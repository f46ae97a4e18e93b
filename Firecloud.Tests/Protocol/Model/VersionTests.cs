// Tests the ordering and text format of ballots and versions. Ballots are ordered by (epoch, round, node, boot), and versions by
// (ballot, sequence).
using CsCheck;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public class VersionTests
{
    private static readonly Gen<Ballot> Ballots =
        from epoch in Gen.UInt[1, uint.MaxValue]
        from round in Gen.ULong
        from node in Gen.Int[0, 7]
        from boot in Gen.ULong
        select new Ballot(epoch, round, node, boot);

    private static readonly Gen<RecordVersion> Versions = Ballots.Select(Gen.ULong, (b, s) => new RecordVersion(b, s));

    // This generator uses small numbers so that ties in the leading fields are common.
    private static readonly Gen<RecordVersion> SmallVersions =
        from epoch in Gen.UInt[0, 2]
        from round in Gen.ULong[0, 2]
        from node in Gen.Int[0, 2]
        from boot in Gen.ULong[0, 2]
        from sequence in Gen.ULong[0, 2]
        select epoch == 0 ? RecordVersion.None : new RecordVersion(new Ballot(epoch, round, node, boot), sequence);

    [Fact]
    public void Versions_are_ordered_by_epoch_then_round_then_node_then_boot_ID_then_sequence_number()
    {
        RecordVersion[] ascending =
        [
            RecordVersion.None,
            CreateVersion(1, 0, 0, 1, 0),
            CreateVersion(1, 0, 0, 1, 9),
            CreateVersion(1, 0, 0, 2, 1),
            CreateVersion(1, 0, 1, 1, 1),
            CreateVersion(1, 1, 0, 1, 1),
            CreateVersion(2, 0, 0, 1, 1),
        ];
        for (var i = 0; i < ascending.Length; i++)
        {
            for (var j = 0; j < ascending.Length; j++)
            {
                Assert.Equal(i.CompareTo(j), Math.Sign(ascending[i].CompareTo(ascending[j])));
                Assert.Equal([j > i, i > j, j >= i, i >= j], Compare(ascending[i], ascending[j]));
            }
        }
    }

    [Fact]
    public void Version_order_matches_the_tuple_order_of_its_fields() =>
        Gen.Select(SmallVersions, SmallVersions)
            .Sample(
                (a, b) =>
                {
                    Assert.Equal(Math.Sign(Fields(a).CompareTo(Fields(b))), Math.Sign(a.CompareTo(b)));
                    Assert.Equal(a == b, a.CompareTo(b) == 0);
                    Assert.Equal(Fields(a).CompareTo(Fields(b)) >= 0 ? a : b, RecordVersion.Max(a, b));
                }
            );

    [Fact]
    public void Ballots_with_different_boot_IDs_are_distinct_and_ordered()
    {
        var (before, after) = (Make.Ballot(3, 1, boot: 5), Make.Ballot(3, 1, boot: 6));
        Assert.NotEqual(before, after);
        Assert.True(before < after && after > before && before <= after && after >= before);
    }

    [Fact]
    public void Version_round_trips_through_its_text_format() =>
        Versions.Sample(version =>
        {
            Assert.True(RecordVersion.TryParse(version.ToString(), out var parsed));
            Assert.Equal(version, parsed);
        });

    [Fact]
    public void RecordVersion_formats_and_parses_the_empty_version_as_none()
    {
        Assert.Equal(("none", "none"), (RecordVersion.None.ToString(), Ballot.None.ToString()));
        Assert.True(RecordVersion.TryParse("none", out var parsed) && parsed.IsNone);
        Assert.Equal("1.4.0.9f3c.17", CreateVersion(1, 4, 0, 0x9f3c, 17).ToString());
    }

    [Theory]
    [InlineData(null)]
    [InlineData("")]
    [InlineData("None")]
    [InlineData("1.2.3.4")]
    [InlineData("1.2.3.4.5.6")]
    [InlineData("0.2.3.4.5")]
    [InlineData("1.2.3.xyz.5")]
    [InlineData("1.-2.3.4.5")]
    [InlineData(" 1.2.3.4.5")]
    [InlineData("1.2.3.4.")]
    [InlineData("1.2.3.4.5\0")]
    [InlineData("4294967296.1.1.1.1")]
    [InlineData("1.18446744073709551616.1.1.1")]
    public void TryParse_rejects_malformed_version_text(string? text)
    {
        Assert.False(RecordVersion.TryParse(text, out var version));
        Assert.True(version.IsNone);
    }

    private static RecordVersion CreateVersion(uint epoch, ulong round, int node, ulong boot, ulong sequence) =>
        new(new Ballot(epoch, round, node, boot), sequence);

    private static bool[] Compare(RecordVersion a, RecordVersion b) => [a < b, a > b, a <= b, a >= b];

    private static (uint, ulong, int, ulong, ulong) Fields(RecordVersion v) =>
        (v.Ballot.Epoch, v.Ballot.Round, v.Ballot.Node, v.Ballot.Boot, v.Sequence);
}
