using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cluster;

public class ClusterIdRequirementTests
{
    [Theory]
    [InlineData(1, 1, true)]
    [InlineData(1, 3, false)] // An earlier change has already required the setting.
    [InlineData(2, 3, false)]
    [InlineData(2, 4, true)]
    [InlineData(3, 5, false)]
    [InlineData(3, 6, true)]
    [InlineData(4, 4, false)]
    public void Adding_a_member_requires_the_cluster_ID_when_the_cluster_could_then_outlive_its_initial_members(
        int initialMembers,
        int members,
        bool isRequired
    )
    {
        var all = MemberSet.FirstN(members);
        var current = new Configuration([.. all.Select(i => new Member($"n{i}", 1))], new Votes([.. all.Select(_ => 1)]), 1);
        var request = new MemberRequest(MembershipCommand.Add, "", "new:1", 1) { IsForced = true };
        var planned = MemberChange.Plan(new ConfigurationRecord(current), request, all);

        var withoutSetting = new ClusterIdRequirement(7, initialMembers, all.Without(0)).CheckMemberChange(planned);

        Assert.Equal(isRequired, withoutSetting.Record is null);
        Assert.NotNull(new ClusterIdRequirement(7, initialMembers, all).CheckMemberChange(planned).Record);
    }

    [Fact]
    public async Task Single_node_refuses_to_add_a_member_without_the_cluster_ID_even_when_forced()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], spares: 1);
        var request = new MemberRequest(MembershipCommand.Add, "", cluster.GetEndpoint(1), 1) { IsForced = true };

        var reply = await cluster.Node(0).ExecuteMembershipCommandAsync(request, TimeSpan.FromSeconds(30));

        Assert.False(reply.Done);
        Assert.Matches("cluster-id = \"[1-9a-f][0-9a-f]*\"", reply.Message);
    }
}
