using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Host.Settings;
using Xunit;
using YamlDotNet.RepresentationModel;

namespace Firecloud.IntegrationTests.Containers;

/// <summary>
/// Checks that deploy/kubernetes.yaml is consistent and that each of its environment variables is a valid setting.
/// </summary>
public sealed class DeployFilesTests
{
    private readonly List<YamlNode> _objects = Read("kubernetes.yaml");

    private YamlNode Set => _objects.Single(o => Text(o["kind"]) == "StatefulSet")["spec"];

    private YamlNode Container => Items(Set["template"]["spec"]["containers"]).Single();

    [Fact]
    public void Its_variables_make_four_nodes()
    {
        for (var node = 0; node < Items(Container["env"]).Count() && node < 4; node++)
        {
            var variables = Items(Container["env"]).ToDictionary(v => Text(v["name"]), v => Value(v, node));
            var settings = NodeSettings.From(FirecloudNode.SystemConfig(SettingsLayer.Join(EnvironmentSettings.Read(variables))));
            Assert.Equal($"firecloud-{node}.firecloud:8808", $"{settings.Address}");
            Assert.Equal(int.Parse(Text(Set["replicas"]), null), settings.Configuration.Members.Count);
            Assert.Equal(AccessLevel.None, settings.Access.Anonymous.Level);
            Assert.Equal([Port("redis"), Port("http")], [settings.Resp.Listen!.Port, settings.Http!.Port]);
        }
    }

    [Fact]
    public void Selectors_probes_and_volumes_name_what_is_there()
    {
        var labels = $"{Set["template"]["metadata"]["labels"]}";
        foreach (var found in _objects)
        {
            var selector = found["spec"]["selector"];
            Assert.Equal(labels, $"{(Text(found["kind"]) == "Service" ? selector : selector["matchLabels"])}");
        }
        foreach (var probe in new[] { "livenessProbe", "readinessProbe", "startupProbe" })
            Assert.Equal(9808, Port(Text(Container[probe]["httpGet"]["port"])));
        var volumes = Items(Set["template"]["spec"]["volumes"])
            .Select(v => Text(v["name"]))
            .Concat(Items(Set["volumeClaimTemplates"]).Select(v => Text(v["metadata"]["name"])));
        Assert.Equal(volumes.Order(), Items(Container["volumeMounts"]).Select(v => Text(v["name"])).Order());
        Assert.Contains(_objects, o => Text(o["kind"]) == "Service" && Text(o["metadata"]["name"]) == Text(Set["serviceName"]));
    }

    private static string Value(YamlNode variable, int node) =>
        ((YamlMappingNode)variable).Children.TryGetValue("value", out var value)
            ? Text(value)
            : Text(variable["name"]) switch
            {
                "FIRECLOUD__NODE" => $"{node}",
                "AKKA__REMOTE__FIRECLOUD_UDP__SECRETS" => TestSecrets.Members,
                "FIRECLOUD__RESP__USERS" => $"[\"app {PasswordHash.Create("a password"u8.ToArray(), 1000)} write\"]",
                var name => throw new InvalidOperationException($"The test has no value for {name}."),
            };

    private int Port(string name) =>
        int.Parse(Text(Items(Container["ports"]).Single(p => Text(p["name"]) == name)["containerPort"]), null);

    private static List<YamlNode> Read(string file)
    {
        var stream = new YamlStream();
        using var text = File.OpenText(Path.Combine(Command.Root, "deploy", file));
        stream.Load(text);
        return [.. stream.Documents.Select(d => d.RootNode)];
    }

    private static IEnumerable<YamlNode> Items(YamlNode list) => (YamlSequenceNode)list;

    private static string Text(YamlNode node) => ((YamlScalarNode)node).Value!;
}
