using System.CommandLine;
using Firecloud.Client;
using Firecloud.Host.Commands;
using Firecloud.Host.Options;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Commands;

[Collection(nameof(CommandTree))] // All command trees share their options, which are not thread-safe.
public sealed class ConnectionDefaultsTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private readonly string[] _secrets = [Secrets.Generate(), Secrets.Generate()];

    public ConnectionDefaultsTests() =>
        File.WriteAllText(
            ConfigFile,
            $"""
            firecloud.members = ["a:1", "b:2"]
            firecloud.security.secrets = ["{_secrets[0]}", "{_secrets[1]}"]
            """
        );

    private string ConfigFile => Path.Combine(_directory, "firecloud.conf");

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Theory]
    [InlineData("get", "key")]
    [InlineData("status")]
    [InlineData("export", "-")]
    [InlineData("master", "move", "b:2")]
    [InlineData("cell", "list")]
    public void Command_takes_the_nodes_and_all_secrets_from_the_configuration(params string[] arguments)
    {
        var parsed = Parse(arguments);
        var options = SecretOptions.ApplyTo(parsed, new FirecloudClientOptions());
        Assert.Equal(["a:1", "b:2"], parsed.GetValue<string[]>("--node")!);
        Assert.Equal(_secrets, options.OlderSecrets.Prepend(options.Secret));
    }

    [Fact]
    public async Task Options_override_the_configuration()
    {
        var file = Path.Combine(_directory, "secret");
        await TestSecrets.WriteAsync(file, Secrets.Generate());
        var parsed = Parse("status", "--node", "c:3", "--secret-file", file);
        Assert.Equal(["c:3"], parsed.GetValue<string[]>("--node")!);
        Assert.Equal($"file:{file}", SecretOptions.ApplyTo(parsed, new FirecloudClientOptions()).Secret);
    }

    [Fact]
    public void Installed_configuration_applies_only_to_its_own_cluster()
    {
        Assert.Equal(["a:1", "b:2"], ConnectionDefaults.ReadInstalled(ConfigFile, null).Nodes);
        Assert.Equal(_secrets, ConnectionDefaults.ReadInstalled(ConfigFile, ["b:2"]).Secrets);
        Assert.Empty(ConnectionDefaults.ReadInstalled(ConfigFile, ["c:3"]).Secrets);
        var missing = ConnectionDefaults.ReadInstalled(Path.Combine(_directory, "no", "file"), null);
        Assert.Equal((ConnectionDefaults.LocalNodes, null), (missing.Nodes, missing.Error));
    }

    [Theory]
    [InlineData("firecloud.membres = []", "membres")]
    [InlineData("firecloud.node = 0", "sets neither")]
    [InlineData("firecloud.members = [\"a\"]", "not a valid address")]
    [InlineData("firecloud.join.seeds = [\"a:1\"]\nfirecloud.security.secrets = [\"file:/missing\"]", "/missing")]
    public void Unusable_configuration_is_a_parse_error_except_for_doctor(string text, string error)
    {
        File.WriteAllText(ConfigFile, text);
        Assert.Contains(error, Assert.Throws<BadInputException>(() => Parse("status")).Message, StringComparison.Ordinal);
        Assert.Empty(Parse("doctor").Errors);
    }

    private ParseResult Parse(params string[] arguments) =>
        CommandLine.Parse(CommandTree.Create(), [.. arguments, "--config", ConfigFile]);
}
