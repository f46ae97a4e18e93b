using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Protocol;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>Tests a client's link to the cell of its seed nodes. Initially, all members of that cell have responded.</summary>
public sealed class HomeLinkTests
{
    private readonly Configuration _home = CreateMap().Cells[0].Configuration;
    private readonly HashSet<Member> _foreign = [];
    private readonly CellRoute _route;
    private readonly CellLinks _links;

    public HomeLinkTests()
    {
        var gateway = new Gateway(_home, self: -1, gatewayId: 7, GatewayHarness.Limits, new Random(1));
        (_route, _links) = (gateway.Router.Home, new CellLinks(gateway, frameBytes: 1 << 16, _ => true));
        _links.LinkHome(node => !_foreign.Contains(node), nowMs: 0);
        foreach (var member in _home.Votes.AllMembers)
            Respond(member, _home);
    }

    [Fact]
    public void CellLinks_requests_and_adopts_the_configuration_when_a_ballot_has_a_higher_epoch()
    {
        var next = _home.With([.. _home.Members.Take(3), new Member("new", 1)], [2, 1, 1, 1], _home.Epoch + 1);
        var announcement = new Announcement(0, new Ballot(next.Epoch, 1, 0, 0), RecordVersion.None);

        _links.TryHandle(_home.Members[1], new AnnouncementBatch(1, [announcement, announcement]));
        Assert.Equal(_home.Members[1], Assert.Single(_links.Outbox).To);
        Respond(1, next);
        Respond(2, _home);

        Assert.Same(next, _route.Configuration);
        Assert.Equal([0, 1, 2], _route.Reachable.ToArray());
        Assert.Equal(next.Members[3], _links.Outbox[^1].To);
    }

    [Fact]
    public void CellLinks_ignores_a_member_address_that_leads_to_another_cluster_or_cell()
    {
        Respond(0, _home.WithPlacement(new Placement(0, CreateMap())));
        var newer = _home.With(_home.Members, [1, 1, 1, 1], _home.Epoch + 1);

        _foreign.Add(_home.Members[2]);
        Respond(2, newer);
        Respond(3, newer.WithPlacement(new Placement(1, CreateMap())));

        Assert.Same(_home, _route.Configuration);
        Assert.Equal([0, 1], _route.Reachable.ToArray());
    }

    [Fact]
    public void CellLinks_avoids_a_restarted_member_until_it_has_warmed_up()
    {
        _links.OnTick(WarmingUpMembers.WarmUpMs);
        _links.OnLinkChanged(_home.Members[0], isUp: false);
        _links.OnLinkChanged(_home.Members[0], isUp: true);
        Respond(0, _home);
        Assert.Equal([1, 2, 3], _route.Responsive.ToArray());

        _links.OnTick(2 * WarmingUpMembers.WarmUpMs);

        Assert.Equal([0, 1, 2, 3], _route.Responsive.ToArray());
    }

    private void Respond(int member, Configuration configuration) =>
        _links.TryHandle(_home.Members[member], new ConfigurationReply(member, configuration, new(100, 100), Ready: true));
}
