// The attacks are generated from the routes of the server, so a new route is covered without a change to this file.
using System.Diagnostics;
using System.Net;
using System.Net.Http.Headers;
using System.Net.Sockets;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Actors.Settings;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Microsoft.AspNetCore.Routing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Web;

// This test runs alone, because it measures the heap size of the whole process. Its many full collections would be slow in the
// large heap of Firecloud.Tests.
[Collection("Exclusive")]
public sealed partial class WebAbuseTests(ITestOutputHelper output)
{
    private const int MiB = 1 << 20;
    private const int MemoryLimit = 48 * MiB;

    // The heap bytes allowed in addition to MemoryLimit, which does not cover connection buffers or values held by watches.
    private const int MemoryAllowance = 64 * MiB;

    // The value is filled with 0x00, because that byte has the longest JSON encoding.
    private static readonly byte[] LargestValue = new byte[MiB];

    // Each attack builds a raw HTTP request for a target path, where line(target) returns the request line and the common
    // headers. No attack reads its responses.
    private static readonly Attack[] Attacks =
    [
        new("incomplete headers", (line, target) => line(target)),
        new("long path", (line, target) => $"{line(target + new string('p', 7000))}\r\n{line(new string('/', 100_000))}\r\n"),
        new("long query", (line, target) => $"{line($"{target}?prefix={Repeat("%00", 2500)}")}\r\n"),
        new("many parameters", (line, target) => $"{line($"{target}?{Repeat("a=1&", 1900)}")}\r\n"),
        new("long header", (line, target) => $"{line(target)}If-None-Match: {Repeat("\"a\",", 7000)}\"a\"\r\n\r\n"),
        new("many headers", (line, target) => $"{line(target)}{Repeat("A: b\r\n", 10_000)}\r\n"),
        new("oversized body", (line, target) => $"{line(target)}Content-Length: {1L << 40}\r\n\r\n", SendsBody: true),
        new("slow body", (line, target) => $"{line(target)}Content-Length: {MiB}\r\n\r\n", SendsBody: true),
        new(
            "slow chunked body",
            (line, target) => $"{line(target)}Transfer-Encoding: chunked\r\n\r\n{MiB:x}\r\n",
            SendsBody: true
        ),
        new("pipelined reads of large values", (line, target) => Repeat($"{line(SelectLargeValue(target))}\r\n", 20)),
        CreateTxnAttack("transactions with the largest response", Gets(2)),
        CreateTxnAttack("transactions with too large a response", Gets(1024)),
        CreateTxnAttack("transactions with a large invalid element", $$"""{"key":[{{Repeat("0,", 400_000)}}0]}""", count: 1),
    ];

    [Fact, Trait("Category", "Extended")]
    public async Task Server_serves_health_probes_and_other_users_within_its_memory_limit_when_every_route_is_abused()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $$"""
            firecloud.http { listen = "127.0.0.1:0", memory = {{MemoryLimit}} }
            firecloud.request-timeout = 5 minutes
            firecloud.security.users = ["victim {{hash}} write", "reader {{hash}} read", "writer {{hash}} write"]
            """
        );
        var server = await cluster.StartWebServerAsync(0);
        using var victim = new HttpClient
        {
            BaseAddress = new Uri($"http://{server.Address}"),
            Timeout = TimeSpan.FromSeconds(30),
        };
        victim.DefaultRequestHeaders.Authorization = GetAuthorization("victim");
        victim.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        (await victim.PutAsync("/api/v1/keys/large", new ByteArrayContent(LargestValue))).EnsureSuccessStatusCode();
        (await victim.GetAsync("/api/v1/keys/large")).EnsureSuccessStatusCode();
        var targets = server.Routes.SelectMany(GetTargets).Distinct().ToArray();
        Assert.Contains(("PUT", "/api/v1/keys/large"), targets);
        Assert.Contains(("GET", "/metrics"), targets);
        Assert.Contains(("POST", TxnEndpoint.Path), targets);
        var baseline = GC.GetTotalMemory(forceFullCollection: true);

        foreach (var user in new[] { null, "reader", "writer" })
        {
            foreach (var attack in Attacks)
            {
                var started = Stopwatch.GetTimestamp();
                output.WriteLine($"{user ?? "unauthenticated"}: {attack.Name}");
                var sockets = new List<Socket>();
                try
                {
                    var requests = Array.ConvertAll(attack.Targets ?? targets, target =>
                        attack.Format(target.Method, target.Path, user)
                    );
                    for (var i = 0; i < WebServer.MaxConnections + 16; i++)
                        sockets.Add(await SendAsync(server.Address, requests[i % requests.Length], attack.SendsBody));
                    await AssertServedAsync(victim);
                    Assert.InRange(server.Memory.Used, 0, MemoryLimit);
                    GC.Collect();
                    var heapBytes = GC.GetTotalMemory(forceFullCollection: false) - baseline;
                    output.WriteLine($"  {heapBytes / MiB} MiB");
                    Assert.InRange(heapBytes, long.MinValue, MemoryLimit + MemoryAllowance);
                }
                finally
                {
                    sockets.ForEach(socket => socket.Dispose());
                }
                await Polling.UntilAsync(() => server.Memory.Used == 0);
                output.WriteLine($"  {Stopwatch.GetElapsedTime(started).TotalMilliseconds:0} ms");
            }
        }
        await Polling.UntilAsync(() => server.Connections.Count <= 1);
    }

    // Adds the query that selects the large value. The queries differ, because each endpoint rejects unknown parameters.
    private static string SelectLargeValue(string target) =>
        target switch
        {
            "/api/v1/keys/" => $"{target}?prefix=large&values",
            "/api/v1/watch" => $"{target}?prefix=large",
            _ => target,
        };

    // Returns the requests for a route: one with an empty route parameter, and one with the key of the large value. DELETE uses
    // another key, so that the large value is not deleted.
    private static IEnumerable<(string Method, string Path)> GetTargets(RouteEndpoint route) =>
        from method in route.Metadata.GetMetadata<IHttpMethodMetadata>()?.HttpMethods ?? ["GET", "POST"]
        from parameter in new[] { "", method == "DELETE" ? "other" : "large" }
        select (method, RouteParameter().Replace(route.RoutePattern.RawText!, parameter));

    // Asserts that legitimate requests from the attacker's IP address succeed, on new connections and on an established one.
    private static async Task AssertServedAsync(HttpClient victim)
    {
        using var newcomer = new HttpClient { BaseAddress = victim.BaseAddress, Timeout = victim.Timeout };
        newcomer.DefaultRequestHeaders.ConnectionClose = true;
        (await newcomer.GetAsync(HealthEndpoints.LivenessPath)).EnsureSuccessStatusCode();
        (await newcomer.GetAsync(HealthEndpoints.ReadinessPath)).EnsureSuccessStatusCode();
        newcomer.DefaultRequestHeaders.Authorization = victim.DefaultRequestHeaders.Authorization;
        (await newcomer.GetAsync("/metrics")).EnsureSuccessStatusCode();
        (await victim.PutAsync("/api/v1/keys/own", new StringContent("v"))).EnsureSuccessStatusCode();
        (await victim.GetAsync("/api/v1/keys/own")).EnsureSuccessStatusCode();
        (await victim.GetAsync("/api/v1/keys?prefix=own&values")).EnsureSuccessStatusCode();
        var txn = new StringContent("""{"then":[{"op":"put","key":"own","value":"w"},{"op":"get","key":"other"}]}""");
        (await victim.PostAsync(TxnEndpoint.Path, txn)).EnsureSuccessStatusCode();
        (await victim.DeleteAsync("/api/v1/keys/own")).EnsureSuccessStatusCode();
    }

    // Connects, and then sends the request in the background. The last byte of a body is withheld, so the body never completes.
    private static async Task<Socket> SendAsync(IPEndPoint server, byte[] request, bool sendsBody)
    {
        var socket = new Socket(server.AddressFamily, SocketType.Stream, ProtocolType.Tcp)
        {
            ReceiveBufferSize = 4096,
            LingerState = new LingerOption(enable: true, seconds: 0),
        };
        await socket.ConnectAsync(server);
        _ = SendInBackgroundAsync();
        return socket;

        async Task SendInBackgroundAsync()
        {
            try
            {
                await socket.SendAsync(request.AsMemory());
                if (sendsBody)
                    await socket.SendAsync(LargestValue.AsMemory(1));
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                // The server or the test has closed the connection.
            }
        }
    }

    private static AuthenticationHeaderValue GetAuthorization(string user) =>
        new("Basic", Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:sesame")));

    private static Attack CreateTxnAttack(string name, string operations, int count = 3)
    {
        var body = $$"""{"then":[{{operations}}]}""";
        return new(name, (line, target) => Repeat($"{line(target)}Content-Length: {body.Length}\r\n\r\n{body}", count))
        {
            Targets = [("POST", TxnEndpoint.Path)],
        };
    }

    private static string Gets(int count) => string.Join(',', Enumerable.Repeat("""{"op":"get","key":"large"}""", count));

    private static string Repeat(string text, int count) => string.Concat(Enumerable.Repeat(text, count));

    [GeneratedRegex(@"\{[^}]*\}")]
    private static partial Regex RouteParameter();

    private sealed record Attack(string Name, Func<Func<string, string>, string, string> Complete, bool SendsBody = false)
    {
        // The routes that the attack is limited to, or null for all routes.
        public (string Method, string Path)[]? Targets { get; init; }

        public byte[] Format(string method, string path, string? user)
        {
            var login = user is null ? "" : $"Authorization: {GetAuthorization(user)}\r\n";
            var headers = $"Host: localhost\r\n{WebAccess.CsrfHeader}: 1\r\n{login}";
            return Encoding.ASCII.GetBytes(Complete(target => $"{method} {target} HTTP/1.1\r\n{headers}", path));
        }
    }
}
