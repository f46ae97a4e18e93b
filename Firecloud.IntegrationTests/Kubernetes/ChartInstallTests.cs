using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>Installs the Helm chart on a real control plane. The test simulates only the status of scheduled pods.</summary>
[Trait("Category", "Soak")]
public sealed class ChartInstallTests
{
    private const string Pods = "/api/v1/namespaces/default/pods";

    // The time is in the past, so that the StatefulSet does not wait for minReadySeconds.
    private const string Ready = """
        {"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True","lastTransitionTime":"2020-01-01T00:00:00Z"}]}}
        """;

    private const string Succeeded = """{"status":{"phase":"Succeeded"}}""";

    [ConditionalTheory(Needs.Helm, Needs.Kubernetes)]
    [InlineData(false, "shop")]
    [InlineData(true, "shop-firecloud")]
    public async Task Helm_waits_only_for_pods(bool isSubchart, string name)
    {
        using var directory = new WorkDirectory();
        var (chart, set) = isSubchart ? (CreateParentChart(directory), "--set=firecloud.") : (Chart.SourceDirectory, "--set=");
        await using var kubernetes = new KubernetesServers();
        await kubernetes.WaitUntilReadyAsync();
        kubernetes.StartControllers();
        await kubernetes.AddWorkersAsync("abc");
        await AddVolumesAsync(kubernetes);
        string[] release = ["shop", chart, "--wait", "--render-subchart-notes", $"{set}image.repository=firecloud"];

        var notes = await RunHelmAsync(kubernetes, ["install", .. release]);

        Assert.Contains($"{name}-3.{name}.default.svc.cluster.local:8808,secret=", notes, StringComparison.Ordinal);
        Assert.Matches($"(?s){name}-test.*Succeeded", await RunHelmAsync(kubernetes, "test", "shop"));
        await RunHelmAsync(kubernetes, ["upgrade", .. release, $"{set}image.tag=9.9.9"]);
    }

    [ConditionalFact(Needs.Helm, Needs.Kubernetes)]
    public async Task Upgrade_restores_a_backup_once_and_enlarges_the_volumes_without_replacing_a_pod()
    {
        await using var kubernetes = new KubernetesServers();
        await kubernetes.WaitUntilReadyAsync();
        kubernetes.StartControllers();
        await kubernetes.AddWorkersAsync("abc");
        await AddVolumesAsync(kubernetes);
        await RunHelmAsync(kubernetes, "install", "db", Chart.SourceDirectory, "--wait", "--set=image.repository=firecloud");
        string[] upgrade = ["upgrade", "db", Chart.SourceDirectory, "--reuse-values"];
        string[] members = ["db-0", "db-1", "db-2", "db-3"];
        string[] getPodIds = ["get", "pod", .. members, "-o=jsonpath={.items[*].metadata.uid}"];
        var podIds = await RunKubectlAsync(getPodIds);

        string[] restore = ["--set=restore.file=a", """--set-json=restore.options=["--prefix={a},b"]"""];
        var job = Regex.Match(await RunHelmAsync(kubernetes, [.. upgrade, .. restore]), @"job/\S+").Value;
        string[] getJob = ["get", job, "-o=jsonpath={.metadata.uid} {.spec.template.spec.containers[0].args}"];
        var restored = await RunKubectlAsync(getJob);
        Assert.EndsWith("""["restore","/backups/a","--prefix={a},b"]""", restored, StringComparison.Ordinal);

        const string Size = """--patch={"spec":{"resources":{"requests":{"storage":"20Gi"}}}}""";
        await RunKubectlAsync(["patch", "pvc", .. members.Select(member => $"data-{member}"), Size]);
        await RunKubectlAsync("delete", "statefulset", "db", "--cascade=orphan");
        await RunHelmAsync(kubernetes, [.. upgrade, "--wait", "--set=storage.size=20Gi"]);
        Assert.Equal(podIds, await RunKubectlAsync(getPodIds));
        Assert.Equal(restored, await RunKubectlAsync(getJob));

        var notes = await RunHelmAsync(kubernetes, [.. upgrade, "--set=restore.file=", "--set-json=restore.options=[]"]);
        Assert.DoesNotContain("job/", notes, StringComparison.Ordinal);

        async Task<string> RunKubectlAsync(params string[] arguments)
        {
            var run = await kubernetes.RunKubectlAsync("", arguments);
            Assert.True(run.ExitCode == 0, $"{run}");
            return run.Output;
        }
    }

