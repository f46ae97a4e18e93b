using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>A Kubernetes API server and scheduler. Controllers are optional, and no kubelet runs the pods.</summary>
internal sealed class KubernetesServers : IAsyncDisposable
{
    private const string Token = "token";

    private readonly TestPki _pki = new();
    private readonly WorkDirectory _directory = new();
    private readonly List<ServerProcess> _servers = [];
    private readonly HttpClient _http;
    private readonly string _kubeconfig;

    /// <summary>Starts the servers without waiting for them.</summary>
    public KubernetesServers()
    {
        var ports = FreePorts.Tcp(3);
        var (url, etcd) = ($"https://127.0.0.1:{ports[0]}", $"http://127.0.0.1:{ports[1]}");
        var server = _pki.IssueServer();
        using var rsa = RSA.Create(2048);
        var key = _pki.Write("accounts.key", rsa.ExportRSAPrivateKeyPem());
        _http = _pki.CreateHttpClient();
        _http.BaseAddress = new Uri(url);
        _http.DefaultRequestHeaders.Authorization = new("Bearer", Token);
        _kubeconfig = _pki.Write(
            "kubeconfig",
            $$"""
            clusters: [{ name: test, cluster: { server: "{{url}}", certificate-authority: "{{_pki.RootFile}}" } }]
            users: [{ name: test, user: { token: {{Token}} } }]
            contexts: [{ name: test, context: { cluster: test, user: test } }]
            current-context: test
            """
        );
        Start(
            "etcd",
            $"--data-dir={_directory.Path}",
            $"--listen-client-urls={etcd}",
            $"--advertise-client-urls={etcd}",
            $"--listen-peer-urls=http://127.0.0.1:{ports[2]}"
        );
        Start(
            "kube-apiserver",
            $"--etcd-servers={etcd}",
            "--bind-address=127.0.0.1",
            "--advertise-address=192.0.2.1",
            $"--secure-port={ports[0]}",
            $"--tls-cert-file={server.ChainFile}",
            $"--tls-private-key-file={server.KeyFile}",
            $"--token-auth-file={_pki.Write("tokens.csv", $"{Token},admin,admin,system:masters")}",
            "--authorization-mode=RBAC",
            "--service-account-issuer=test",
            $"--service-account-key-file={key}",
            $"--service-account-signing-key-file={key}",
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition"
        );
        Start("kube-scheduler", $"--kubeconfig={_kubeconfig}", "--leader-elect=false", "--secure-port=0");
    }

    public Task WaitUntilReadyAsync() =>
        Polling.UntilAsync(
            async () => (await RunKubectlAsync("", "get", "namespace", "default")).ExitCode == 0,
            () => string.Join('\n', _servers.Select(server => server.LogTail)),
            timeoutSeconds: 90
        );

    /// <summary>Starts the controllers that create pods, bind volumes and report the status of the chart's resources.</summary>
    public void StartControllers() =>
        Start(
            "kube-controller-manager",
            $"--kubeconfig={_kubeconfig}",
            "--leader-elect=false",
            "--secure-port=0",
            "--controllers=statefulset,job,disruption,persistentvolume-binder,garbagecollector"
        );

    /// <summary>Adds a worker for each letter, which names its zone.</summary>
    public async Task AddWorkersAsync(string zones)
    {
        foreach (var (index, zone) in zones.Index())
            await SendAsync(HttpMethod.Post, "/api/v1/nodes", CreateWorker($"{zone}{index}", zone));
    }

    public Task<ProcessResult> RunHelmAsync(params string[] arguments) =>
        Command.RunAsync(
            Command
                .Program("helm", [$"--kubeconfig={_kubeconfig}", .. arguments])
                .WithEnvironment([new("KUBECACHEDIR", $"{_directory.Path}/cache")])
        );

    public Task<ProcessResult> RunKubectlAsync(string input, params string[] arguments) =>
        Command.RunAsync(
            Command.Program("kubectl", [$"--kubeconfig={_kubeconfig}", $"--cache-dir={_directory.Path}/cache", .. arguments]),
            input
        );

    /// <summary>Sends a request, checks that it succeeds, and returns the response.</summary>
    public async Task<JsonNode> SendAsync(HttpMethod method, string path, JsonNode? body = null)
    {
        using var request = new HttpRequestMessage(method, path) { Content = body is null ? null : JsonContent.Create(body) };
        using var response = await _http.SendAsync(request);
        var text = await response.Content.ReadAsStringAsync();
        Assert.True(response.IsSuccessStatusCode, text);
        return JsonNode.Parse(text)!;
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_servers.Select(server => server.KillAsync()));
        _http.Dispose();
        _directory.Dispose();
        _pki.Dispose();
    }

    private static JsonNode CreateWorker(string name, char zone) =>
        JsonNode.Parse(
            $$"""
            {
              "metadata": {
                "name": "{{name}}",
                "labels": { "kubernetes.io/hostname": "{{name}}", "topology.kubernetes.io/zone": "{{zone}}" }
              },
              "status": { "allocatable": { "cpu": "4", "memory": "16Gi", "pods": "100" } }
            }
            """
        )!;

    private void Start(string program, params string[] arguments) =>
        _servers.Add(ServerProcess.Start(Command.Program(program, arguments)));
}
