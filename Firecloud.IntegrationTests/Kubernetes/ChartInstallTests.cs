using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.Protocol.Cells;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>Installs the Helm chart on a real control plane. The test simulates only the status of scheduled pods.</summary>
[Trait("Category", "Soak")]
public sealed class ChartInstallTests
{
    private const string Pods = "/api/v1/namespaces/default/pods";
    private const string Members = "labelSelector=app.kubernetes.io/instance=db";
    private const string ClusterId = "5e1f0c";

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
        await PrepareAsync(kubernetes, maxCells: 1);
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
        await InstallAsync(kubernetes);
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

    [ConditionalFact(Needs.Helm, Needs.Kubernetes)]
    public async Task Update_replaces_a_ready_pod_only_after_all_members_have_been_ready_for_30_seconds()
    {
        await using var kubernetes = new KubernetesServers();
        await InstallAsync(kubernetes);
        await SetMasterStatusAsync(Ready.Replace("True", "False", StringComparison.Ordinal), available: 3);

        var upgrade = await kubernetes.RunHelmAsync(
            "upgrade",
            "db",
            Chart.SourceDirectory,
            "--reuse-values",
            "--set=image.tag=9.9.9"
        );
        Assert.True(upgrade.ExitCode == 0, $"{upgrade}");
        await Polling.UntilAsync(async () => (await GetAsync("events")).Contains("ready for 30 s", StringComparison.Ordinal));
        await AssertRefusedAsync();

        var now = DateTime.UtcNow.ToString("s", null);
        await SetMasterStatusAsync(Ready.Replace("2020-01-01T00:00:00", now, StringComparison.Ordinal), available: 3);
        await Polling.UntilAsync(async () => await GetAsync("statefulset/db", "-o=jsonpath={.status.readyReplicas}") == "4");
        await AssertRefusedAsync();

        await SetStatusAsync(kubernetes, await GetMasterAsync(), Ready);
        await Polling.UntilAsync(async () =>
        {
            await UpdatePodsAsync(kubernetes);
            return await GetAsync("statefulset/db", "-o=jsonpath={.status.updatedReplicas} {.status.availableReplicas}") == "4 4";
        });
        await RunHelmAsync(kubernetes, "uninstall", "db");
        await Polling.UntilAsync(async () =>
        {
            await UpdatePodsAsync(kubernetes);
            return await ListAsync(kubernetes, Members) is [];
        });

        async Task AssertRefusedAsync()
        {
            var run = await kubernetes.RunKubectlAsync("", "delete", "pod/db-3", "--wait=false");
            Assert.Contains("ready for 30 s", run.Errors, StringComparison.Ordinal);
            Assert.All(await ListAsync(kubernetes, Members), pod => Assert.Null(pod["metadata"]!["deletionTimestamp"]));
        }

        async Task SetMasterStatusAsync(string status, int available)
        {
            await SetStatusAsync(kubernetes, await GetMasterAsync(), status);
            await Polling.UntilAsync(async () =>
                await GetAsync("statefulset/db", "-o=jsonpath={.status.availableReplicas}") == $"{available}"
            );
        }

        Task<JsonNode> GetMasterAsync() => kubernetes.SendAsync(HttpMethod.Get, $"{Pods}/db-0");

        async Task<string> GetAsync(params string[] arguments) =>
            (await kubernetes.RunKubectlAsync("", ["get", .. arguments])).Output.Trim();
    }