    private static async Task<string> RunHelmAsync(KubernetesServers kubernetes, params string[] arguments)
    {
        var running = kubernetes.RunHelmAsync([.. arguments, "--timeout=50s"]);
        await Polling.UntilAsync(async () =>
        {
            await UpdatePodsAsync(kubernetes);
            return running.IsCompleted;
        });
        var run = await running;
        Assert.True(run.ExitCode == 0, $"{run}");
        return run.Output;
    }

    // If a command fails because a controller has changed the pod, the next call repeats it.
    private static async Task UpdatePodsAsync(KubernetesServers kubernetes)
    {
        var scheduled = await kubernetes.SendAsync(HttpMethod.Get, $"{Pods}?fieldSelector=spec.nodeName!=");
        foreach (var pod in scheduled["items"]!.AsArray())
        {
            var name = $"pod/{pod!["metadata"]!["name"]}";
            var status = $"{pod["spec"]!["restartPolicy"]}" == "Never" ? Succeeded : Ready;
            if (pod["metadata"]!["deletionTimestamp"] is not null)
                await kubernetes.RunKubectlAsync("", "delete", name, "--force", "--wait=false");
            else if ($"{pod["status"]!["phase"]}" == "Pending")
                await kubernetes.RunKubectlAsync("", "patch", name, "--subresource=status", $"--patch={status}");
        }
    }

    private static async Task AddVolumesAsync(KubernetesServers kubernetes)
    {
        const string StorageClass = """
            {
              "metadata": { "name": "disk", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } },
              "provisioner": "kubernetes.io/no-provisioner",
              "allowVolumeExpansion": true,
              "volumeBindingMode": "WaitForFirstConsumer"
            }
            """;
        const string Volume = """
            {
              "metadata": { "generateName": "disk-" },
              "spec": {
                "storageClassName": "disk",
                "accessModes": ["ReadWriteOnce"],
                "capacity": { "storage": "100Gi" },
                "hostPath": { "path": "/unused" }
              }
            }
            """;
        await kubernetes.SendAsync(HttpMethod.Post, "/apis/storage.k8s.io/v1/storageclasses", JsonNode.Parse(StorageClass));
        for (var i = 0; i < PodCluster.Members + 1; i++)
            await kubernetes.SendAsync(HttpMethod.Post, "/api/v1/persistentvolumes", JsonNode.Parse(Volume));
    }

    // The parent has a Service with the name of the release, as most applications do.
    private static string CreateParentChart(WorkDirectory directory)
    {
        Directory.CreateSymbolicLink($"{directory.CreateSubdirectory("charts")}/firecloud", Chart.SourceDirectory);
        File.WriteAllText($"{directory.Path}/values.yaml", "firecloud: { enabled: true }");
        File.WriteAllText(
            $"{directory.Path}/Chart.yaml",
            """
            apiVersion: v2
            name: shop
            version: 1.0.0
            dependencies: [{ name: firecloud, version: ">=1.0.0-0", condition: firecloud.enabled }]
            """
        );
        File.WriteAllText(
            $"{directory.CreateSubdirectory("templates")}/service.yaml",
            """
            apiVersion: v1
            kind: Service
            metadata: { name: shop }
            spec: { ports: [{ port: 80 }] }
            """
        );
        return directory.Path;
    }
}
