using System.Text;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests when the primary of cell 0 redirects the key "foo", which belongs to cell 1.</summary>
public sealed class ClusterRedirectsTests
{
    private const int DelayMs = ClusterTopology.RedirectDelayMs;

    private readonly ClusterRedirects _redirects = new();
    private ClusterTopology? _topology;

    public ClusterRedirectsTests() => Update(["b:1"], nowMs: 0);

    [Fact]
    public void Redirects_begin_after_the_primary_has_been_stable()
    {
        Update(["c:1"], nowMs: 1);
        Update(["c:1", "b:1"], nowMs: 2);
        Assert.Null(Route("SET foo v", DelayMs));
        Assert.Equal("MOVED 12182 c:1", Route("SET foo v", DelayMs + 1));
    }

    [Fact]
    public void Write_cannot_overtake_a_redirected_write_when_the_primary_changes()
    {
        Assert.Equal("MOVED 12182 b:1", Route("SET foo 1"));
        Update(["c:1"], DelayMs);
        Assert.Equal("MOVED 12182 c:1", Route("SET foo 2"));
    }

    [Fact]
    public void Transaction_stays_at_the_node_that_watches_its_keys() => Assert.Null(Route("SET foo v", isWatching: true));

    [Theory]
    [InlineData("EVAL script 1 foo", true)]
    [InlineData("EVAL script 0 foo", false)]
    [InlineData("MGET bar foo", false)]
    [InlineData("SPUBLISH foo m", false)]
    public void First_key_selects_the_node(string command, bool isRedirected) =>
        Assert.Equal(isRedirected, Route(command) is not null);

    [Fact]
    public void Unreachable_cell_is_listed_but_gets_no_redirects()
    {
        Update(["b:1"], nowMs: 0, isReachable: false);
        Assert.Equal([0, 1], _topology!.GetRanges().Select(range => range.Cell.Id));
        Assert.Null(Route("GET foo"));
    }

    [Fact]
    public void First_cell_represents_a_cell_without_a_listener()
    {
        Update([], nowMs: 0);
        Assert.Equal((0, 16383, _topology!.LocalCell), Assert.Single(_topology.GetRanges()));
        Assert.True(_topology.OtherShards.IsEmpty);
    }

    private void Update(string[] addresses, long nowMs, bool isReachable = true)
    {
        var map = new ClusterMap(1, [], [ShardLocation.Initial, new ShardLocation(1, 2)]);
        var responsive = new Dictionary<int, IReadOnlyList<Member>> { [1] = isReachable ? [new Member("b", 2)] : [] };
        var view = new CellView(new Placement(0, map), responsive)
        {
            RedisClusterAddresses = new Dictionary<int, IReadOnlyList<string>> { [1] = addresses },
        };
        _topology = new ClusterTopology("a:1", new ServiceView(), view, _topology, nowMs);
    }

    private string? Route(string command, long nowMs = DelayMs, bool isWatching = false)
    {
        var arguments = Array.ConvertAll(command.Split(' '), word => Encoding.UTF8.GetBytes(word));
        _redirects.BeginBatch(_topology!, nowMs);
        return _redirects.GetError(CommandTable.Find(arguments[0])!, arguments, isWatching);
    }
}
