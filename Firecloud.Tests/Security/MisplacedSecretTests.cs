using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Settings;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that a mistake in the configuration does not expose a secret.</summary>
public sealed class MisplacedSecretTests
{
    private const string Marker = "MARK";
    private const string Secret = Marker + "q7Zk3vPa91LmXw0RtYc5Hn2Bd8Fg4Js6Ue/Oi+A=";
    private const string Hash = "pbkdf2-sha256:1000:AAAAAAAAAAAA:" + Secret;

    [Theory]
    [InlineData($"users = [\"{Hash} ann read\"]")]
    [InlineData($"users = [\"ann\\t{Hash}\\tread\"]")]
    [InlineData($"users = [\"ann {Hash} read bob {Hash} read\"]")]
    [InlineData($"users = [\"ann read {Marker}\"]")]
    [InlineData($"tls.key = \"-----BEGIN PRIVATE KEY----- {Marker}\"")]
    [InlineData($"tls.certificate = \"{Secret}\"")]
    public void Invalid_security_setting_is_not_printed(string setting)
    {
        var config = ConfigurationFactory.ParseString(
            $"firecloud {{ members = [\"a:1\"], votes = [1], node = 0 }}\nfirecloud.security.{setting}"
        );
        var error = Assert.Throws<ConfigurationException>(() => NodeSettings.From(config));
        Assert.StartsWith("firecloud.security.", error.Message, StringComparison.Ordinal);
        Assert.DoesNotContain(Marker, error + Print(config), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(Secret, false)]
    [InlineData($"/etc/secret,{Secret}", false)]
    [InlineData($"/etc/{Secret}", true)]
    public void Path_of_a_missing_secret_file_is_printed_unless_it_looks_like_a_secret(string path, bool isPrinted)
    {
        var error = Assert.Throws<ConfigurationException>(() => Secrets.DeriveClientSecret($"file:{path}"));
        string[] outputs = [$"{error}", Print($"firecloud.security.secrets = [\"file:{path}\"]")];
        Assert.All(outputs, output => Assert.Equal(isPrinted, output.Contains(Marker, StringComparison.Ordinal)));
    }

    [Fact]
    public void ConfigCommand_redacts_only_the_password_hashes_of_a_valid_user_entry() =>
        Assert.Contains(
            "ann *** read a b",
            Print($"firecloud.security.users = [\"ann {Hash}|{Hash} read a b\"]"),
            StringComparison.Ordinal
        );

    [Fact]
    public void KnownSettings_rejects_the_setting_that_logs_the_whole_configuration() =>
        Assert.Throws<ConfigurationException>(() => KnownSettings.Check("akka.log-config-on-start = on"));

    private static string Print(Config config) => string.Join('\n', ConfigCommand.FormatSettings([new("a.conf", config)]));
}
