using System.Text.RegularExpressions;
using System.Xml.Linq;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;
using YamlDotNet.RepresentationModel;

namespace Firecloud.IntegrationTests.Containers;

/// <summary>
/// Checks that deploy/kubernetes.yaml is consistent and that each of its environment variables is a valid setting.
/// </summary>
public sealed class DeployFilesTests
{
    private readonly List<YamlNode> _objects = ReadManifests("kubernetes.yaml");

    private YamlNode StatefulSetSpec => _objects.Single(o => Text(o["kind"]) == "StatefulSet")["spec"];

    private YamlNode Container => Items(StatefulSetSpec["template"]["spec"]["containers"]).Single();

    [Theory]
    [InlineData("compose.yaml")]
    [InlineData("kubernetes.yaml")]
    [InlineData("kubernetes-backup.yaml")]
    public void Manifest_pins_the_image_to_the_current_version(string file)
    {
        var version = XDocument.Load(Path.Combine(Command.Root, "Directory.Build.props")).Descendants("Version").Single().Value;
        var images = Regex.Matches(
            File.ReadAllText(Path.Combine(Command.Root, "deploy", file)),
            @"image: (?:\$\{\w+:-)?([^\s}]+)"
        );
        Assert.Equal([$"firecloud:{version}"], images.Select(image => image.Groups[1].Value).Distinct());
    }

    [Fact]
    public void Kubernetes_environment_variables_produce_valid_settings_for_four_nodes()
    {
        var hash = PasswordHash.Create("a password"u8.ToArray(), 1000);
        var usersFile = ConfigurationFactory.ParseString($"firecloud.security.users = [\"app {hash} write\"]");
        for (var node = 0; node < Items(Container["env"]).Count() && node < 4; node++)
        {
            var variables = Items(Container["env"]).ToDictionary(v => Text(v["name"]), v => GetVariableValue(v, node));
            var settings = NodeSettings.From(
                FirecloudNode.SystemConfig(SettingsLayer.Merge(EnvironmentSettings.Read(variables)).WithFallback(usersFile))
            );
            Assert.Equal($"firecloud-{node}.firecloud:8808", $"{settings.Address}");
            Assert.Equal(int.Parse(Text(StatefulSetSpec["replicas"]), null), settings.Configuration.Members.Count);
            Assert.Equal(GetContainerPort("control"), settings.Control.Port);
            Assert.Equal(AccessLevel.None, settings.Access.Anonymous.Level);
            Assert.Equal(
                [GetContainerPort("redis"), GetContainerPort("http")],
                [settings.Resp.Listen!.Port, settings.Http!.Port]
            );
        }
    }

    [Fact]
    public void Kubernetes_users_come_from_a_file_that_is_updated_when_the_secret_changes()
    {
        var secret = Items(StatefulSetSpec["template"]["spec"]["volumes"]).Single(v => Text(v["name"]) == "users")["secret"];
        var mount = (YamlMappingNode)Items(Container["volumeMounts"]).Single(v => Text(v["name"]) == "users");
        Assert.Equal(
            ["serve", "--config", $"{mount["mountPath"]}/{secret["items"][0]["path"]}"],
            Items(Container["args"]).Select(Text)
        );
        Assert.DoesNotContain("subPath", mount.Children.Keys.Select(Text));
        // This environment variable must be absent, because it would override the users in the file.
        Assert.DoesNotContain("FIRECLOUD__SECURITY__USERS", Items(Container["env"]).Select(v => Text(v["name"])));
    }

    [Fact]
    public void Kubernetes_manifest_has_no_dangling_references()
    {
        var labels = $"{StatefulSetSpec["template"]["metadata"]["labels"]}";
        foreach (var resource in _objects)
        {
            var selector = resource["spec"][Text(resource["kind"]) == "NetworkPolicy" ? "podSelector" : "selector"];
            Assert.Equal(labels, $"{(Text(resource["kind"]) == "Service" ? selector : selector["matchLabels"])}");
        }
        foreach (var probe in new[] { "livenessProbe", "readinessProbe", "startupProbe" })
            Assert.Equal(9808, GetContainerPort(Text(Container[probe]["httpGet"]["port"])));
        var volumes = Items(StatefulSetSpec["template"]["spec"]["volumes"])
            .Select(v => Text(v["name"]))
            .Concat(Items(StatefulSetSpec["volumeClaimTemplates"]).Select(v => Text(v["metadata"]["name"])));
        Assert.Equal(volumes.Order(), Items(Container["volumeMounts"]).Select(v => Text(v["name"])).Order());
        Assert.Contains(_objects, o =>
            Text(o["kind"]) == "Service" && Text(o["metadata"]["name"]) == Text(StatefulSetSpec["serviceName"])
        );
    }

    [Fact]
    public void Network_policy_opens_each_container_port_only_to_selected_pods()
    {
        var policy = _objects.Single(o => Text(o["kind"]) == "NetworkPolicy")["spec"];
        Assert.Equal(["Ingress", "Egress"], Items(policy["policyTypes"]).Select(Text));
        var rules = Items(policy["ingress"]).ToList();
        Assert.Equal(
            Items(Container["ports"]).Select(p => $"{p["containerPort"]}/{p["protocol"]}").Order(),
            rules.SelectMany(r => Items(r["ports"])).Select(p => $"{p["port"]}/{p["protocol"]}").Distinct().Order()
        );
        // An empty list of sources or an empty selector would admit everyone.
        Assert.All(rules, rule => Assert.NotEmpty(Items(rule["from"])));
        foreach (var source in rules.SelectMany(rule => Items(rule["from"])).Cast<YamlMappingNode>())
            Assert.NotEmpty((YamlMappingNode)source.Single().Value["matchLabels"]);
        var nodes = $"{StatefulSetSpec["template"]["metadata"]["labels"]}";
        Assert.Equal(nodes, $"{rules[0]["from"][0]["podSelector"]["matchLabels"]}");
        Assert.Equal(GetContainerPort("nodes"), int.Parse(Text(rules[0]["ports"][0]["port"]), null));
        Assert.Equal(nodes, $"{policy["egress"][0]["to"][0]["podSelector"]["matchLabels"]}");
        Assert.Contains(Items(policy["egress"][1]["ports"]), p => $"{p["port"]}/{p["protocol"]}" == "53/UDP");
    }

    private static string GetVariableValue(YamlNode variable, int node) =>
        ((YamlMappingNode)variable).Children.TryGetValue("value", out var value)
            ? Text(value)
            : Text(variable["name"]) switch
            {
                "FIRECLOUD__NODE" => $"{node}",
                "AKKA__REMOTE__FIRECLOUD_UDP__BIND_HOSTNAME" => $"10.0.0.{node + 1}",
                "FIRECLOUD__SECURITY__SECRETS" => TestSecrets.Members,
                var name => throw new InvalidOperationException($"The test has no value for {name}."),
            };

    private int GetContainerPort(string name) =>
        int.Parse(Text(Items(Container["ports"]).Single(p => Text(p["name"]) == name)["containerPort"]), null);

    private static List<YamlNode> ReadManifests(string file)
    {
        var stream = new YamlStream();
        using var text = File.OpenText(Path.Combine(Command.Root, "deploy", file));
        stream.Load(text);
        return [.. stream.Documents.Select(d => d.RootNode)];
    }

    private static IEnumerable<YamlNode> Items(YamlNode list) => (YamlSequenceNode)list;

    private static string Text(YamlNode node) => ((YamlScalarNode)node).Value!;
}
