using System.Net;
using System.Net.Http.Headers;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Host.Web;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class WebLoginTests
{
    [Fact]
    public async Task Where_there_is_a_secret_nobody_changes_members_without_a_login()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.anonymous-access = write\nakka.remote.firecloud-udp.secrets = [\"{TestSecrets.Members}\"]"
        );
        var server = await cluster.StartWebServerAsync(0);
        using var browser = new HttpClient { BaseAddress = new Uri($"http://{server.Address}") };
        browser.DefaultRequestHeaders.Add(WebAccess.ChangeHeader, "1");
        using var order = new StringContent("{\"order\":\"abort\"}");
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.PostAsync("/api/v1/members", order)).StatusCode);
        browser.DefaultRequestHeaders.Add("X-Forwarded-For", "192.0.2.1");
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.GetAsync("/api/v1/status")).StatusCode);
    }

    [Fact]
    public async Task Users_are_those_of_the_Redis_protocol_with_their_rights()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.resp.users = [\"ann {hash} admin\", \"bob {hash} read app:\"]"
        );
        var server = await cluster.StartWebServerAsync(0);
        using var browser = new HttpClient { BaseAddress = new Uri($"http://{server.Address}") };
        browser.DefaultRequestHeaders.Add(WebAccess.ChangeHeader, "1");

        Assert.Equal(HttpStatusCode.OK, (await browser.GetAsync("/readyz")).StatusCode);
        var stranger = await browser.GetAsync("/");
        Assert.Equal(
            (HttpStatusCode.Unauthorized, "Basic"),
            (stranger.StatusCode, stranger.Headers.WwwAuthenticate.Single().Scheme)
        );
        Assert.Equal(HttpStatusCode.Unauthorized, await PutAsync("ann", "wrong", "app:a"));
        Assert.Equal(HttpStatusCode.OK, await PutAsync("ann", "sesame", "app:a"));
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync("bob", "sesame", "app:a"));
        Assert.Equal(HttpStatusCode.OK, (await browser.GetAsync("/api/v1/keys/app:a")).StatusCode);
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.GetAsync("/api/v1/keys/other")).StatusCode);
        Assert.Equal(HttpStatusCode.Forbidden, (await browser.PostAsync("/api/v1/members", new StringContent("{}"))).StatusCode);

        async Task<HttpStatusCode> PutAsync(string user, string password, string key)
        {
            var both = Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:{password}"));
            browser.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Basic", both);
            using var value = new StringContent("v");
            return (await browser.PutAsync($"/api/v1/keys/{key}", value)).StatusCode;
        }
    }
}
