using System.Diagnostics;
using System.Globalization;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Bulk;

/// <summary>
/// Runs the bulk operations on one build of Firecloud. It uses only RESP and the build's own command line, because the wire
/// format differs between builds.
/// </summary>
internal sealed partial class FirecloudBulkStore(string directory, BulkOptions options, string hostDll, TimeSpan limit)
    : BulkStore(directory, options)
{
    private const int Members = ProcessCells.CellSize;
    private const int LastMember = Members - 1;

    // The members are followed by the spares for a second cell.
    private readonly string[] _addresses = [.. FreePorts.Udp(2 * Members).Select(port => $"127.0.0.1:{port}")];
    private readonly int[] _ports = FreePorts.Tcp(2 * Members);
    private ProcessCluster? _cluster;
    private ProcessResult? _defaultSettings;

    /// <summary>Gets a value indicating whether the build's import loads keys faster than pipelined commands do.</summary>
    public bool LoadsByImport { get; init; }

    private ProcessCluster Cluster => _cluster!;

    private string SecretFile => Path.Combine(RunDirectory, "secret");

    protected override Task StartAsync() => StartAsync(Members);

    protected override async Task LoadAsync()
    {
        await StartAsync();
        var keys = Enumerable.Range(0, Options.Keys);
        await (LoadsByImport ? ImportAsync(keys) : CreateWriter().WriteAsync(keys.Select(CreatePut)));
        await Readiness.WaitAsync("Loading", Servers, async () => (await CountRecordsOfCellAsync(0)).Min() >= Options.Keys);
    }

    protected override Task WriteBackupAsync() => RunCommandAsync(CreateCommand("backup", BackupFile));

    // DBSIZE is much faster than a scan, but it can count a moved key twice, and some builds include internal records.
    protected override async Task<long> CountKeysAsync(long expected) =>
        (await ExecuteAsync("DBSIZE")).Number == expected ? expected : await ScanKeysAsync();

    protected override async Task<byte[]?> GetAsync(int key) => (await ExecuteAsync("GET", Data.KeyText(key))).Bytes;

    private static async Task UntilAsync(Func<Task<bool>> condition, CancellationToken stop)
    {
        while (!await condition())
            await Task.Delay(PollInterval, stop);
    }

    private async Task StartAsync(int members, bool scrubs = false)
    {
        Directory.CreateDirectory(RunDirectory);
        await TestSecrets.WriteAsync(SecretFile, TestSecrets.Members);
        var defaults = new ProcessClusterOptions();
        var seeds = _addresses[..Members];
        _cluster = ProcessCluster.Create(
            defaults with
            {
                HostDll = hostDll,
                RootDirectory = RunDirectory,
                OnDisk = true,
                Addresses = _addresses,
                RespPorts = _ports,
                Settings = await CreateSettingsAsync(scrubs),
                WrapCommand = (_, command) => AddSecret(command),
                GetMembership = node =>
                    node < Members
                        ? ProcessCluster.FormatMembership(node, seeds, defaults.Votes)
                        : $"join.address = \"{_addresses[node]}\"\n  join.seeds = [\"{string.Join("\", \"", seeds)}\"]",
            }
        );
        for (var node = 0; node < members; node++)
            AddServer(Cluster.Start(node));
        foreach (var node in Enumerable.Range(0, members))
            await Readiness.WaitAsync("Firecloud", Servers, async () => await GetStatusAsync(node) is { IsReady: true });
        await SettleAsync(maxSeconds: 5);
    }

    // Every start begins a scrub, which would slow each measurement although a long-running node scrubs only part of the time.
    private async Task<string> CreateSettingsAsync(bool scrubs)
    {
        _defaultSettings ??= await Command.RunAsync(Command.Dotnet(hostDll, ["config", "0", .. _addresses[..Members]]));
        return $"{FindPath("anonymous-access")} = admin\n" + (scrubs ? "" : $"{FindPath("scrub-rate")} = 0");

        // The section of a setting differs between builds.
        string FindPath(string name) =>
            _defaultSettings.Output.Split().FirstOrDefault(word => word.EndsWith('.' + name, StringComparison.Ordinal))
            ?? throw new SetupException($"{hostDll} has no setting '{name}'. Choose a later commit.");
    }

    private ProcessStartInfo CreateCommand(params string[] arguments) =>
        AddSecret(Command.Dotnet(hostDll, arguments))
            .WithEnvironment([new("FIRECLOUD_NODES", string.Join(' ', _addresses[..Members]))]);

    private ProcessStartInfo AddSecret(ProcessStartInfo command) =>
        Options.HasSecret ? command.WithEnvironment([new("FIRECLOUD_SECRET_FILE", SecretFile)]) : command;

    private async Task ImportAsync(IEnumerable<int> keys)
    {
        var path = Path.Combine(RunDirectory, "keys.jsonl");
        await File.WriteAllLinesAsync(
            path,
            keys.Select(key =>
                $$"""{"key":"{{Data.KeyText(key)}}","valueBase64":"{{Convert.ToBase64String(Data.Value(key))}}"}"""
            )
        );
        await RunCommandAsync(CreateCommand("import", path));
        File.Delete(path);
    }

    private PipelinedWriter CreateWriter() => new(_ports[0], Data.Bytes);

    private byte[][] CreatePut(int key) =>
        [
            [.. "SET"u8],
            Data.Key(key),
            Data.Value(key),
        ];

    private async Task<RespReply> ExecuteAsync(params string[] command)
    {
        var reply = await RespClient.ExecuteOnceAsync(_ports[0], command);
        return reply.IsError ? throw new InvalidOperationException($"{command[0]} failed: {reply.Text}") : reply;
    }

    private async Task<long> ScanKeysAsync()
    {
        var scan = await Command.RunAsync(CreateCommand("scan", Prefix, "--count"), maxDuration: Options.Limit);
        Require(scan.ExitCode == 0, scan.ToString());
        return long.Parse(scan.Output, CultureInfo.InvariantCulture);
    }

    private async Task<long> CountRecordsAsync(int node) => (await GetStatusAsync(node))?.Records ?? 0;

    private Task<long[]> CountRecordsOfCellAsync(int cell) =>
        Task.WhenAll(Enumerable.Range(cell * Members, Members).Select(CountRecordsAsync));

    // Returns null while the node is starting or is a spare.
    private async Task<Status?> GetStatusAsync(int node)
    {
        try
        {
            var reply = await RespClient.ExecuteOnceAsync(_ports[node], "FIRECLOUD.STATUS");
            if (reply.IsError)
                return null;
            var status = JsonNode.Parse(reply.Text)!;
            var counters = status["counters"]!;
            var isReady = (string?)status["state"] == "voting" && (bool)status["serving"]!;
            return new Status(isReady, (long)counters["keys"]!, (long)counters["behind"]!);
        }
        catch (Exception e) when (e is SocketException or IOException)
        {
            return null;
        }
    }

    /// <param name="IsReady">True if the node votes and serves requests.</param>
    /// <param name="Records">The number of stored records, including tombstones.</param>
    /// <param name="Behind">The number of records that the node reports as missing.</param>
    private sealed record Status(bool IsReady, long Records, long Behind);
}
