using System.Text.RegularExpressions;
using Akka.Configuration;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Verifies that a node accepts the lists of client secrets that the operations guides show.</summary>
public sealed partial class ClientSecretExampleTests
{
    [Theory]
    [InlineData("backups.md")]
    [InlineData("kubernetes.md")]
    [InlineData("security.md")]
    public void Documented_client_secrets_are_valid(string page)
    {
        var text = File.ReadAllText(Path.Combine(Command.Root, "docs", "operations", page));
        var example = Assert.Single(ClientSecretList().Matches(text)).Value;
        var clients = SecretFile().Replace(example, _ => Secrets.Generate());
        var config = ConfigurationFactory.ParseString($"firecloud.security.secrets = [\"{Secrets.Generate()}\"]\n{clients}");

        Assert.NotNull(Secrets.Read(config.WithFallback(Secrets.Defaults)));
    }

    [GeneratedRegex(@"firecloud\.security\.client-secrets = \[[^\]]*\]")]
    private static partial Regex ClientSecretList();

    [GeneratedRegex("file:[^\"]*")]
    private static partial Regex SecretFile();
}