    [ConditionalFact(Needs.Helm, Needs.Kubernetes)]
    public async Task Chart_scales_to_the_configured_cell_count_and_deletes_pods_only_after_they_are_drained()
    {
        await using var kubernetes = new KubernetesServers();
        await InstallAsync(kubernetes, maxCells: 3);
        string[] upgrade = ["upgrade", "db", Chart.SourceDirectory, "--reuse-values"];

        await ScaleAsync(3);
        var members = await ListAsync(kubernetes, Members);
        Assert.Equal(12, members.Length);
        foreach (var cell in members.GroupBy(pod => $"{pod["metadata"]!["generateName"]}"))
            Assert.Null(
                Zones.FindCriticalZone([.. cell.Select(pod => (string?)$"{pod["spec"]!["nodeName"]}"[..1]).Zip([2, 1, 1, 1])])
            );
        await Polling.UntilAsync(async () => await GetAsync("pdb", "status.expectedPods") == "4 4 4");
        Assert.Equal(ClusterId, await GetAsync("configmap", "data.cluster-id"));
        var volumes = await GetAsync("pvc", "metadata.uid");

        // Simulate a failed scale-down: the test never completes the Job that drains the removed cells.
        await RunHelmAsync(kubernetes, [.. upgrade, "--set=cells=1"]);
        var outdated = await GetJobPodAsync(kubernetes, cells: 1);
        await RunHelmAsync(kubernetes, "rollback", "db", "1");
        Assert.Equal("db db-cell-b db-cell-c", await GetAsync("statefulset", "metadata.name"));
        Assert.Equal("db db-cell-b db-cell-c", await GetAsync("pdb", "metadata.name"));
        Assert.Equal(ClusterId, await GetAsync("configmap", "data.cluster-id"));

        await ScaleAsync(2);
        var refused = await RunKubectlAsJobAsync(kubernetes, outdated, Chart.GetArguments(outdated["spec"]!["containers"]![0]!));
        Assert.Contains("\"db-cell-b\" is forbidden", refused.Errors, StringComparison.Ordinal);
        Assert.Equal("db db-cell-b", await GetAsync("statefulset", "metadata.name"));
        Assert.Equal(ClusterId, await GetAsync("configmap", "data.cluster-id"));

        await ScaleAsync(1);
        Assert.Equal("db", await GetAsync("statefulset", "metadata.name"));
        Assert.Equal("db", await GetAsync("pdb", "metadata.name"));
        Assert.Equal(ClusterId, await GetAsync("configmap", "data.cluster-id"));

        await ScaleAsync(2);
        Assert.Equal(volumes, await GetAsync("pvc", "metadata.uid"));

        async Task ScaleAsync(int cells)
        {
            var helm = RunHelmAsync(kubernetes, [.. upgrade, $"--set=cells={cells}", "--wait", "--wait-for-jobs"]);
            await Task.WhenAll(RunCellsJobAsync(kubernetes, cells), helm);
            await Polling.UntilAsync(async () =>
            {
                await UpdatePodsAsync(kubernetes);
                return (await ListAsync(kubernetes, Members)).Length == cells * PodCluster.Members;
            });
        }

        async Task<string> GetAsync(string kind, string field)
        {
            var run = await kubernetes.RunKubectlAsync("", "get", kind, $"-o=jsonpath={{.items[*].{field}}}");
            Assert.True(run.ExitCode == 0, $"{run}");
            return run.Output.Trim();
        }
    }

    private static async Task PrepareAsync(KubernetesServers kubernetes, int maxCells)
    {
        await kubernetes.WaitUntilReadyAsync();
        kubernetes.StartControllers();
        await kubernetes.AddWorkersAsync("abc");
        await AddVolumesAsync(kubernetes, maxCells);
    }

    private static async Task InstallAsync(KubernetesServers kubernetes, int maxCells = 1)
    {
        await PrepareAsync(kubernetes, maxCells);
        await RunHelmAsync(kubernetes, "install", "db", Chart.SourceDirectory, "--wait", "--set=image.repository=firecloud");
    }

