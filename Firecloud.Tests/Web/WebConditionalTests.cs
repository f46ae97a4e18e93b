using System.Net;
using System.Text.Json.Nodes;
using Firecloud.Tests.Resp;
using Xunit;

namespace Firecloud.Tests.Web;

[Collection(nameof(RangeServers))]
public sealed class WebConditionalTests(RangeServerFixture servers) : IDisposable
{
    private readonly HttpClient _browser = servers.CreateBrowser();
    private readonly string _path = $"/api/v1/keys/{Guid.NewGuid()}";

    public void Dispose() => _browser.Dispose();

    // In the test data, @ stands for the key's current version, and a semicolon separates HTTP headers.
    [Theory]
    [InlineData("If-Match: *", 200, 200, 412)]
    [InlineData("If-Match: \"@\"", 200, 200, 412)]
    [InlineData("If-Match: @", 200, 200, 412)]
    [InlineData("If-Match: \"a,b\", \"@\"", 200, 200, 412)]
    [InlineData("If-Match: W/\"@\"", 412, 412, 412)]
    [InlineData("If-Match: \"none\"", 412, 412, 412)]
    [InlineData("If-None-Match: *", 304, 412, 200)]
    [InlineData("If-None-Match: \"a\", W/\"@\"", 304, 412, 200)]
    [InlineData("If-None-Match: \"a\", \"none\"", 200, 200, 200)]
    [InlineData("If-Match: \"a\";If-None-Match: \"@\"", 412, 412, 412)]
    [InlineData("If-Match: *;If-None-Match: \"@\"", 304, 412, 412)]
    [InlineData("If-Match: *;If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT", 200, 200, 412)]
    [InlineData("If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT", 200, 400, 400)]
    [InlineData("If-Modified-Since: Sat, 29 Oct 1994 19:43:31 GMT", 200, 400, 400)]
    [InlineData("If-Range: \"@\"", 200, 400, 400)]
    [InlineData("If-Match: ", 400, 400, 400)]
    [InlineData("If-Match: *, \"a\"", 400, 400, 400)]
    [InlineData("If-None-Match: \"a\", junk", 400, 400, 400)]
    public async Task Key_routes_evaluate_preconditions(string headers, int read, int write, int writeIfAbsent)
    {
        foreach (
            var (method, exists) in new[] { "GET", "HEAD", "PUT", "DELETE" }.SelectMany(m => new[] { (m, true), (m, false) })
        )
        {
            var version = (string)JsonNode.Parse(await (await SendAsync("PUT", _path)).Content.ReadAsStringAsync())!["version"]!;
            if (!exists)
                await SendAsync("DELETE", _path);
            var response = await SendAsync(method, _path, headers.Replace("@", version, StringComparison.Ordinal));
            var isRead = method is "GET" or "HEAD";
            var expected = isRead ? (exists || read == 400 ? read : 404) : (exists ? write : writeIfAbsent);
            Assert.Equal((method, exists, expected), (method, exists, (int)response.StatusCode));
            if (isRead && expected is 200 or 304)
                Assert.Equal($"\"{version}\"", response.Headers.ETag?.Tag);
            var isChanged = (await SendAsync("HEAD", _path)).Headers.ETag?.Tag != (exists ? $"\"{version}\"" : null);
            Assert.Equal(expected == 200 && (method == "PUT" || (method == "DELETE" && exists)), isChanged);
        }
    }

    [Theory]
    [InlineData("DELETE", "/api/v1/keys?prefix=nothing", "If-None-Match: *", 400)]
    [InlineData("DELETE", "/api/v1/keys/?prefix=nothing", "If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT", 400)]
    [InlineData("POST", "/api/v1/members", "If-Match: *", 400)]
    [InlineData("GET", "/api/v1/keys", "If-Match: *", 200)]
    [InlineData("GET", "/api/v1/keys", "If-Match: \"a\"", 412)]
    [InlineData("HEAD", "/api/v1/keys", "If-None-Match: *", 304)]
    public async Task Unversioned_routes_do_not_ignore_HTTP_preconditions(
        string method,
        string path,
        string header,
        int status
    ) => Assert.Equal(status, (int)(await SendAsync(method, path, header)).StatusCode);

    [Theory]
    [InlineData("", false)]
    [InlineData("?expiresMs=keep", true)]
    [InlineData("?expiresMs=900000", true)]
    public async Task Conditional_put_treats_the_expiration_like_an_unconditional_put(string query, bool expires)
    {
        foreach (var header in new[] { "", "If-Match: *", "If-None-Match: \"a\"" })
        {
            await SendAsync("PUT", $"{_path}?expiresMs=600000");
            Assert.Equal(HttpStatusCode.OK, (await SendAsync("PUT", _path + query, header)).StatusCode);
            Assert.Equal(expires, JsonNode.Parse(await _browser.GetStringAsync(_path))!["expiresAtMs"] is not null);
        }
    }

    [Fact]
    public async Task Only_one_of_several_concurrent_conditional_creations_succeeds()
    {
        var responses = await Task.WhenAll(Enumerable.Range(0, 20).Select(_ => SendAsync("PUT", _path, "If-None-Match: *")));
        Assert.Equal([200, .. Enumerable.Repeat(412, 19)], responses.Select(r => (int)r.StatusCode).Order());
    }

    private async Task<HttpResponseMessage> SendAsync(string method, string path, string headers = "")
    {
        using var request = new HttpRequestMessage(new HttpMethod(method), path);
        if (method is "PUT" or "POST")
            request.Content = new StringContent("""{"action":"abort","dryRun":true}""");
        foreach (var header in headers.Split(';', StringSplitOptions.RemoveEmptyEntries).Select(line => line.Split(": ", 2)))
            Assert.True(request.Headers.TryAddWithoutValidation(header[0], header[1]));
        return await _browser.SendAsync(request);
    }
}
