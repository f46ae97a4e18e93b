using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Server.Web;
using Firecloud.Tests.Resp;
using Xunit;

namespace Firecloud.Tests.Web;

// In the JSON of these tests, single quotes stand for double quotes, and @ stands for the key prefix of the test.
[Collection(nameof(RangeServers))]
public sealed class WebTxnTests(RangeServerFixture servers) : IDisposable
{
    private readonly HttpClient _browser = servers.CreateBrowser("app");
    private readonly string _prefix = $"u:a:{Guid.NewGuid()}:";

    private FirecloudClient Client => FirecloudClient.For(servers.Cluster.System(0));

    public void Dispose() => _browser.Dispose();

    [Fact]
    public async Task Txn_returns_one_result_for_each_operation()
    {
        await Client.HashSetAsync(_prefix + "hash", "f", "1");
        var key = Convert.ToBase64String([.. StoreKey.FromString(_prefix).Bytes, 0xFF]);
        var response = await PostAsync(
            200,
            $$"""
            {'then':[{'op':'put','keyBase64':'{{key}}','valueBase64':'/wA=','expiresMs':600000},
                     {'op':'put','keyBase64':'{{key}}','valueBase64':'/gA=','expiresMs':'keep'},
                     {'op':'get','keyBase64':'{{key}}'},{'op':'increment','key':'@n'},{'op':'increment','key':'@n','delta':-3},
                     {'op':'get','key':'@n'},{'op':'get','key':'@hash'},{'op':'delete','key':'@hash'},{'op':'get','key':'@hash'}]}
            """
        );
        var (results, stored) = (response["results"]!.AsArray(), (await Client.GetAsync(Convert.FromBase64String(key)))!);
        Assert.Equal($"{stored.Version}", (string?)results[1]!["version"]);
        Assert.Equal(stored.ExpiresAt!.Value.ToUnixTimeMilliseconds(), (long?)results[2]!["expiresAtMs"]);
        foreach (var result in results)
        {
            result!.AsObject().Remove("version");
            result.AsObject().Remove("expiresAtMs");
        }
        Assert.Equal(
            "{'succeeded':true,'results':[{},{},{'found':true,'valueBase64':'/gA='},{'number':1},{'number':-2},"
                + "{'found':true,'value':'-2'},{'found':true,'type':'hash','fields':{'f':'1'}},{'found':true},{'found':false}]}",
            response.ToJsonString().Replace('"', '\'')
        );
    }

    [Fact]
    public async Task Txn_reads_and_deletes_only_ranges_within_a_prefix_of_its_user()
    {
        await Client.PutManyAsync([new(_prefix + "a", "1"), new(_prefix + "b", "2")]);
        var response = await PostAsync(
            200,
            """
            {'if':[{'check':'count','prefix':'@','below':3}],
             'then':[{'op':'entries','prefix':'@','reverse':true,'limit':1},{'op':'deleteRange','start':'@a','end':'@b'},
                     {'op':'count','prefix':'@'}]}
            """
        );
        Assert.Equal([1, 1, 1], response["results"]!.AsArray().Select(result => (int)result!["count"]!));
        Assert.Equal(_prefix + "b", (string?)response["results"]![0]!["entries"]![0]!["key"]);
        await PostAsync(403, "{'if':[{'check':'count','prefix':'u:','equals':0}]}");
        await PostAsync(403, "{'else':[{'op':'deleteRange','start':'@'}]}");
        await PostAsync(400, "{'then':[{'op':'deleteRange','prefix':''}]}");
        await PostAsync(400, "{'then':[{'op':'count'}]}");
        await PostAsync(403, "{'then':[{'op':'count','prefix':''}]}");
    }

    [Fact]
    public async Task Txn_is_refused_as_soon_as_its_repeated_listings_exceed_the_response_limit()
    {
        await Client.PutAsync(_prefix + "a", new byte[100_000]);
        var listings = string.Join(',', Enumerable.Repeat("{'op':'entries','prefix':'@'}", 128));
        var refused = await PostAsync(400, $"{{'then':[{listings}]}}");
        Assert.StartsWith("The listings of the transaction exceed", (string?)refused["error"], StringComparison.Ordinal);
    }

    [Fact]
    public async Task Txn_selects_the_branch_by_its_conditions()
    {
        var version = await Client.PutAsync(_prefix + "a", "1");
        await using var held = await Client.LockAsync(_prefix + "job");
        (string Condition, bool Holds)[] cases =
        [
            ("'check':'exists','key':'@a'", true),
            ("'check':'absent','key':'@a'", false),
            ($"'check':'version','key':'@a','version':'{version}'", true),
            ("'check':'version','key':'@a','version':'none'", false),
            ("'check':'value','key':'@a','valueBase64':'MQ=='", true),
            ("'check':'value','key':'@a','value':'2'", false),
            ($"'check':'lock','name':'@job','fencingToken':'{held.FencingToken}'", true),
            ("'check':'lock','name':'@job','fencingToken':'0'", false),
        ];
        foreach (var (condition, holds) in cases)
        {
            foreach (var not in new[] { "false", "true" })
            {
                var response = await PostAsync(
                    200,
                    $$"""{'if':[{{{condition}},'not':{{not}}}],'else':[{'op':'increment','key':'@n'}]}"""
                );
                var expected = holds == (not == "false");
                Assert.Equal((condition, expected), (condition, (bool)response["succeeded"]!));
                Assert.Equal(expected ? 0 : 1, response["results"]!.AsArray().Count);
            }
        }
    }

