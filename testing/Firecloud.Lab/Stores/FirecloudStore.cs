using System.Diagnostics;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Network;
using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Stores;

/// <summary>
/// Runs Firecloud.Host nodes with encryption, disk storage, Linux's default socket buffers and otherwise default settings.
/// Single-node clients use the Redis protocol.
/// </summary>
internal sealed class FirecloudStore : LabStore
{
    public const int RespPort = 7379;
    public const string Secret = "jMSOQGSr2yG8UNaA3x7tiR7sedN_TyKY36McuiYsEY4";

    /// <summary>The default of net.core.rmem_max and net.core.wmem_max in Debian 12, which limits a node's buffers.</summary>
    public const int DefaultSocketBufferBytes = 212_992;

    private const int Port = 8808;
    private const int HttpPort = 9808;
    private const string DemotionEvent = "F219";

    private readonly ProcessCluster _cluster;
    private readonly HashSet<int> _removed = [];
    private int _lastPort = Port;
    private string _extraMemberAddress = "";
    private int _extraMemberHost;

    public FirecloudStore(LabNetwork network, int members, string? settingsFile, string settings)
        : base(network, members)
    {
        Votes = members == 4 ? [2, 1, 1, 1] : [.. Enumerable.Repeat(1, members)];
        var options = CreateOptions(network, members, settingsFile);
        _cluster = ProcessCluster.Create(
            options with
            {
                Settings = $"{settings}\n{options.Settings}",
                Votes = Votes,
                WrapCommand = (node, command) => network.Wrap(node < members ? node : _extraMemberHost, command),
            }
        );
    }

    /// <summary>Gets the settings that <see cref="ReadEventsAsync"/> requires.</summary>
    public static string MetricsSettings => $"firecloud.http.listen = \"0.0.0.0:{HttpPort}\"";

    public override IReadOnlyList<int> Votes { get; }

    public override bool SupportsIncrement => true;

    private string[] Addresses => _cluster.Addresses;

    /// <summary>Returns the options of nodes that run in the namespaces of a network.</summary>
    /// <param name="network">The network.</param>
    /// <param name="nodes">The number of nodes.</param>
    /// <param name="settings">The path of a HOCON file with additional settings, or null if there is none.</param>
    public static ProcessClusterOptions CreateOptions(LabNetwork network, int nodes, string? settings) =>
        new()
        {
            OnDisk = true,
            RootDirectory = network.Slot.WorkDirectory,
            Addresses = [.. Enumerable.Range(0, nodes).Select(i => $"{network.Address(i)}:{Port}")],
            RespPorts = [.. Enumerable.Repeat(RespPort, nodes)],
            ClientSecret = Secret,
            Settings = $"""
                firecloud.security.secrets = ["{Secret}"]
                firecloud.security.anonymous-access = admin
                firecloud.security.protected-mode = off
                akka.remote.firecloud-udp.advanced.receive-buffer = {DefaultSocketBufferBytes} B
                akka.remote.firecloud-udp.advanced.send-buffer = {DefaultSocketBufferBytes} B
                {(settings is null ? "" : $"include \"{settings}\"")}
                """,
            WrapCommand = network.Wrap,
        };

    public override string GetDataDirectory(int member) => _cluster.GetDataDirectory(member);

    public override ServerProcess Start(int member, IReadOnlyDictionary<string, string> environment) =>
        _cluster.Start(member, environment: environment);

    public override async Task WaitUntilReadyAsync()
    {
        await _cluster.UntilReadyAsync();
        await _cluster.DisconnectAsync();
    }

    public override Task<int> GetMasterAsync() => Task.FromResult(0);

    public override async Task<StoreEvents> ReadEventsAsync(IReadOnlyList<ServerProcess> nodes)
    {
        var pages = await ReadMetricsAsync(HttpPort);
        return new StoreEvents(
            Suspicions: pages.Sum(page => ParseCounter(page, "firecloud_suspicions_total")),
            // Every member logs the same demotion.
            OwnerChanges: nodes.Max(node => node.Log.AsSpan().Count(DemotionEvent)),
            RouteChanges: pages.Sum(page => ParseCounter(page, "firecloud_routes_changed_total"))
        );
    }

