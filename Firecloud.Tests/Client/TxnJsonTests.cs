using System.Text;
using Firecloud.Client;
using Firecloud.Client.Transactions;
using Xunit;

namespace Firecloud.Tests.Client;

// In the JSON of these tests, single quotes stand for double quotes.
public sealed class TxnJsonTests
{
    [Theory]
    [InlineData("", "$", "not valid JSON")]
    [InlineData("{} {}", "$", "not valid JSON")]
    [InlineData("{'then':[{'op':'get',}]}", "$.then[0]", "not valid JSON at line 1")]
    [InlineData("[]", "$", "not an object")]
    [InlineData("{'If':[]}", "$.If", "if, then, else")]
    [InlineData("{'if':[],'\\u0069f':[]}", "$.if", "repeated")]
    [InlineData("{'if':null}", "$.if", "not an array")]
    [InlineData("{'if':[null]}", "$.if[0]", "not an object")]
    [InlineData("{'if':[{'key':'a'}]}", "$.if[0].check", "missing")]
    [InlineData("{'if':[{'check':'exist','key':'a'}]}", "$.if[0].check", "exists, absent")]
    [InlineData("{'if':[{'check':'exists','key':'a','nott':true}]}", "$.if[0].nott", "unknown")]
    [InlineData("{'if':[{'check':'exists','key':'a','not':'true'}]}", "$.if[0].not", "true or false")]
    [InlineData("{'if':[{'check':'exists','key':'a','not':null}]}", "$.if[0].not", "true or false")]
    [InlineData("{'if':[{'check':'exists','key':'a','value':'b'}]}", "$.if[0].value", "does not apply")]
    [InlineData("{'if':[{'check':'version','key':'a','version':'7'}]}", "$.if[0].version", "not a version")]
    [InlineData("{'if':[{'check':'lock','name':'','fencingToken':'1'}]}", "$.if[0].name", "empty")]
    [InlineData("{'if':[{'check':'lock','name':'a','fencingToken':''}]}", "$.if[0].fencingToken", "empty")]
    [InlineData("{'else':[{'op':'get','key':'a'},{'op':'get','key':'a','key':'b'}]}", "$.else[1].key", "repeated")]
    [InlineData("{'then':[{'op':'get','key':'a','keyBase64':'YQ=='}]}", "$.then[0].keyBase64", "only one")]
    [InlineData("{'then':[{'op':'get','keyBase64':'*'}]}", "$.then[0].keyBase64", "not valid Base64")]
    [InlineData("{'then':[{'op':'get','keyBase64':'\\ud800'}]}", "$.then[0].keyBase64", "not valid Base64")]
    [InlineData("{'then':[{'op':'get','key':'\\ud800'}]}", "$.then[0].key", "not valid Unicode")]
    [InlineData("{'then':[{'op':'get','key':''}]}", "$.then[0].key", "empty")]
    [InlineData("{'then':[{'op':'get','key':{'a':[1]}}]}", "$.then[0].key", "not a string")]
    [InlineData("{'then':[{'op':'delete','key':'\\u0000firecloud\\u0000lock\\u0000a'}]}", "$.then[0].key", "reserved")]
    [InlineData("{'then':[{'op':'put','key':'a'}]}", "$.then[0].value", "missing")]
    [InlineData("{'then':[{'op':'put','key':'a','value':1}]}", "$.then[0].value", "not a string")]
    [InlineData("{'then':[{'op':'put','key':'a','value':'','expiresMs':0}]}", "$.then[0].expiresMs", "1 to")]
    [InlineData("{'then':[{'op':'increment','key':'a','delta':1.5}]}", "$.then[0].delta", "64-bit integer")]
    public void Parse_names_the_path_and_the_problem_when_the_input_is_invalid(string json, string path, string problem)
    {
        var message = Assert.Throws<FormatException>(() => Parse(json)).Message;
        Assert.StartsWith($"Invalid transaction at {path}: ", message, StringComparison.Ordinal);
        Assert.Contains(problem, message, StringComparison.Ordinal);
    }

    [Fact]
    public void Parse_limits_the_length_of_a_list()
    {
        var gets = string.Join(',', Enumerable.Repeat("{'op':'get','key':'a'}", TxnJson.MaxListLength));
        Assert.Equal(TxnJson.MaxListLength, Parse($"\uFEFF{{'then':[{gets}]}}").ThenOperations.Count);
        var error = Assert.Throws<FormatException>(() => Parse($"{{'then':[{gets},{gets}]}}"));
        Assert.Contains("$.then[8192]: The limit is 8192", error.Message, StringComparison.Ordinal);
    }

    private static Txn Parse(string json) => TxnJson.Parse(Encoding.UTF8.GetBytes(json.Replace('\'', '"')));
}
