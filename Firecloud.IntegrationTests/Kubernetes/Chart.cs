using System.Text.Json.Nodes;
using Firecloud.TestSupport.Processes;
using Xunit;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using YamlDotNet.Serialization;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>The resources that the Helm chart renders for the release "firecloud" in the namespace "default".</summary>
/// <param name="Yaml">The output of Helm.</param>
/// <param name="Resources">The same resources as JSON, in which every scalar is a string.</param>
internal sealed record Chart(string Yaml, IReadOnlyList<JsonNode> Resources)
{
    public static string SourceDirectory { get; } = Path.Combine(Command.Root, "deploy", "chart");

    /// <summary>Gets the specification of the members' pods.</summary>
    public JsonNode Pod => Find("StatefulSet")["spec"]!["template"]!["spec"]!;

    public static string GetHostName(int member) => $"firecloud-{member}.firecloud.default.svc.cluster.local";

    /// <summary>Runs <c>helm template</c> with an image and the given further arguments.</summary>
    public static Task<ProcessResult> RunHelmAsync(params string[] arguments)
    {
        string[] common = ["template", "firecloud", SourceDirectory, "--namespace=default", "--kube-version=1.30.0"];
        return Command.RunAsync(Command.Program("helm", [.. common, "--set=image.repository=firecloud", .. arguments]));
    }

    public static async Task<Chart> RenderAsync(params string[] arguments)
    {
        var run = await RunHelmAsync(arguments);
        Assert.True(run.ExitCode == 0, $"{run}");
        var parser = new Parser(new StringReader(run.Output));
        var deserializer = new DeserializerBuilder().Build();
        var serializer = new SerializerBuilder().JsonCompatible().Build();
        var resources = new List<JsonNode>();
        parser.Consume<StreamStart>();
        while (parser.Accept<DocumentStart>(out _))
            resources.Add(JsonNode.Parse(serializer.Serialize(deserializer.Deserialize(parser)))!);
        return new Chart(run.Output, resources);
    }

    public JsonNode Find(string kind) => Resources.Single(resource => $"{resource["kind"]}" == kind);
}