    /// <summary>Replaces a member with a node on a new port, which the cluster treats as a different address.</summary>
    public override async Task ReplaceMemberAsync(int member)
    {
        var old = Addresses[member];
        _cluster.ChangeAddress(member, $"{Network.Address(member)}:{++_lastPort}");
        await SendMembershipCommandAsync(member, new MemberRequest(MembershipCommand.Replace, old, Addresses[member]));
    }

    public override Task PromoteAsync(int member) =>
        SendMembershipCommandAsync(member, new MemberRequest(MembershipCommand.MoveMaster, Addresses[member], ""));

    public override Task AddExtraMemberAsync(int member)
    {
        (_extraMemberAddress, _extraMemberHost) = ($"{Network.Address(member)}:{++_lastPort}", member);
        _cluster.StartSpare(Members, _extraMemberAddress);
        return SendMembershipCommandAsync(member, new MemberRequest(MembershipCommand.Add, "", _extraMemberAddress, 1));
    }

    public override Task RemoveAsync(int member, bool extraMember)
    {
        if (!extraMember)
            _removed.Add(member);
        return SendMembershipCommandAsync(
            member,
            new MemberRequest(MembershipCommand.Remove, extraMember ? _extraMemberAddress : Addresses[member], "")
        );
    }

    /// <summary>Adds a removed node to the cluster again.</summary>
    public override Task PrepareRejoinAsync(int member) =>
        _removed.Remove(member)
            ? SendMembershipCommandAsync(member, new MemberRequest(MembershipCommand.Add, "", Addresses[member], 1))
            : Task.CompletedTask;

    // Sends a membership command to a member other than the one being changed. The method returns once the command is accepted,
    // and the cluster completes the change in the background.
    private async Task SendMembershipCommandAsync(int affectedMember, MemberRequest request)
    {
        await using var client = await ConnectAsync();
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(100))
        {
            var reply = await client.Nodes.ExecuteCommandAsync(
                Addresses[affectedMember == 1 ? 2 : 1],
                request,
                TimeSpan.FromSeconds(10)
            );
            if (reply.Done)
                return;
            // Retry a refused command until the timeout, because the previous membership change may still be waiting for a node
            // to start.
            if (reply.IsUnknown || clock.Elapsed > ReadyTimeout)
                throw new InvalidOperationException(reply.Message);
        }
    }

    public override RespLabClient CreateNodeClient(int member) => new(Network.Address(member), RespPort);

    public override async Task<ILabClient> CreateClusterClientAsync() => new LibraryLabClient(await ConnectAsync());

    /// <summary>Connects a library client that can use every node.</summary>
    public Task<FirecloudClient> ConnectAsync() =>
        FirecloudClient.ConnectAsync(Addresses, new FirecloudClientOptions { Secret = Secret, ConnectTimeout = ReadyTimeout });

    /// <summary>Runs <c>firecloud doctor</c>, and returns the problems that it reports for a member.</summary>
    public async Task<string> RunDoctorAsync(int member)
    {
        var result = await _cluster.RunAsync("doctor", "--json", "--secret-file", await WriteSecretFileAsync());
        if (!result.Output.StartsWith('[') || JsonNode.Parse(result.Output) is not JsonArray findings)
            return result.ToString();
        return string.Join(' ', findings.Where(f => (string?)f!["address"] == Addresses[member]).Select(f => f!["problem"]));
    }

    /// <summary>Returns the start information for a process that competes for the test lock.</summary>
    public ProcessStartInfo CreateLockClientStartInfo(int seed) => Clients.LockHolder.CreateStartInfo(seed, Addresses, Secret);

    /// <summary>Returns the start information for a process that watches a key and prints its values.</summary>
    public async Task<ProcessStartInfo> CreateWatchStartInfoAsync(string key) =>
        Command.Host("watch", key, "--node", Addresses[0], "--secret-file", await WriteSecretFileAsync());

    public override async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        await base.DisposeAsync();
    }

    private async Task<string> WriteSecretFileAsync()
    {
        var path = Path.Combine(_cluster.RootDirectory, "secret");
        await File.WriteAllTextAsync(path, Secret);
        FileModes.Set(path, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        return path;
    }
}
