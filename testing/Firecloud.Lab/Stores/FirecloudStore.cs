using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Protocol.Wire;

namespace Firecloud.Lab;

/// <summary>
/// Runs Firecloud.Host nodes with encryption, disk storage and otherwise default settings. Single-node clients use the Redis
/// protocol.
/// </summary>
internal sealed class FirecloudStore : LabStore
{
    private const int Port = 8808;
    private const int RespPort = 7379;
    private const string Secret = "jMSOQGSr2yG8UNaA3x7tiR7sedN_TyKY36McuiYsEY4";

    private readonly ProcessCluster _cluster;
    private readonly HashSet<int> _removed = [];
    private int _lastPort = Port;
    private string _beside = "";
    private int _besideHost;

    public FirecloudStore(LabNetwork network, int members, string? settings)
        : base(network, members)
    {
        Votes = members == 4 ? [2, 1, 1, 1] : [.. Enumerable.Repeat(1, members)];
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                Votes = Votes,
                OnDisk = true,
                Folder = network.Slot.Folder,
                Addresses = [.. Enumerable.Range(0, members).Select(i => $"{network.Address(i)}:{Port}")],
                RespPorts = [.. Enumerable.Repeat(RespPort, members)],
                ClientSecret = Secret,
                Settings = $"""
                akka.remote.firecloud-udp.secrets = ["{Secret}"]
                firecloud.anonymous-access = admin
                firecloud.resp.protected-mode = off
                {(settings is null ? "" : $"include \"{settings}\"")}
                """,
                WrapCommand = (node, command) =>
                    network.Inside(node < members ? node : _besideHost, command.FileName, [.. command.ArgumentList]),
            }
        );
    }

    public override IReadOnlyList<int> Votes { get; }

    public override bool Counts => true;

    private string[] Addresses => _cluster.Addresses;

    public override string FolderOf(int member) => _cluster.FolderOf(member);

    public override ServerProcess Start(int member, IReadOnlyDictionary<string, string> environment) =>
        _cluster.Start(member, environment: environment);

    public override async Task ReadyAsync()
    {
        await _cluster.UntilReadyAsync();
        await _cluster.DisconnectAsync();
    }

    public override Task<int> MasterAsync() => Task.FromResult(0);

    /// <summary>Replaces a member with a node on a new port, which the cluster treats as a different address.</summary>
    public override async Task RenewAsync(int member)
    {
        var old = Addresses[member];
        _cluster.ChangeAddress(member, $"{Network.Address(member)}:{++_lastPort}");
        await OrderAsync(member, new MemberRequest(MemberOrder.Replace, old, Addresses[member]));
    }

    public override Task PromoteAsync(int member) =>
        OrderAsync(member, new MemberRequest(MemberOrder.MoveMaster, Addresses[member], ""));

    public override Task AddBesideAsync(int member)
    {
        (_beside, _besideHost) = ($"{Network.Address(member)}:{++_lastPort}", member);
        _cluster.StartSpare(Members, _beside);
        return OrderAsync(member, new MemberRequest(MemberOrder.Add, "", _beside, 1));
    }

    public override Task RemoveAsync(int member, bool beside)
    {
        if (!beside)
            _removed.Add(member);
        return OrderAsync(member, new MemberRequest(MemberOrder.Remove, beside ? _beside : Addresses[member], ""));
    }

    /// <summary>Adds a removed node to the cluster again.</summary>
    public override Task ReplaceAsync(int member) =>
        _removed.Remove(member)
            ? OrderAsync(member, new MemberRequest(MemberOrder.Add, "", Addresses[member], 1))
            : Task.CompletedTask;

    // Sends a membership command to a member other than the one being changed. The cluster completes the change automatically.
    private async Task OrderAsync(int about, MemberRequest order)
    {
        await using var client = await ConnectAsync();
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(100))
        {
            var reply = await client.Nodes.OrderAsync(Addresses[about == 1 ? 2 : 1], order, TimeSpan.FromSeconds(10));
            if (reply.Done)
                return;
            // The cluster refuses a command while the previous change waits for a node that is still starting.
            if (reply.IsUnknown || clock.Elapsed > Patience)
                throw new InvalidOperationException(reply.Message);
        }
    }

    public override ILabClient ClientOf(int member) => new RespLabClient(Network.Address(member), RespPort);

    public override async Task<ILabClient> ClientOfAllAsync() => new LibraryLabClient(await ConnectAsync());

    /// <summary>Connects a library client that can use every node.</summary>
    public Task<FirecloudClient> ConnectAsync() =>
        FirecloudClient.ConnectAsync(Addresses, new FirecloudClientOptions { Secret = Secret, ConnectTimeout = Patience });

    /// <summary>Returns the start information for a process that competes for the test lock.</summary>
    public ProcessStartInfo LockHolder(int seed) => Lab.LockHolder.Start(seed, Addresses, Secret);

    public override async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        await base.DisposeAsync();
    }
}
