using System.Text.Json.Nodes;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>A SeaweedFS process that serves one S3 bucket. Each of its two access keys is also its own secret key.</summary>
internal sealed class S3Server : IAsyncDisposable
{
    public const string Writer = "writer";
    public const string Reader = "reader";

    private const string Bucket = "backups";

    private static readonly string[] Services = ["s3", "filer", "master", "volume"];

    private readonly int[] _ports = FreePorts.Tcp(2 * Services.Length);
    private readonly ServerProcess _process;
    private readonly HttpClient _filer;

    public S3Server(string directory)
    {
        var identities = Path.Combine(directory, "s3.json");
        File.WriteAllText(
            identities,
            $$"""{ "identities": [{{FormatIdentity(Writer, "\"Admin\"")}}, {{FormatIdentity(Reader, "\"Read\", \"List\"")}}] }"""
        );
        var ports = Services.SelectMany(
            (name, i) => new[] { $"-{name}.port={_ports[2 * i]}", $"-{name}.port.grpc={_ports[(2 * i) + 1]}" }
        );
        var command = Command.Program(
            "weed",
            [
                "server",
                "-s3",
                "-ip=127.0.0.1",
                $"-dir={directory}",
                $"-s3.config={identities}",
                $"-s3.localSocket={directory}/s3.sock",
                $"-filer.localSocket={directory}/filer.sock",
                "-s3.port.iceberg=0",
                "-master.telemetry=false",
                "-master.volumeSizeLimitMB=16",
                "-volume.max=100",
                "-volume.minFreeSpace=0",
                .. ports,
            ]
        );
        command.WorkingDirectory = directory;
        _process = ServerProcess.Start(command);
        _filer = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{_ports[2]}") };
        _filer.DefaultRequestHeaders.Add("Accept", "application/json");
    }

    public string BucketUrl => $"http://127.0.0.1:{_ports[0]}/{Bucket}";

    /// <summary>Waits until the S3 port responds and the server accepts writes, which takes about 15 s.</summary>
    public Task UntilReadyAsync() => Polling.UntilAsync(IsReadyAsync, () => _process.LogTail);

    /// <summary>Returns the contents of all objects, as the operator of the server can read them.</summary>
    public async Task<List<byte[]>> ReadObjectsAsync(string directory = $"/buckets/{Bucket}")
    {
        List<byte[]> objects = [];
        var listing = await _filer.GetFromJsonAsync<JsonNode>($"{directory}/");
        foreach (var entry in listing!["Entries"]?.AsArray() ?? [])
        {
            var path = $"{entry!["FullPath"]}";
            var isDirectory = (long)entry["Mode"]! >= 1L << 31;
            objects.AddRange(isDirectory ? await ReadObjectsAsync(path) : [await _filer.GetByteArrayAsync(path)]);
        }
        return objects;
    }

    public async ValueTask DisposeAsync()
    {
        _filer.Dispose();
        await _process.DisposeAsync();
        // No option moves these sockets, and a killed server does not delete them.
        for (var i = 0; i < Services.Length; i++)
            File.Delete($"/tmp/seaweedfs-{Services[i]}-grpc-{_ports[(2 * i) + 1]}.sock");
    }

    private static string FormatIdentity(string key, string actions) =>
        $$"""{ "name": "{{key}}", "credentials": [{ "accessKey": "{{key}}", "secretKey": "{{key}}" }], "actions": [{{actions}}] }""";

    private async Task<bool> IsReadyAsync()
    {
        Assert.True(_process.IsRunning, _process.LogTail);
        try
        {
            using var listening = await _filer.GetAsync(BucketUrl);
            using var assigned = await _filer.GetAsync($"http://127.0.0.1:{_ports[4]}/dir/assign?collection={Bucket}");
            return assigned.IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}
