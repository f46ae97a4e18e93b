using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Settings;

/// <summary>Verifies that a setting either takes effect or causes an error, wherever it is placed.</summary>
public sealed class SettingPlacementTests
{
    private const string Member = "firecloud { members = [\"127.0.0.1:1\"], votes = [1], node = 0 }\n";

    [Theory]
    [InlineData("firecloud")]
    [InlineData("firecloud.resp")]
    [InlineData("firecloud.advanced")]
    [InlineData("akka.remote.firecloud-udp")]
    [InlineData("security")]
    [InlineData("akka.firecloud.security")]
    public void SystemConfig_rejects_a_misplaced_security_setting_and_reports_its_correct_path(string section)
    {
        foreach (var path in UnknownKeys.GetPaths(NodeSettings.Reference, Secrets.Section))
            AssertRefused(path, () => FirecloudNode.SystemConfig($"{Member}{section}{path[Secrets.Section.Length..]} = x"));
    }

    [Theory]
    [InlineData("secrets = []", "firecloud.security.secrets")]
    [InlineData("system-messages = off", "akka.remote.firecloud-udp.advanced.system-messages")]
    public void Misplaced_transport_setting_is_refused_by_the_transport_and_the_host(string setting, string name)
    {
        Config config = $"{UdpSettings.Section}.{setting}";
        AssertRefused(name, () => _ = new UdpSettings(config.WithFallback(AkkaOverUdp.Config)));
        AssertRefused(name, () => _ = new UdpSettings(AkkaOverUdp.Config.WithFallback(config)));
        AssertRefused(name, () => KnownSettings.Check(config));
    }

    [Fact]
    public void SystemConfig_does_not_override_security_settings_that_are_added_as_a_HOCON_fallback()
    {
        var config = FirecloudNode
            .SystemConfig(Member)
            .WithFallback($"firecloud.security {{ secrets = [\"{TestSecrets.Members}\"], users = [], audit = writes }}");
        var security = NodeSettings.From(config).Security;
        Assert.Equal((AccessLevel.None, AuditKind.Writes), (security.AnonymousLevel, security.Audit));
        Assert.NotNull(new UdpSettings(config).Ring);
    }

    private static void AssertRefused(string rightName, Action read) =>
        Assert.Matches($" {rightName}[.?]", Assert.Throws<ConfigurationException>(read).Message);
}
