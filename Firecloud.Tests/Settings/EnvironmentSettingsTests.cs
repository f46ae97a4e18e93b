using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Settings;
using Xunit;

namespace Firecloud.Tests.Settings;

/// <summary>
/// Tests settings that come from environment variables, and the config command, which prints the source of each setting.
/// </summary>
public sealed class EnvironmentSettingsTests
{
    private const string LiteralSecret = "kQ0WqO3mTz8sV1bYxR5nEw7uJc2LgHfA9dPiZt4K6Xo";

    private static readonly Dictionary<string, string> Variables = new()
    {
        ["FIRECLOUD_NODES"] = "a client variable, not a node setting",
        ["FIRECLOUD__NODE"] = "1",
        ["FIRECLOUD__MEMBERS"] = "a:1, b:2,c:3",
        ["FIRECLOUD__VOTES"] = "[1, 1, 1]",
        ["FIRECLOUD__ADVANCED__STORAGE__WRITE_BUFFER"] = "8 MiB",
        ["FIRECLOUD__SECURITY__PROTECTED_MODE"] = "off",
        ["FIRECLOUD__SECURITY__USERS"] = "[]",
        ["FIRECLOUD__SECURITY__SECRETS"] = LiteralSecret,
        ["AKKA__LOGLEVEL"] = "DEBUG",
    };

    [Fact]
    public void EnvironmentSettings_maps_variables_to_settings()
    {
        var config = SettingsLayer.Merge(EnvironmentSettings.Read(Variables));
        var settings = NodeSettings.From(config);
        Assert.Equal("b:2", $"{settings.Address}");
        Assert.Equal(3, settings.Configuration.Members.Count);
        Assert.Equal(2, settings.Configuration.Votes.Quorum);
        Assert.False(settings.Security.IsProtected);
        Assert.Empty(settings.Security.Users);
        Assert.Equal("DEBUG", config.GetString("akka.loglevel"));
    }

    [Fact]
    public void EnvironmentSettings_reads_numbered_variables_as_lists_and_takes_string_values_literally()
    {
        var variables = Enumerable.Range(0, 11).ToDictionary(i => $"AKKA__EXTENSIONS__{i}", i => $"r{i}");
        variables.Add("FIRECLOUD__STORAGE__DATA_DIR", "{address}");
        variables.Add("FIRECLOUD__HTTP__LISTEN", "[::]:9808");
        variables.Add("FIRECLOUD__MEMBERS", "[fd00::1]:8808, [fd00::2]:8808\r");
        var config = SettingsLayer.Merge(EnvironmentSettings.Read(variables));
        Assert.Equal(["[fd00::1]:8808", "[fd00::2]:8808"], config.GetStringList("firecloud.members"));
        Assert.Equal(Enumerable.Range(0, 11).Select(i => $"r{i}"), config.GetStringList("akka.extensions"));
        Assert.Equal("{address}", config.GetString("firecloud.storage.data-dir"));
        Assert.Equal("[::]:9808", config.GetString("firecloud.http.listen"));
    }

    [Theory]
    [InlineData("FIRECLOUD__ADVANCED__STORAGE__WRITE_BUFER", "1", "Did you mean firecloud.advanced.storage.write-buffer?")]
    [InlineData("AKKA__LOGLEVL", "INFO", "Did you mean akka.loglevel?")]
    [InlineData("FIRECLOUD__MEMBERS", "[\"a:1\"", "Add the missing ']'")]
    [InlineData("FIRECLOUD__STORAGE__DATA_DIR", "\"/data\"", "without quotes")]
    [InlineData("FIRECLOUD__STORAGE__DATA_DIR", "'/data' ", "without quotes")]
    [InlineData("FIRECLOUD__STORAGE__CACHES", "\"a:*\",\"b:*\"", "without quotes")]
    [InlineData("FIRECLOUD__MEMBER", "a:1", "Did you mean firecloud.members?")]
    public void EnvironmentSettings_rejects_an_unknown_or_malformed_variable_and_reports_its_name(
        string name,
        string value,
        string error
    )
    {
        var thrown = Assert.Throws<ConfigurationException>(() => EnvironmentSettings.Read([KeyValuePair.Create(name, value)]));
        Assert.StartsWith($"Invalid environment variable {name}: ", thrown.Message, StringComparison.Ordinal);
        Assert.Contains(error, thrown.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void ConfigCommand_prints_each_setting_with_its_source_and_redacts_secrets()
    {
        var file = ConfigurationFactory.ParseString(
            $$"""
            firecloud.node = 2
            firecloud.security.users = ["ann  {{LiteralSecret}} write a b"]
            akka.actor.serialization-bindings { "My.Type, My" = json }
            firecloud.security.secrets = ["{{LiteralSecret}}", "file:/etc/firecloud/secret"]
            firecloud.security.client-secrets = [{ name = "billing", secret = "{{LiteralSecret}}" }]
            """
        );
        var lines = ConfigCommand
            .FormatSettings([.. EnvironmentSettings.Read(Variables.Where(v => v.Value != LiteralSecret)), new("a.conf", file)])
            .ToList();
        Assert.DoesNotContain(lines, l => l.Contains(LiteralSecret, StringComparison.Ordinal));
        AssertPrinted("firecloud.node = 1", "FIRECLOUD__NODE");
        AssertPrinted("firecloud.members = [\"a:1\", \"b:2\", \"c:3\"]", "FIRECLOUD__MEMBERS");
        AssertPrinted("firecloud.security.secrets = [***, \"file:/etc/firecloud/secret\"]", "a.conf");
        AssertPrinted("firecloud.security.client-secrets = [***]", "a.conf");
        AssertPrinted("firecloud.advanced.storage.scrub-rate = 4 MiB", "default");
        AssertPrinted("akka.actor.serialization-bindings.\"My.Type, My\" = json", "a.conf");
        // The output must be a valid configuration, except for the lines that contain redacted secrets.
        var text = string.Join('\n', lines.Where(l => !l.Contains("***", StringComparison.Ordinal)));
        text += $"\nfirecloud.security.secrets = [\"{LiteralSecret}\"]";
        Assert.Equal("b:2", $"{NodeSettings.From(ConfigurationFactory.ParseString(text)).Address}");

        void AssertPrinted(string setting, string source) =>
            Assert.Contains(lines, l =>
                l.StartsWith($"{setting} ", StringComparison.Ordinal) && l.EndsWith($"# {source}", StringComparison.Ordinal)
            );
    }
}
