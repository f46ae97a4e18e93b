using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Tests.Client;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.DependencyInjection;
using Xunit;

namespace Firecloud.Tests.Extensions;

/// <summary>Tests the session store that <c>AddFirecloudSessions</c> registers.</summary>
public sealed class SessionTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromHours(3);
    private readonly string _key = Guid.NewGuid().ToString();

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Sessions_are_stored_outside_the_cache_regardless_of_service_registration_order(bool isFirst)
    {
        await using var services = Build(s =>
            isFirst ? s.AddFirecloudSessions().AddSession().AddFirecloudCache() : s.AddSession().AddFirecloudSessions()
        );

        await SaveAsync(services, "ada");

        Assert.Equal("ada", await LoadAsync(services));
        Assert.NotNull(await fixture.Remote.GetAsync($"session:{_key}"));
        Assert.Null(await fixture.Remote.GetAsync($"cache:{_key}"));
    }

    [Theory]
    [InlineData(null)]
    [InlineData("shop:")]
    public async Task Cached_session_is_migrated_to_the_session_store_with_its_idle_timeout_on_first_use(string? prefix)
    {
        await using var before = Build(s => s.AddFirecloudCache(prefix ?? "cache:").AddSession());
        await using var after = Build(s =>
            (prefix is null ? s : s.AddFirecloudCache(prefix)).AddFirecloudSessions().AddSession(o => o.IdleTimeout = IdleTimeout)
        );
        await SaveAsync(before, "ada");

        Assert.Equal("ada", await LoadAsync(after));

        var copy = await fixture.Remote.GetAsync($"session:{_key}");
        Assert.InRange((copy!.ExpiresAt!.Value - DateTimeOffset.UtcNow) / IdleTimeout, 0.9, 1.2);
        Assert.True(await fixture.Remote.DeleteAsync($"{prefix ?? "cache:"}{_key}"));
        Assert.Equal("ada", await LoadAsync(after));
    }

    [Fact]
    public async Task Removing_a_migrated_session_also_deletes_its_old_cache_key()
    {
        await using var before = Build(s => s.AddFirecloudCache().AddSession());
        await SaveAsync(before, "ada");
        var cache = new FirecloudCache(fixture.Remote, "session:", TimeProvider.System)
        {
            Previous = ("cache:", Expiry.Sliding(IdleTimeout)),
        };
        Assert.NotNull(await cache.GetAsync(_key));

        await cache.RemoveAsync(_key);

        Assert.Null(await cache.GetAsync(_key));
    }

    private ServiceProvider Build(Func<IServiceCollection, IServiceCollection> register) =>
        register(new ServiceCollection().AddLogging().AddSingleton<IFirecloudClient>(fixture.Remote))
            .BuildServiceProvider(new ServiceProviderOptions { ValidateOnBuild = true });

    private ISession Open(IServiceProvider services) =>
        services.GetRequiredService<ISessionStore>().Create(_key, IdleTimeout, TimeSpan.FromMinutes(1), () => true, false);

    private async Task SaveAsync(IServiceProvider services, string user)
    {
        var session = Open(services);
        await session.LoadAsync();
        session.SetString("user", user);
        await session.CommitAsync();
    }

    private async Task<string?> LoadAsync(IServiceProvider services)
    {
        var session = Open(services);
        await session.LoadAsync();
        return session.GetString("user");
    }
}
