using System.Xml.Linq;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>Tests the values and the rendered resources of the Helm chart.</summary>
public sealed class ChartValuesTests
{
    [Theory]
    [InlineData("compose.yaml", "FIRECLOUD_IMAGE:-firecloud:{0}}}\n")]
    [InlineData("chart/Chart.yaml", "\nversion: {0}\nappVersion: {0}\n")]
    public void Deployment_file_pins_the_current_version(string file, string format)
    {
        var version = XDocument.Load(Path.Combine(Command.Root, "Directory.Build.props")).Descendants("Version").Single().Value;
        var text = File.ReadAllText(Path.Combine(Command.Root, "deploy", file));
        Assert.Contains(string.Format(null, format, version), text, StringComparison.Ordinal);
    }

    [ConditionalTheory(Needs.Helm)]
    [InlineData("image.repository=", "repository")]
    [InlineData("image.repository=registry:5000/firecloud:1", "repository")]
    [InlineData("image.tag=latest", "tag")]
    [InlineData("placement.zones=2", "zones")]
    [InlineData("cells=0", "cells")]
    [InlineData("replicas=2", "replicas")]
    [InlineData("resources.memory=256Mi", "memory")]
    [InlineData("terminationGracePeriodSeconds=1", "terminationGracePeriodSeconds")]
    [InlineData("backup.keep=0", "keep")]
    [InlineData("tls.secretName=", "secretName")]
    [InlineData("env.FIRECLOUD__STORAGE__KIND=memory", "FIRECLOUD__STORAGE__KIND")]
    [InlineData("env.FIRECLOUD__SECURITY__PROTECTED_MODE=off", "PROTECTED_MODE")]
    public async Task Schema_rejects_an_unsafe_value(string value, string name)
    {
        var run = await Chart.RunHelmAsync("--set", value);
        Assert.NotEqual(0, run.ExitCode);
        Assert.Matches($"(?s)schema.*{name}", run.Errors);
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Backup_job_with_restic_runs_the_commands_of_the_systemd_unit_without_the_member_secret()
    {
        var chart = await Chart.RenderAsync("--set=namedClientSecrets=true,backup.restic.secretName=restic");

        var pod = chart.Find("CronJob")["spec"]!["jobTemplate"]!["spec"]!["template"]!["spec"]!;
        var unit = File.ReadLines(Path.Combine(Chart.SourceDirectory, "..", "firecloud-backup.service"))
            .Where(line => line.StartsWith("ExecStart=", StringComparison.Ordinal))
            .Select(line => line.Split(' ', 2)[1]);
        var steps = Chart.GetContainers(pod).Skip(1).Select(container => string.Join(' ', Chart.GetArguments(container)));
        Assert.Equal(unit, steps.Select(step => step.Replace("/tools/", "", StringComparison.Ordinal)));
        Assert.DoesNotContain("members", pod.ToJsonString(), StringComparison.Ordinal);
        Assert.Empty(chart.FindAll("PersistentVolumeClaim"));
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Manual_updates_need_no_cluster_wide_resource_and_replace_no_pod()
    {
        var chart = await Chart.RenderAsync("--set=updates=manual");

        Assert.DoesNotContain("ValidatingAdmissionPolicy", chart.Yaml, StringComparison.Ordinal);
        Assert.Equal("OnDelete", $"{chart.Find("StatefulSet")["spec"]!["updateStrategy"]!["type"]}");
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Network_policy_opens_each_port_only_to_selected_pods()
    {
        var chart = await Chart.RenderAsync();
        var rules = chart.Find("NetworkPolicy")["spec"]!["ingress"]!.AsArray();
        // Exclude the control port, which has no rule of its own. The node-to-node rule covers it by allowing all UDP ports.
        var ports = chart.Pods[0]["containers"]![0]!["ports"]!.AsArray().Where(p => $"{p!["name"]}" != "control");
        Assert.Equal(
            ports.Select(p => $"{p!["containerPort"]}/{p["protocol"]}").Append("/UDP").Order(),
            rules.SelectMany(rule => rule!["ports"]!.AsArray()).Select(p => $"{p!["port"]}/{p["protocol"]}").Distinct().Order()
        );
        // An empty list of sources or an empty selector would admit everyone.
        Assert.All(rules, rule => Assert.NotEmpty(Assert.Single(rule!["from"]!.AsArray())![0]!["matchLabels"]!.AsObject()));
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Network_policy_admits_only_the_labeled_pods_of_a_client_namespace_in_both_directions()
    {
        var policy = (await Chart.RenderAsync("--set=networkPolicy.clientNamespaces={shop}")).Find("NetworkPolicy")["spec"]!;
        foreach (var peers in new[] { policy["ingress"]![1]!["from"]!, policy["egress"]![0]!["to"]! })
        {
            var peer = Assert.Single(peers.AsArray(), each => each!["namespaceSelector"] is not null)!;
            Assert.Equal("shop", $"{peer["namespaceSelector"]!["matchLabels"]!["kubernetes.io/metadata.name"]}");
            Assert.Equal("true", $"{peer["podSelector"]!["matchLabels"]!["firecloud-client"]}");
        }
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Chart_lets_only_the_scaling_job_delete_added_cells_and_leaves_the_first_cell_unchanged()
    {
        var charts = await Task.WhenAll(Chart.RenderAsync(), Chart.RenderAsync("--set=cells=16"));

        Assert.Equal("configmaps", $"{Assert.Single(charts[0].Find("Role")["rules"]!.AsArray())!["resources"]![0]}");
        // A StatefulSet's selector is immutable, so it must stay the same as in chart version 1.0.0 for upgrades to work.
        Assert.Equal(
            """{"matchLabels":{"app.kubernetes.io/instance":"firecloud","app.kubernetes.io/name":"firecloud"}}""",
            charts[0].Find("StatefulSet")["spec"]!["selector"]!.ToJsonString()
        );
        foreach (var kind in (string[])["StatefulSet", "PodDisruptionBudget"])
        {
            var cells = charts[1].FindAll(kind).ToArray();
            Assert.Equal(16, cells.Length);
            Assert.Equal($"{charts[0].Find(kind)}", $"{cells[0]}");
            Assert.All(cells.Skip(1), cell =>
                Assert.Equal("keep", $"{cell["metadata"]!["annotations"]!["helm.sh/resource-policy"]}")
            );
        }
        Assert.All(charts[1].Find("Role")["rules"]!.AsArray(), rule => Assert.NotEmpty(rule!["resourceNames"]!.AsArray()));
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Conventional_values_apply_to_members_and_commands()
    {
        var chart = await Chart.RenderAsync("--set=fullnameOverride=db,podLabels.a=b,podAnnotations.c=d,priorityClassName=high");
        Assert.All(chart.Resources, resource =>
            Assert.Matches(@"^(firecloud-updates\.default\.)?db(-|$)", $"{resource["metadata"]!["name"]}")
        );
        foreach (var pod in new[] { chart.Find("StatefulSet")["spec"]!["template"]!, chart.Find("Pod") })
        {
            Assert.Equal("b", $"{pod["metadata"]!["labels"]!["a"]}");
            Assert.Equal("d", $"{pod["metadata"]!["annotations"]!["c"]}");
            Assert.Equal("high", $"{pod["spec"]!["priorityClassName"]}");
            Assert.Contains("db-3.db.default.svc", $"{pod["spec"]}", StringComparison.Ordinal);
        }
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Name_that_is_too_long_for_the_backup_job_is_rejected()
    {
        var run = await Chart.RunHelmAsync($"--set=fullnameOverride={new string('a', 46)}");
        Assert.Contains("longer than 45 characters", run.Errors, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Helm)]
    public async Task Prometheus_rule_contains_the_alerts()
    {
        var alerts = Path.Combine(Command.Root, "deploy", "prometheus-alerts.yml");

        var chart = await Chart.RenderAsync("--set=prometheus.enabled=true", $"--set-file=prometheus.rules={alerts}");

        Assert.Equal("https", $"{chart.Find("PodMonitor")["spec"]!["podMetricsEndpoints"]![0]!["scheme"]}");
        Assert.NotEmpty(chart.Find("PrometheusRule")["spec"]!["groups"]![0]!["rules"]!.AsArray());
    }
}
