using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Verifies that a node does not start if its UDP port would admit the clients that its settings restrict.</summary>
public sealed class UdpPortBypassTests
{
    private const string Member = "firecloud { members = [\"127.0.0.1:1\"], votes = [1], node = 0 }";
    private const string Spare = "firecloud.join { address = \"127.0.0.1:2\", seeds = [\"127.0.0.1:1\"] }";
    private const string Secret = $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]";
    private const string ClientCertificates = "tls { certificate = a, key = b, client-ca = c }";

    [Theory]
    [InlineData("users = [\"app - write\"]", "users")]
    [InlineData("users = []", "users")]
    [InlineData("users = [\"app - write\"], allow-insecure = on", "users")]
    [InlineData(ClientCertificates, "tls.client-ca")]
    [InlineData(ClientCertificates + "\nanonymous-access = write", "tls.client-ca")]
    [InlineData("anonymous-access = none", "anonymous-access")]
    [InlineData("anonymous-access = read", "anonymous-access")]
    public void Member_and_spare_require_a_secret_if_they_restrict_clients(string security, string setting)
    {
        foreach (var role in new[] { Member, Spare })
        {
            var settings = $"{role}\nfirecloud.security {{\n{security}\n}}\n";
            var error = Assert.Throws<ConfigurationException>(() => FirecloudNode.SystemConfig(settings));
            Assert.StartsWith($"firecloud.security.{setting} requires a member secret", error.Message, StringComparison.Ordinal);
            Assert.False(FirecloudNode.SystemConfig(settings + Secret).IsEmpty);
        }
    }

    [Theory]
    [InlineData(Member, "users = [\"app - write\"]", true)]
    [InlineData(Member, ClientCertificates, true)]
    [InlineData(Member, "", false)]
    [InlineData(Member, "users = [], secrets = wrong", false)]
    [InlineData(Member + "\n" + Secret, "users = []", false)]
    [InlineData(Member + "\nfirecloud.members = [\"a:1\", \"b:1\"]", "users = []", false)]
    [InlineData(Spare, "users = []", false)]
    public void Single_node_closes_its_UDP_port_with_a_private_secret(string role, string security, bool hasPrivateSecret)
    {
        var layers = PrivateSecret.AddIfNeeded([new SettingsLayer("file", $"{role}\nfirecloud.security {{\n{security}\n}}\n")]);

        Assert.Equal(hasPrivateSecret, layers.Contains(PrivateSecret.Layer));
        if (hasPrivateSecret)
            Assert.True(NodeSettings.From(SettingsLayer.Merge(layers)).Access.HasSecret);
    }

    [Theory]
    [InlineData("users = [\"app - write\"]")]
    [InlineData("users = [], anonymous-access = status")]
    [InlineData(ClientCertificates + "\nanonymous-access = write")]
    public void Node_refuses_kv739_if_clients_need_a_credential(string security)
    {
        var settings = $"{Member}\n{Secret}\nfirecloud.kv739 = on\nfirecloud.security {{\n{security}\n}}";
        var error = Assert.Throws<ConfigurationException>(() => FirecloudNode.SystemConfig(settings));
        Assert.StartsWith("firecloud.kv739 = on: ", error.Message, StringComparison.Ordinal);
    }
}
