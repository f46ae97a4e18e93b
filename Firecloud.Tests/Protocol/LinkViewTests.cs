using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class LinkViewTests
{
    private const int Patience = 2000;

    private readonly LinkView _node = new(members: 4, self: 1, Patience);
    private readonly LinkView _client = new(members: 4, self: -1, Patience);

    [Fact]
    public void A_node_reaches_itself_and_a_client_nobody_before_anybody_has_answered() =>
        Assert.Equal((0b0010u, 0u), (_node.Reachable, _client.Reachable));

    [Fact]
    public void Who_answers_is_reached_and_not_who_only_gets_datagrams()
    {
        _node.SetPassing(2, true);
        _node.Asked(2, 0);
        Assert.False(_node.Reaches(2));
        Assert.True(_node.Answered(2));
        Assert.True(_node.Reaches(2));
    }

    [Fact]
    public void An_answer_counts_though_nothing_has_been_heard_of_the_link()
    {
        Assert.True(_client.Answered(3));
        Assert.Equal(0b1000u, _client.Reachable);
    }

    [Fact]
    public void A_cut_link_reaches_nobody_and_an_answer_from_before_does_not_change_that()
    {
        _node.Answered(2);
        _node.SetPassing(2, false);
        Assert.False(_node.Reaches(2));
        Assert.False(_node.Answered(2));
        Assert.False(_node.Reaches(2));
        _node.SetPassing(2, true);
        Assert.True(_node.Answered(2));
        Assert.True(_node.Reaches(2));
    }

    [Fact]
    public void Who_is_suspected_still_counts_as_reached()
    {
        _node.Answered(2);
        _node.SetSuspected(2, true);
        Assert.Equal((0b0110u, 0b0100u), (_node.Reachable, _node.Suspected));
        _node.SetSuspected(2, false);
        Assert.Equal(0u, _node.Suspected);
    }

    [Fact]
    public void Only_who_is_reached_is_suspected()
    {
        _node.SetSuspected(2, true);
        Assert.Equal(0u, _node.Suspected);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void A_link_that_ends_or_begins_anew_ends_the_suspicion(bool passes)
    {
        _node.Answered(2);
        _node.SetSuspected(2, true);
        _node.SetPassing(2, passes);
        _node.SetPassing(2, true);
        _node.Answered(2);
        Assert.Equal(0u, _node.Suspected);
    }

    [Fact]
    public void Who_does_not_answer_though_datagrams_pass_is_deaf_and_out_of_reach()
    {
        _node.Answered(2);
        _node.Asked(2, 100);
        _node.Asked(2, 1900); // A second request does not extend the timeout.
        Assert.Equal(0u, _node.TakeDeaf(100 + Patience - 1));
        Assert.True(_node.Reaches(2));
        Assert.Equal(0b0100u, _node.TakeDeaf(100 + Patience));
        Assert.False(_node.Reaches(2));
    }

    [Fact]
    public void A_deaf_link_is_named_again_only_after_as_much_patience_again()
    {
        _node.SetPassing(2, true);
        _node.Asked(2, 0);
        Assert.Equal(0b0100u, _node.TakeDeaf(Patience));
        _node.Asked(2, Patience + 200);
        Assert.Equal(0u, _node.TakeDeaf(2 * Patience));
        Assert.Equal(0b0100u, _node.TakeDeaf(2 * Patience + 200));
    }

    [Fact]
    public void An_answer_pays_every_question_before_it()
    {
        _node.SetPassing(2, true);
        _node.Asked(2, 0);
        _node.Answered(2);
        Assert.Equal(0u, _node.TakeDeaf(10 * Patience));
        _node.Asked(2, 10 * Patience);
        Assert.Equal(0u, _node.TakeDeaf(11 * Patience - 1));
    }

    [Fact]
    public void Who_gets_no_datagrams_is_silent_and_not_deaf()
    {
        _node.Asked(0, 0); // The state of the link to member 0 is still unknown.
        _node.SetPassing(2, false);
        _node.Asked(2, 0);
        Assert.Equal(0u, _node.TakeDeaf(10 * Patience));
    }

    [Fact]
    public void Questions_from_before_datagrams_passed_need_no_answer()
    {
        _node.Asked(2, 0);
        _node.SetPassing(2, true);
        _node.Asked(2, 5000);
        Assert.Equal(0u, _node.TakeDeaf(5000 + Patience - 1));
    }

    [Fact]
    public void The_two_sides_of_a_link_find_it_deaf_at_different_times()
    {
        var other = new LinkView(members: 4, self: 2, Patience);
        foreach (var (view, member) in new[] { (_node, 2), (other, 1), (_client, 1) })
        {
            view.SetPassing(member, true);
            view.Asked(member, 0);
        }
        Assert.Equal((0b0100u, 0b0010u), (_node.TakeDeaf(Patience), _client.TakeDeaf(Patience)));
        Assert.Equal(0u, other.TakeDeaf(Patience * 3 / 2 - 1));
        Assert.Equal(0b0010u, other.TakeDeaf(Patience * 3 / 2));
    }
}