    // Simulates the Job that adds and removes cells. Its kubectl commands really run, but its firecloud commands are faked,
    // because ChartTests covers them.
    private static async Task RunCellsJobAsync(KubernetesServers kubernetes, int cells)
    {
        using var tmp = new WorkDirectory();
        var pod = await GetJobPodAsync(kubernetes, cells);
        await File.WriteAllTextAsync(
            $"{tmp.Path}/kustomization.yaml",
            $"{pod["metadata"]!["annotations"]!["firecloud-kustomization"]}"
        );
        foreach (var container in Chart.GetContainers(pod["spec"]!))
        {
            string[] arguments =
            [
                .. Chart.GetArguments(container).Select(a => a.Replace("/tmp", tmp.Path, StringComparison.Ordinal)),
            ];
            if (arguments is ["cell", "id", "--output", var file])
            {
                await File.WriteAllTextAsync(file, ClusterId);
            }
            else if (arguments is ["cell", "apply", _, .. var added])
            {
                foreach (var name in added.SelectMany(members => members.Split(',')).Select(address => address.Split('.')[0]))
                    await Polling.UntilAsync(() => TryAssignAsync(name), $"{name} is not scheduled.");
            }
            else
            {
                var run = await RunKubectlAsJobAsync(kubernetes, pod, arguments);
                Assert.True(run.ExitCode == 0, $"{run}");
            }
        }
        await SetStatusAsync(kubernetes, pod, Succeeded);

        async Task<bool> TryAssignAsync(string name) =>
            await ListAsync(kubernetes, $"fieldSelector=spec.nodeName!=,metadata.name={name}") is [var spare]
            && (await SetStatusAsync(kubernetes, spare, Ready)).ExitCode == 0;
    }

    private static async Task<JsonNode> GetJobPodAsync(KubernetesServers kubernetes, int cells)
    {
        JsonNode? found = null;
        await Polling.UntilAsync(async () =>
        {
            var pods = await ListAsync(kubernetes, "fieldSelector=status.phase=Pending,spec.serviceAccountName=db-cells");
            found = pods.FirstOrDefault(pod =>
                pod["metadata"]!["deletionTimestamp"] is null
                && Chart.GetArguments(Chart.GetContainers(pod["spec"]!)[^2]) is ["cell", "apply", .. var listed]
                && listed.Length == cells
            );
            return found is not null;
        });
        return found!;
    }

    private static Task<ProcessResult> RunKubectlAsJobAsync(KubernetesServers kubernetes, JsonNode pod, string[] arguments) =>
        kubernetes.RunKubectlAsync(
            "",
            [$"--as=system:serviceaccount:default:{pod["spec"]!["serviceAccountName"]}", .. arguments]
        );

    private static Task<ProcessResult> SetStatusAsync(KubernetesServers kubernetes, JsonNode pod, string status) =>
        kubernetes.RunKubectlAsync("", "patch", $"pod/{pod["metadata"]!["name"]}", "--subresource=status", $"--patch={status}");

    private static async Task<JsonNode[]> ListAsync(KubernetesServers kubernetes, string query) =>
        [.. (await kubernetes.SendAsync(HttpMethod.Get, $"{Pods}?{query}"))["items"]!.AsArray().OfType<JsonNode>()];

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
        foreach (var pod in await ListAsync(kubernetes, "fieldSelector=spec.nodeName!="))
        {
            var name = $"pod/{pod["metadata"]!["name"]}";
            // Leave the scaling Job and the pods of added cells pending. RunCellsJobAsync completes the Job, and those pods
            // become ready only after the Job has added them to the cluster.
            var needsCellsJob = name.Contains("-cell", StringComparison.Ordinal);
            var status = $"{pod["spec"]!["restartPolicy"]}" == "Never" ? Succeeded : Ready;
            if (pod["metadata"]!["deletionTimestamp"] is not null)
                await kubernetes.RunKubectlAsync("", "delete", name, "--force", "--wait=false");
            else if ($"{pod["status"]!["phase"]}" == "Pending" && !needsCellsJob)
                await SetStatusAsync(kubernetes, pod, status);
        }
    }

    private static async Task AddVolumesAsync(KubernetesServers kubernetes, int cells)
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
        for (var i = 0; i < (cells * PodCluster.Members) + 1; i++)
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
