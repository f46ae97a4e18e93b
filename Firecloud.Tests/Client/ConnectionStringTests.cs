using Firecloud.Client;
using Firecloud.Client.Connections;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class ConnectionStringTests
{
    [Fact]
    public void Parse_reads_the_addresses_and_every_setting_regardless_of_case_and_spaces()
    {
        var (nodes, options) = ConnectionString.Parse(
            "db1:8808, db2:8809 ,SECRET = YWJj==,allowInsecure=true,nodesystemname=app,operationTimeout=250ms,"
                + "connectTimeout=2 sec,quorumGrace=0s,",
            null
        );
        Assert.Equal(["db1:8808", "db2:8809"], nodes);
        var expected = new FirecloudClientOptions
        {
            Secret = "YWJj==",
            AllowInsecure = true,
            NodeSystemName = "app",
            OperationTimeout = TimeSpan.FromMilliseconds(250),
            ConnectTimeout = TimeSpan.FromSeconds(2),
            QuorumGrace = TimeSpan.Zero,
        };
        Assert.Equal(expected, options);
        Assert.DoesNotContain("YWJj", options.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Parse_overrides_only_the_options_that_the_string_contains()
    {
        var options = new FirecloudClientOptions { Secret = "old", OperationTimeout = TimeSpan.FromSeconds(9) };
        Assert.Equal(options with { Secret = "new" }, ConnectionString.Parse("db:1,secret=new", options).Options);
    }

    [Theory]
    [InlineData("", "Specify at least one address")]
    [InlineData("secret=hunter2", "Specify at least one address")]
    [InlineData("db,secret=hunter2", "'db'")]
    [InlineData("db:1;secret=hunter2", "Item 1")]
    [InlineData("db:1,password=hunter2", "Item 2")]
    [InlineData("db:1,secret=a,hunter2", "Item 3")]
    [InlineData("db:1,secret=a,hunter2=b", "Item 3")]
    [InlineData("db:1,secret=", "Item 2")]
    [InlineData("db:1,allowInsecure=hunter2", "Item 2")]
    [InlineData("db:1,operationTimeout=2s;secret=hunter2", "Item 2")]
    [InlineData("db:1,secret=hunter2,operationTimeout=500", "Item 3")]
    [InlineData("db:1,secret=hunter2,operationTimeout=5x", "Item 3")]
    [InlineData("db:1,secret=hunter2,operationTimeout=-1s", "between 10 ms and 10 minutes")]
    [InlineData("db:1,secret=hunter2,operationTimeout=0s", "between 10 ms and 10 minutes")]
    [InlineData("db:1,secret=hunter2,connectTimeout=2147483647s", "between 10 ms and 10 minutes")]
    [InlineData("db:1,secret:hunter2", "Item 2")]
    [InlineData("db:1,secret hunter2", "Item 2")]
    [InlineData("user:hunter2@db:1", "Item 1")]
    public void Create_rejects_an_invalid_connection_string_without_quoting_the_secret(string text, string message)
    {
        var e = Assert.ThrowsAny<ArgumentException>(() => FirecloudClient.Create(text));
        Assert.DoesNotContain("hunter2", e.ToString(), StringComparison.Ordinal);
        Assert.Contains(message, e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Create_refuses_a_secret_that_is_too_short_without_quoting_it()
    {
        var e = Assert.Throws<FirecloudRefusedException>(() => FirecloudClient.Create("db:1,secret=hunter2"));
        Assert.Equal(RefusalReason.InvalidRequest, e.Reason);
        Assert.DoesNotContain("hunter2", e.ToString(), StringComparison.Ordinal);
    }
}
