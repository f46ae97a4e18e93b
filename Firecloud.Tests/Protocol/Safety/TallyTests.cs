// Tests vote counting. Each member's response counts once. A response is discarded if another response shows that its sender has
// since lost its state.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Safety;

public class TallyTests
{
    private static readonly CrashVector InitialCrashVector = new(4);

    [Fact]
    public void Tally_reports_a_quorum_if_and_only_if_the_responding_members_have_enough_votes()
    {
        var votes = Make.Votes();
        foreach (var set in MemberSet.FirstN(4).GetSubsets())
        {
            var tally = default(Tally);
            foreach (var i in set)
                tally.Add(i, InitialCrashVector);
            Assert.Equal(
                (set, set, votes.IsQuorum(set)),
                (tally.Responded, tally.GetCountedMembers(votes), tally.IsQuorum(votes))
            );
            foreach (var subset in MemberSet.FirstN(4).GetSubsets())
                Assert.Equal(votes.IsQuorum(set & subset), tally.IsQuorum(votes, subset));
        }
    }

    [Fact]
    public void Tally_counts_a_duplicate_response_only_once()
    {
        var votes = Make.Votes();
        var tally = default(Tally);
        for (var i = 0; i < 5; i++)
            tally.Add(1, InitialCrashVector);
        Assert.Equal(MemberSet.Of(1), tally.GetCountedMembers(votes));
        Assert.False(tally.IsQuorum(votes));
        tally.Add(2, InitialCrashVector);
        Assert.False(tally.IsQuorum(votes));
        tally.Add(0, InitialCrashVector);
        Assert.True(tally.IsQuorum(votes));
        tally.Clear();
        Assert.Equal(MemberSet.Empty, tally.Responded);
    }

    // Compares the tally with a naive implementation for every combination of four crash vectors whose incarnations are 0 or 1.
    [Fact]
    public void Tally_excludes_the_vote_of_a_member_that_has_since_lost_its_state()
    {
        var votes = Make.Votes();
        for (var combination = 0; combination < 1 << 16; combination++)
        {
            var vectors = new CrashVector[4];
            for (var i = 0; i < 4; i++)
                vectors[i] = new CrashVector([.. Enumerable.Range(0, 4).Select(j => combination >> (4 * i + j) & 1)]);
            var tally = default(Tally);
            for (var i = 0; i < 4; i++)
                tally.Add(i, vectors[i]);
            var expected = MemberSet.Empty;
            for (var i = 0; i < 4; i++)
            {
                if (vectors.All(v => v[i] <= vectors[i][i]))
                    expected = expected.With(i);
            }
            if (tally.GetCountedMembers(votes) != expected)
                Assert.Fail($"{combination:x4}: {tally.GetCountedMembers(votes)}, expected {expected}");
        }
    }

    [Fact]
    public void Tally_counts_a_member_again_when_it_responds_after_recovering_its_state()
    {
        var votes = Make.Votes();
        var later = InitialCrashVector.WithIncarnation(1, 1);
        var tally = default(Tally);
        tally.Add(1, InitialCrashVector);
        tally.Add(0, later);
        Assert.Equal(MemberSet.Of(0), tally.GetCountedMembers(votes));
        Assert.False(tally.IsQuorum(votes));
        tally.Add(1, later);
        Assert.Equal(MemberSet.Of(0, 1), tally.GetCountedMembers(votes));
        Assert.True(tally.IsQuorum(votes));
    }

    [Fact]
    public void Tally_keeps_its_counted_votes_when_a_member_that_has_not_voted_loses_its_state()
    {
        var votes = Make.Votes(1, 1, 1);
        var tally = default(Tally);
        tally.Add(0, new CrashVector([0, 5, 5]));
        Assert.Equal(MemberSet.Of(0), tally.GetCountedMembers(votes));
        tally.Add(1, new CrashVector([0, 5, 0]));
        Assert.Equal(MemberSet.Of(0, 1), tally.GetCountedMembers(votes));
    }

    [Fact]
    public void CrashVector_entries_never_decrease()
    {
        var crashVector = new CrashVector([1, 0, 2]);
        Assert.Same(crashVector, crashVector.WithIncarnation(0, 1));
        Assert.Equal(new CrashVector([1, 3, 2]), crashVector.WithIncarnation(1, 3));
        Assert.Equal(new CrashVector([4, 0, 2]), crashVector.Merge(new CrashVector([4, 0, 1])));
        Assert.Equal("1,0,2", crashVector.ToString());
        Assert.Equal(new CrashVector([1, 0, 2]).GetHashCode(), crashVector.GetHashCode());
        Assert.False(crashVector.Equals(new CrashVector(3)));
    }
}