    [Theory]
    [InlineData(403, "$.else[0]", "],'else':[{'op':'get','key':'other'}]")]
    [InlineData(403, "$.then[1]", ",{'op':'delete','key':'other'}]")]
    [InlineData(403, "$.if[0]", "],'if':[{'check':'absent','key':'other'}]")]
    [InlineData(403, "$.if[0]", "],'if':[{'check':'lock','name':'other','fencingToken':'0','not':true}]")]
    [InlineData(400, "$.iff", "],'iff':[]")]
    [InlineData(409, "64-bit integer", ",{'op':'increment','key':'@a'}]")]
    public async Task Txn_writes_nothing_when_it_is_refused(int status, string error, string rest)
    {
        var response = await PostAsync(status, $"{{'then':[{{'op':'put','key':'@a','value':'x'}}{rest}}}");
        Assert.Contains(error, (string?)response["error"], StringComparison.Ordinal);
        Assert.Equal("refused", (string?)response["outcome"]);
        Assert.Null(await Client.GetAsync(_prefix + "a"));
    }

    [Fact]
    public async Task Txn_is_refused_when_it_reads_or_returns_too_much()
    {
        var gets = string.Concat(Enumerable.Repeat(",{'op':'get','key':'@a'}", 30));
        var own = await PostAsync(400, $"{{'then':[{{'op':'put','key':'@a','value':'{new string('v', 100_000)}'}}{gets}]}}");
        Assert.Contains("return 3000000 bytes", (string?)own["error"], StringComparison.Ordinal);
        Assert.Null(await Client.GetAsync(_prefix + "a"));
        for (var i = 0; i < 9; i++)
            await Client.PutAsync($"{_prefix}{i}", new byte[1 << 20]);
        var deletes = Enumerable.Range(0, 9).Select(i => $"{{'op':'delete','key':'@{i}'}}").ToArray();
        var stored = await PostAsync(400, $"{{'then':[{string.Join(',', deletes)}]}}");
        Assert.Contains("have 9437184 bytes", (string?)stored["error"], StringComparison.Ordinal);
        await PostAsync(200, $"{{'then':[{string.Join(',', deletes[1..])}]}}");
    }

    [Fact]
    public async Task Txn_is_applied_once_or_refused_when_its_values_are_larger_than_estimated()
    {
        var conditions = Enumerable.Range(0, 9).Select(i => $"{{'check':'exists','key':'@{i}'}}").ToArray();
        for (var i = 0; i < conditions.Length; i++)
        {
            var key = new Key($"{_prefix}{i}");
            await Client.PutAsync($"{_prefix}{i}", Enumerable.Repeat((byte)'v', 1 << 20).ToArray());
            await servers.Cluster.UntilAsync(0, _ => servers.Cluster.Node(0).LargeValues.Get(key) > 0);
            servers.Cluster.Node(0).LargeValues.Set(key, 0, LargeValueSizes.MinBytes);
        }
        const string Then = "'then':[{'op':'increment','key':'@n'},{'op':'get','key':'@1'}]";
        var refused = await PostAsync(400, $"{{'if':[{string.Join(',', conditions)}],{Then}}}");
        Assert.Contains("have 9437184 bytes", (string?)refused["error"], StringComparison.Ordinal);
        var results = (await PostAsync(200, $"{{'if':[{string.Join(',', conditions[..3])}],{Then}}}"))["results"]!;
        Assert.Equal((1, 1 << 20), ((int)results[0]!["number"]!, ((string)results[1]!["value"]!).Length));
    }

    [Fact]
    public void TransactionReads_discards_the_values_that_exceed_the_reserved_memory()
    {
        var (reads, result) = (
            new TransactionReads(bytes => bytes <= 15),
            new OperationResult(ResultKind.Done) { Value = new byte[10] }
        );
        string[] keys = ["a", "a", "b"];
        Assert.Equal([10, 10, 0], keys.Select(key => reads.OnRead(new Key(key), result).Value!.Length).ToArray());
        Assert.Equal((20, true), (reads.Bytes, reads.HasLostValue));
    }

    [Fact]
    public async Task Txn_requires_the_CSRF_header_and_rejects_query_parameters()
    {
        await PostAsync(200, "{}");
        await PostAsync(400, "{}", "?expiresMs=1");
        _browser.DefaultRequestHeaders.Remove(WebAccess.CsrfHeader);
        await PostAsync(403, "{}");
    }

    private async Task<JsonNode> PostAsync(int status, string json, string query = "")
    {
        using var body = new StringContent(json.Replace('\'', '"').Replace("@", _prefix, StringComparison.Ordinal));
        using var response = await _browser.PostAsync(TxnEndpoint.Path + query, body);
        var text = await response.Content.ReadAsStringAsync();
        Assert.True((int)response.StatusCode == status, $"{response.StatusCode}: {text}");
        return JsonNode.Parse(text)!;
    }
}
