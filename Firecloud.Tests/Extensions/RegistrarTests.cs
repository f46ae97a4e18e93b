using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Testing;
using NSubstitute;
using Xunit;

namespace Firecloud.Tests.Extensions;

/// <summary>
/// Runs the discovery protocol step by step. The protocol measures time by counting renewals, so no test has to wait for a lease
/// to expire.
/// </summary>
public sealed class RegistrarTests : IAsyncLifetime
{
    private const int Lease = Registrar.RenewalsPerLease;

    private static readonly TimeSpan Duration = TimeSpan.FromSeconds(15);

    private FirecloudTestCluster _store = null!;

    public async Task InitializeAsync() => _store = await FirecloudTestCluster.StartAsync();

    public async Task DisposeAsync() => await _store.DisposeAsync();

    [Fact]
    public async Task Claim_to_form_the_cluster_fails_if_a_concurrent_claim_is_written_first()
    {
        var (a, b) = (Create("a"), Create("b", client: BeforeWrite(async _ => Assert.True(await Create("a").TryClaimAsync()))));
        Assert.False(await b.TryClaimAsync());
        await a.DeregisterAsync();
        await b.RenewAsync([], expireOthers: false); // The renewal withdraws the failed claim.
        Assert.True(await Create("c").TryClaimAsync());
    }

    [Fact]
    public async Task Claim_to_form_the_cluster_survives_a_delayed_renewal_and_a_renewal_before_the_node_has_joined()
    {
        Func<Task> delayed = null!;
        var a = Create(
            "a",
            client: BeforeWrite(write =>
            {
                delayed = write;
                throw new TimeoutException();
            })
        );
        await Assert.ThrowsAsync<TimeoutException>(() => RenewAsync(a, 1));
        Assert.True(await a.TryClaimAsync());
        await RenewAsync(a, 1);
        await delayed();
        Assert.False(await Create("b").TryClaimAsync());
    }

    [Fact]
    public async Task Registration_expires_only_after_a_whole_lease_without_a_renewal_or_an_outage()
    {
        var (member, late) = (Create("member"), Create("late"));
        await RenewAsync(member, 1, "member");
        await RenewAsync(late, Lease);
        await RenewAsync(member, 1, "member");
        await RenewAsync(late, Lease);
        _store.LoseQuorum();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => RenewAsync(late, 1));
        _store.Clock.Advance(TimeSpan.FromDays(1));
        await _store.HealAsync();
        await RenewAsync(late, Lease);
        Assert.False(await late.TryClaimAsync());
        await RenewAsync(late, 1);
        Assert.True(await late.TryClaimAsync());
    }

    [Fact]
    public async Task Paused_member_prevents_a_second_cluster_until_its_own_cluster_has_removed_it()
    {
        var (leader, late) = (Create("leader"), Create("late"));
        await RenewAsync(Create("paused", host: "other"), 1, "paused", "leader");
        await RenewAsync(leader, 2 * Lease, "paused", "leader");
        await leader.DeregisterAsync();
        await RenewAsync(late, 2 * Lease);
        Assert.Equal((false, "paused"), (await late.TryClaimAsync(), late.Unresponsive));

        await RenewAsync(leader, 1, "leader");
        await leader.DeregisterAsync();
        Assert.True(await late.TryClaimAsync());
    }

    [Fact]
    public async Task Restarted_member_waits_for_a_paused_node_that_may_have_joined()
    {
        var (paused, restarted) = (Create("paused", host: "other"), Create("restarted"));
        await RenewAsync(Create("crashed"), 1, "crashed");
        await RenewAsync(paused, 1);
        await RenewAsync(restarted, 2 * Lease);
        Assert.Equal("paused", restarted.Unresponsive);

        for (var renewal = 0; renewal < 2; renewal++)
        {
            Assert.False(await restarted.TryClaimAsync());
            await RenewAsync(paused, 1);
            await RenewAsync(restarted, 1);
        }
        Assert.True(await restarted.TryClaimAsync());
    }

    [Fact]
    public async Task Leaving_member_sets_IsMember_for_a_node_that_has_not_renewed_since_joining()
    {
        await RenewAsync(Create("joined"), 1);
        await Create("leaving").DeregisterAsync("joined");
        Assert.False(await Create("late").TryClaimAsync());
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task Expired_member_is_replaced_only_by_a_running_member_of_another_cluster(bool isSameCluster)
    {
        var (old, next) = (Create("old"), Create("next"));
        await RenewAsync(old, 1, "old");
        await RenewAsync(next, Lease + 1);
        await RenewAsync(Create("crashed"), 1, "crashed");
        for (var i = 0; i < Lease; i++)
        {
            Assert.Null(old.ReplacedBy);
            await RenewAsync(next, 1, "next");
            await RenewAsync(old, 1, isSameCluster ? ["old", "next"] : ["old"]);
        }
        await RenewAsync(next, 1, "next");
        Assert.Equal(isSameCluster ? null : "next", old.ReplacedBy);
        Assert.Null(next.ReplacedBy);
    }

    [Fact]
    public async Task Services_are_independent_when_one_name_is_a_prefix_of_another()
    {
        foreach (var service in (string[])["shop/eu", "shop%2Feu", "shop2", "shop"])
            Assert.True(await Create(service, service).TryClaimAsync());
    }

    [Fact]
    public void Registration_has_the_host_by_which_the_bootstrap_recognizes_the_node_and_never_a_wildcard()
    {
        Assert.Equal("web-1", LocalRegistration.Describe("a", "WEB-1", 1, Duration).Host);
        Assert.Equal("[::1]", LocalRegistration.Describe("a", "::1", 1, Duration).Host);
        foreach (var (host, port) in ((string, int)[])[("0.0.0.0", 1), ("::", 1), ("*", 1), ("web", 0)])
            Assert.Throws<ConfigurationException>(() => LocalRegistration.Describe("a", host, port, Duration));
    }

    private static async Task RenewAsync(Registrar registrar, int count, params string[] members)
    {
        for (var i = 0; i < count; i++)
            await registrar.RenewAsync(members, expireOthers: true);
    }

    private Registrar Create(string node, string service = "shop", IFirecloudClient? client = null, string host = "host") =>
        new(client ?? _store.Client, service, new Registration(node, host, 8558, Duration));

    // Returns a client that passes its first write to the callback before it executes that write.
    private IFirecloudClient BeforeWrite(Func<Func<Task>, Task> callback)
    {
        var (client, writes) = (Substitute.For<IFirecloudClient>(), 0);
        client.EntriesAsync(KeyRange.All).ReturnsForAnyArgs(call => _store.Client.EntriesAsync(call.Arg<KeyRange>()!));
        client
            .CompareAndSetAsync("key", EntryVersion.None, "value")
            .ReturnsForAnyArgs(async call =>
            {
                Task<CompareAndSetResult> WriteAsync() =>
                    _store.Client.CompareAndSetAsync(call.Arg<StoreKey>(), call.Arg<EntryVersion>(), call.Arg<StoreValue>());
                if (writes++ == 0)
                    await callback(WriteAsync);
                return await WriteAsync();
            });
        return client;
    }
}
