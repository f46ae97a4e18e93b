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

    /// <summary>Gets the pod spec of each StatefulSet. The chart has one StatefulSet per cell (replica group).</summary>
    public JsonNode[] Pods => [.. FindAll("StatefulSet").Select(set => set["spec"]!["template"]!["spec"]!)];

    /// <summary>Returns the pod name of a member. Members are numbered consecutively across all cells (replica groups).</summary>
    public static string GetPodName(int member) =>
        member / PodCluster.Members is > 0 and var cell
            ? $"firecloud-cell-{(char)('a' + cell)}-{member % PodCluster.Members}"
            : $"firecloud-{member}";

    public static string GetHostName(int member) => $"{GetPodName(member)}.firecloud.default.svc.cluster.local";

    /// <summary>Returns the init containers and the regular containers of a pod spec, in the order in which they run.</summary>
    public static JsonNode[] GetContainers(JsonNode pod) =>
        [.. (pod["initContainers"]?.AsArray() ?? []).Concat(pod["containers"]!.AsArray()).OfType<JsonNode>()];

    public static string[] GetArguments(JsonNode container) => [.. container["args"]!.AsArray().Select(each => $"{each}")];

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

    public JsonNode Find(string kind) => FindAll(kind).Single();

    public IEnumerable<JsonNode> FindAll(string kind) => Resources.Where(resource => $"{resource["kind"]}" == kind);
}
