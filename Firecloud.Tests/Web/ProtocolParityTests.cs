using System.Net;
using System.Text;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Tests.Resp;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.Tests.Web;

/// <summary>Runs one table of cases over Redis, HTTP and the .NET client.</summary>
[Collection(nameof(RangeServers))]
public sealed class ProtocolParityTests(RangeServerFixture servers)
{
    private const string Ok = "ok";
    private const string Absent = "absent";
    private const string Refused = "refused";

    // Semicolons separate the steps. Each step has the form "operation arguments = result".
    private static readonly string[] Scenarios =
    [
        "get a = absent; put a 1 = ok; get a = 1; put a 2 = ok; get a = 2",
        "delete a = ok; put a 1 = ok; delete a = ok; get a = absent",
        "create a 1 = ok; create a 2 = refused; get a = 1",
        "increment a 5 = 5; increment a -7 = -2; get a = -2",
        "put a text = ok; increment a 1 = refused; get a = text",
        "put a 9223372036854775807 = ok; increment a 1 = refused; get a = 9223372036854775807",
        "put-both a b = ok; get a = both; get b = both",
        "put a1 1 = ok; put a2 2 = ok; put b 3 = ok; delete-prefix a = 2; delete-prefix a = 0; get a1 = absent; get b = 3",
        "put reserved 1 = refused; get reserved = refused; delete reserved = refused",
        "put long 1 = refused; get long = refused; put-both a long = refused; get a = absent",
    ];

    private readonly string _prefix = $"{Guid.NewGuid()}:";

    public static TheoryData<string> Cases => new(Scenarios);

    [Theory, MemberData(nameof(Cases))]
    public async Task Redis_protocol_returns_the_same_results_as_the_other_protocols(string scenario)
    {
        await using var redis = await servers.ConnectAsync();
        await RunAsync(scenario, (operation, key, argument) => RunRedisAsync(redis, operation, key, argument));
    }

    [Theory, MemberData(nameof(Cases))]
    public async Task Http_API_returns_the_same_results_as_the_other_protocols(string scenario)
    {
        using var browser = servers.CreateBrowser();
        await RunAsync(scenario, (operation, key, argument) => RunHttpAsync(browser, operation, key, argument));
    }

    [Theory, MemberData(nameof(Cases))]
    public async Task Client_library_returns_the_same_results_as_the_other_protocols(string scenario)
    {
        await using var client = FirecloudClient.For(servers.Cluster.System(1));
        await RunAsync(scenario, async (operation, key, argument) =>
        {
            try
            {
                return await RunClientAsync(client, operation, key, argument);
            }
            catch (FirecloudRefusedException e) when (e.Reason is RefusalReason.InvalidRequest or RefusalReason.WrongType)
            {
                return Refused;
            }
        });
    }

    private async Task RunAsync(string scenario, Func<string, string, string, Task<string>> run)
    {
        foreach (var step in scenario.Split("; "))
        {
            var words = step.Split(' ');
            var result = await run(words[0], GetKey(words[1]), words[0] == "put-both" ? GetKey(words[2]) : words[2]);
            Assert.Equal(step, $"{string.Join(' ', words[..^1])} {result}");
        }
    }

    private string GetKey(string name) =>
        name switch
        {
            "reserved" => "\0firecloud\0x",
            "long" => new string('k', servers.Cluster.Node(0).Limits.MaxKeyBytes + 1),
            _ => _prefix + name,
        };

    private static async Task<string> RunRedisAsync(RespTestClient redis, string operation, string key, string argument)
    {
        string[] command = operation switch
        {
            "get" => ["GET", key],
            "put" => ["SET", key, argument],
            "create" => ["SET", key, argument, "NX"],
            "delete" => ["DEL", key],
            "increment" => ["INCRBY", key, argument],
            "put-both" => ["MSET", key, "both", argument, "both"],
            _ => ["FIRECLOUD.DELPREFIX", key],
        };
        return await redis.ExecuteAsync(command) switch
        {
            var error when error.StartsWith("-ERR", StringComparison.Ordinal) => Refused,
            "nil" => operation == "get" ? Absent : Refused,
            "+OK" => Ok,
            var reply => operation == "delete" ? Ok : reply.TrimStart(':', '$').Trim('"'),
        };
    }

    private static async Task<string> RunHttpAsync(HttpClient browser, string operation, string key, string argument)
    {
        var path = $"/api/v1/keys/{Uri.EscapeDataString(key)}";
        var (method, target, body) = operation switch
        {
            "get" => (HttpMethod.Get, path, null),
            "put" or "create" => (HttpMethod.Put, path, argument),
            "delete" => (HttpMethod.Delete, path, null),
            "increment" => Post($"{{'op':'increment','key':'{key}','delta':{argument}}}"),
            "put-both" => Post($"{{'op':'put','key':'{key}','value':'both'}},{{'op':'put','key':'{argument}','value':'both'}}"),
            _ => (HttpMethod.Delete, $"/api/v1/keys?prefix={Uri.EscapeDataString(key)}", null),
        };
        using var request = new HttpRequestMessage(method, target);
        request.Content = body is null ? null : new StringContent(body, Encoding.UTF8, "application/json");
        if (operation == "create")
            request.Headers.Add("If-None-Match", "*");
        using var response = await browser.SendAsync(request);
        if (response.StatusCode is HttpStatusCode.BadRequest or HttpStatusCode.Conflict or HttpStatusCode.PreconditionFailed)
            return Refused;
        if (response.StatusCode == HttpStatusCode.NotFound)
            return Absent;
        var json = JsonNode.Parse(await response.EnsureSuccessStatusCode().Content.ReadAsStringAsync())!;
        return (json["text"] ?? json["deleted"] ?? json["results"]?[0]!["number"])?.ToString() ?? Ok;

        static (HttpMethod, string, string?) Post(string steps) =>
            (HttpMethod.Post, "/api/v1/txn", $"{{'then':[{steps}]}}".Replace('\'', '"'));
    }

    private static async Task<string> RunClientAsync(FirecloudClient client, string operation, string key, string argument)
    {
        return operation switch
        {
            "get" => (await client.GetAsync(key))?.Text ?? Absent,
            "put" => await OkAsync(client.PutAsync(key, argument)),
            "create" => (await client.CompareAndSetAsync(key, EntryVersion.None, argument)).Swapped ? Ok : Refused,
            "delete" => await OkAsync(client.DeleteAsync(key)),
            "increment" => $"{await client.IncrementAsync(key, (long)JsonNode.Parse(argument)!)}",
            "put-both" => await OkAsync(
                client.ExecuteAsync(new Txn().Then(TxnOperation.Put(key, "both"), TxnOperation.Put(argument, "both")))
            ),
            _ => $"{await client.DeletePrefixAsync(key)}",
        };

        static async Task<string> OkAsync(Task call)
        {
            await call;
            return Ok;
        }
    }
}
