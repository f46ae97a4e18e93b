using System.Net;
using System.Net.Http.Headers;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class WebLoginTests
{
    [Fact]
    public async Task HTTP_API_rejects_anonymous_membership_changes_when_a_cluster_secret_is_configured()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.security.anonymous-access = write\nfirecloud.security.secrets = [\"{TestSecrets.Members}\"]"
        );
        var server = await cluster.StartWebServerAsync(0);
        using var browser = new HttpClient { BaseAddress = new Uri($"http://{server.Address}") };
        browser.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        using var command = new StringContent("{\"action\":\"abort\"}");
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.PostAsync("/api/v1/members", command)).StatusCode);
        browser.DefaultRequestHeaders.Add("X-Forwarded-For", "192.0.2.1");
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.GetAsync("/api/v1/status")).StatusCode);
    }

    [Fact]
    public async Task Connection_stays_logged_in_while_password_guesses_from_its_address_are_throttled()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.security.users = [\"ann {hash} admin\"]"
        );
        var users = new UserRegistry(cluster.Node(0).Settings.Access.Users, new FakeTimeProvider());
        await using var server = await WebServer.StartAsync(cluster.System(0), cluster.Node(0), users);
        using var ann = new HttpClient();
        using var attacker = new HttpClient();
        Assert.Equal(HttpStatusCode.OK, await GetAsync(ann, "sesame"));
        for (var i = 0; i <= LoginSource.FailuresBeforeThrottling; i++)
            Assert.Equal(HttpStatusCode.Unauthorized, await GetAsync(attacker, $"guess {i}"));
        Assert.Equal(HttpStatusCode.Unauthorized, await GetAsync(attacker, "sesame"));
        Assert.Equal(HttpStatusCode.OK, await GetAsync(ann, "sesame"));

        // A proxy shares connections between clients, so a wrong password must fail even on an authenticated connection.
        Assert.Equal(HttpStatusCode.Unauthorized, await GetAsync(ann, "guess"));
        Assert.Equal(HttpStatusCode.Unauthorized, await GetAsync(ann, "sesame"));

        async Task<HttpStatusCode> GetAsync(HttpClient client, string password)
        {
            var credentials = Convert.ToBase64String(Encoding.UTF8.GetBytes($"ann:{password}"));
            client.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Basic", credentials);
            using var response = await client.GetAsync($"http://{server.Address}/page.css");
            return response.StatusCode;
        }
    }

    [Fact]
    public async Task HTTP_API_enforces_the_same_users_and_permissions_as_the_Redis_protocol()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.security.users = [\"ann {hash} admin\", \"bob {hash} read app:\"]"
        );
        var server = await cluster.StartWebServerAsync(0);
        using var browser = new HttpClient { BaseAddress = new Uri($"http://{server.Address}") };
        browser.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");

        Assert.Equal(HttpStatusCode.OK, (await browser.GetAsync("/readyz")).StatusCode);
        var unauthenticated = await browser.GetAsync("/");
        Assert.Equal(
            (HttpStatusCode.Unauthorized, "Basic"),
            (unauthenticated.StatusCode, unauthenticated.Headers.WwwAuthenticate.Single().Scheme)
        );
        Assert.Equal(HttpStatusCode.Unauthorized, await PutAsync("ann", "wrong", "app:a"));
        Assert.Equal(HttpStatusCode.OK, await PutAsync("ann", "sesame", "app:a"));
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync("bob", "sesame", "app:a"));
        Assert.Equal(HttpStatusCode.OK, (await browser.GetAsync("/api/v1/keys/app:a")).StatusCode);
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.GetAsync("/api/v1/keys/other")).StatusCode);
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.PostAsync("/api/v1/members", new StringContent("{}"))).StatusCode);

        async Task<HttpStatusCode> PutAsync(string user, string password, string key)
        {
            var credentials = Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:{password}"));
            browser.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Basic", credentials);
            using var value = new StringContent("v");
            return (await browser.PutAsync($"/api/v1/keys/{key}", value)).StatusCode;
        }
    }
}
