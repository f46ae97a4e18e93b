using System.Text.Json.Nodes;
using Firecloud.Protocol.Cells;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>Submits the Helm chart to a real API server, and checks where a real scheduler places its pods.</summary>
[Trait("Category", "Soak")]
public sealed class ChartPlacementTests
{
    private const string Pods = "/api/v1/namespaces/default/pods";

    private static readonly int[] Votes = [2, 1, 1, 1];

    // Each letter is the zone of one worker. With two zones, some pods must stay pending.
    [ConditionalTheory(Needs.Helm, Needs.Kubernetes)]
    [InlineData("abc", 3, true)]
    [InlineData("aaabbc", 3, true)]
    [InlineData("abcd", 3, true)]
    [InlineData("aabcd", 4, true)]
    [InlineData("aabb", 3, false)]
    public async Task No_zone_holds_the_quorum_in_whatever_order_the_pods_are_scheduled(string workers, int zones, bool fits)
    {
        var chart = await Chart.RenderAsync($"--set=placement.zones={zones}", "--set=restore.file=backup");
        await using var kubernetes = new KubernetesServers();
        await kubernetes.WaitUntilReadyAsync();
        var created = await kubernetes.RunKubectlAsync(chart.Yaml, "create", "--validate=strict", "--warnings-as-errors", "-f-");
        Assert.True(created.ExitCode == 0, $"{created}");
        await kubernetes.AddWorkersAsync(workers);
        var set = await kubernetes.SendAsync(HttpMethod.Get, "/apis/apps/v1/namespaces/default/statefulsets/firecloud");

        // The other members are interchangeable, so only the position of the master matters. Ties are broken at random.
        for (var round = 0; round < 5 * Votes.Length; round++)
        {
            var placed = new string?[Votes.Length];
            foreach (var member in Enumerable.Range(round, Votes.Length).Select(i => i % Votes.Length))
                placed[member] = await ScheduleAsync(kubernetes, CreatePod(set["spec"]!["template"]!, member));

            Assert.Null(Zones.FindCriticalZone([.. placed.Zip(Votes)]));
            Assert.Equal(fits, !placed.Contains(null));
            await kubernetes.SendAsync(HttpMethod.Delete, $"{Pods}?gracePeriodSeconds=0");
        }
    }

    // Returns the zone of the pod, or null if it cannot be scheduled.
    private static async Task<string?> ScheduleAsync(KubernetesServers kubernetes, JsonNode pod)
    {
        pod = await kubernetes.SendAsync(HttpMethod.Post, Pods, pod);
        var path = $"{Pods}/{pod["metadata"]!["name"]}";
        await Polling.UntilAsync(
            async () => (pod = await kubernetes.SendAsync(HttpMethod.Get, path))["status"]!["conditions"] is not null,
            "The scheduler has not processed the pod."
        );
        return pod["spec"]!["nodeName"]?.ToString()[..1];
    }

    private static JsonNode CreatePod(JsonNode template, int member)
    {
        var pod = template.DeepClone();
        pod["metadata"]!["name"] = $"firecloud-{member}";
        pod["metadata"]!["labels"]!["apps.kubernetes.io/pod-index"] = $"{member}";
        pod["spec"]!["volumes"]!.AsArray().Add(JsonNode.Parse("""{ "name": "data", "emptyDir": {} }"""));
        return pod;
    }
}
