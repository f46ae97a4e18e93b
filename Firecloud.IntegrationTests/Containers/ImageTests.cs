using System.Net;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Containers;

/// <summary>Builds the container image on a base image from a local registry, and runs it with deploy/compose.yaml.</summary>
[Trait("Category", "Extended")]
public sealed class ImageTests(ITestOutputHelper output) : IAsyncLifetime
{
    private static readonly string ScriptDirectory = Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Containers");

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-image-").FullName;
    private readonly int[] _ports = FreePorts.Tcp(9);
    private readonly int[] _udpPorts = FreePorts.Udp(4);
    private ServerProcess? _registry;

    private string Registry => $"localhost:{_ports[8]}";

    private string Project => $"firecloud{_ports[8]}";

    private string Image => $"{Project}:test";

    private string ComposeFile => Path.Combine(_directory, "compose.yaml");

    private string Archive => Directory.GetFiles(_directory, "*-image.tar").Single();

    public async Task InitializeAsync()
    {
        var runtime = Path.Combine(_directory, "runc"); // Podman identifies the runtime by its file name.
        File.CreateSymbolicLink(runtime, Path.Combine(ScriptDirectory, "oci-runtime.py"));
        await File.WriteAllTextAsync(Path.Combine(_directory, "containers.conf"), $"[engine]\nruntime = \"{runtime}\"\n");
        await File.WriteAllTextAsync(
            Path.Combine(_directory, "registry.yml"),
            $"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {_directory}/registry\nhttp:\n  addr: 127.0.0.1:{_ports[8]}\n"
        );
        // Replace the default host ports with free ports, because other tests may be using the defaults.
        var compose = await File.ReadAllTextAsync(Path.Combine(Command.Root, "deploy", "compose.yaml"));
        for (var i = 0; i < 4; i++)
        {
            compose = compose
                .Replace($"127.0.0.1:{8808 + i}:", $"127.0.0.1:{_udpPorts[i]}:", StringComparison.Ordinal)
                .Replace($"127.0.0.1:{7379 + i}:", $"127.0.0.1:{_ports[i]}:", StringComparison.Ordinal)
                .Replace($"127.0.0.1:{9808 + i}:", $"127.0.0.1:{_ports[4 + i]}:", StringComparison.Ordinal);
        }
        await File.WriteAllTextAsync(ComposeFile, compose);
    }

    public async Task DisposeAsync()
    {
        if (_registry is not null)
        {
            await RunAsync("podman-compose", "-p", Project, "-f", ComposeFile, "down", "-t", "5", "-v");
            await RunAsync("podman", "network", "rm", "-f", $"{Project}_default");
            await RunAsync("podman", "image", "rm", "-f", Image);
            await _registry.DisposeAsync();
        }
        Directory.Delete(_directory, recursive: true);
    }

    [ConditionalFact(Needs.Containers, Needs.Redis)]
    public Task Compose_file_starts_a_working_cluster_of_four_containers() => BuildAndRunAsync();

    [ConditionalFact(Needs.Containers, Needs.Redis), Trait("Category", "Soak")]
    public async Task Image_for_two_platforms_has_a_multi_architecture_index()
    {
        await BuildAndRunAsync("--platforms", "linux-x64,linux-arm64");
        var root = await ReadArchivedJsonAsync("index.json");
        var digest = (string)root["manifests"]![0]!["digest"]!;
        var index = await ReadArchivedJsonAsync($"blobs/{digest.Replace(':', '/')}");
        var architectures = index["manifests"]!.AsArray().Select(image => (string?)image!["platform"]!["architecture"]);
        Assert.Equal(["amd64", "arm64"], architectures.Order());

        async Task<JsonNode> ReadArchivedJsonAsync(string path) =>
            JsonNode.Parse((await RunAndAssertSuccessAsync("tar", "-xOf", Archive, path)).Output)!;
    }

    private async Task BuildAndRunAsync(params string[] packOptions)
    {
        _registry = ServerProcess.Start(Command.Program("docker-registry", "serve", Path.Combine(_directory, "registry.yml")));
        await RunAndAssertSuccessAsync(Path.Combine(ScriptDirectory, "base-image.sh"), $"{Registry}/dotnet:11.0");
        await DotnetSdk.PackAsync(
            "images",
            _directory,
            [
                $"-p:ContainerBaseImage={Registry}/dotnet:11.0",
                $"-p:ContainerRepository={Project}",
                "-p:ContainerImageTag=test",
                .. packOptions,
            ]
        );
        await RunAndAssertSuccessAsync("podman", "load", "-q", "-i", Archive);
        var inspection = await RunAndAssertSuccessAsync("podman", "image", "inspect", Image);
        var clientSecret = await RunDocumentedCommandsAsync();
        await RunAndAssertSuccessAsync("podman-compose", "-p", Project, "-f", ComposeFile, "up", "-d");

        using var http = new HttpClient();
        foreach (var port in _ports[4..8])
            await Polling.UntilAsync(() => IsReadyAsync(http, port), () => $"{RunAsync("podman", "ps", "-a").Result}", 180);
        await RunRedisAsync(0, "set greeting hello");
        Assert.Equal("hello\n", (await RunRedisAsync(3, "get greeting")).Output);
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{_udpPorts[1]},secret={clientSecret}");
        Assert.Equal("hello", (await client.GetAsync("greeting"))?.Text);

        Task<ProcessResult> RunRedisAsync(int node, string command) =>
            RunAndAssertSuccessAsync("sh", "-c", $"REDISCLI_AUTH=$(cat password) redis-cli -e -p {_ports[node]} {command}");
    }

    // Runs the commands at the top of the Compose file, except for Docker's, and returns the client secret that they print.
    private async Task<string> RunDocumentedCommandsAsync()
    {
        var commands = (await File.ReadAllLinesAsync(ComposeFile))
            .Where(line =>
                line.StartsWith("#   ", StringComparison.Ordinal) && !line.Contains("docker", StringComparison.Ordinal)
            )
            .Select(line => line[1..])
            .Prepend($"firecloud() {{ dotnet '{Command.HostDll}' \"$@\"; }}");
        return (await RunAndAssertSuccessAsync("sh", "-ec", string.Join('\n', commands))).Output.Trim();
    }

    private static async Task<bool> IsReadyAsync(HttpClient http, int port)
    {
        try
        {
            return (await http.GetAsync(new Uri($"http://127.0.0.1:{port}/readyz"))).StatusCode == HttpStatusCode.OK;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }

    private async Task<ProcessResult> RunAndAssertSuccessAsync(string program, params string[] arguments)
    {
        var run = await RunAsync(program, arguments);
        Assert.True(run.ExitCode == 0, $"{program}: {run}");
        return run;
    }

    private async Task<ProcessResult> RunAsync(string program, params string[] arguments)
    {
        var info = Command.Program(program, arguments);
        info.Environment["CONTAINERS_CONF"] = Path.Combine(_directory, "containers.conf");
        info.Environment["FIRECLOUD_IMAGE"] = Image;
        info.WorkingDirectory = _directory;
        var run = await Command.RunAsync(info, maxDuration: TimeSpan.FromMinutes(5));
        output.WriteLine($"{program} {string.Join(' ', arguments)}: {run}");
        return run;
    }
}
