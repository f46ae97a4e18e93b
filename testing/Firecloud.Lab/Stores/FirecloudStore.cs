using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Protocol.Wire;

namespace Firecloud.Lab;

/// <summary>
/// Nodes of Firecloud.Host, sealed, on disk, with default settings. Clients of one node speak the Redis protocol.
/// </summary>
internal sealed class FirecloudStore : LabStore
{
    private const int Port = 8808;
    private const int RespPort = 7379;
    private const string Secret = "jMSOQGSr2yG8UNaA3x7tiR7sedN_TyKY36McuiYsEY4";

    private readonly string[] _addresses;
    private readonly string _more;
    private readonly HashSet<int> _removed = [];
    private int _lastPort = Port;
    private string _beside = "";

    public FirecloudStore(LabNetwork network, int members, string? settings)
        : base(network, members)
    {
        Votes = members == 4 ? [2, 1, 1, 1] : [.. Enumerable.Repeat(1, members)];
        _addresses = [.. Enumerable.Range(0, members).Select(i => $"{network.Address(i)}:{Port}")];
        _more = settings is null ? "" : $"include \"{settings}\"\n";
        for (var i = 0; i < members; i++)
            File.WriteAllText(ConfigFile(i), Settings(i) + _more);
    }

    public override IReadOnlyList<int> Votes { get; }

    public override bool Counts => true;

    public override ProcessStartInfo Start(int member) =>
        Network.Inside(member, "dotnet", Command.HostDll, "--config", ConfigFile(member));

    public override async Task ReadyAsync()
    {
        await using var client = await ConnectAsync();
        var clock = Stopwatch.StartNew();
        var missing = "";
        while (clock.Elapsed < Patience)
        {
            missing = "";
            foreach (var address in _addresses)
            {
                try
                {
                    var status = await client.StatusAsync(address, TimeSpan.FromSeconds(1));
                    if (!status.Members.All(m => m is { Reachable: true, Voting: true }))
                        missing = $"{address} does not see every member vote.";
                }
                catch (FirecloudException e)
                {
                    missing = e.Message;
                }
            }
            if (missing.Length == 0)
                return;
            await Task.Delay(50);
        }
        throw new TimeoutException(missing);
    }

    public override Task<int> MasterAsync() => Task.FromResult(0);

    /// <summary>The machine has another port: that is another address, too.</summary>
    public override async Task RenewAsync(int member)
    {
        var old = _addresses[member];
        _addresses[member] = $"{Network.Address(member)}:{++_lastPort}";
        File.WriteAllText(ConfigFile(member), Settings(member) + _more);
        await OrderAsync(member, new MemberRequest(MemberOrder.Replace, old, _addresses[member]));
    }

    public override Task PromoteAsync(int member) =>
        OrderAsync(member, new MemberRequest(MemberOrder.MoveMaster, _addresses[member], ""));

    public override ProcessStartInfo StartBeside(int member)
    {
        _beside = $"{Network.Address(member)}:{++_lastPort}";
        var (file, folder) = (Path.Combine(Network.Slot.Folder, "beside.conf"), Path.Combine(Network.Slot.Folder, "beside"));
        File.WriteAllText(
            file,
            $$"""
            akka.remote.firecloud-udp.secrets = ["{{Secret}}"]
            firecloud {
              node = {{Members}}
              members = [{{string.Join(", ", _addresses.Append(_beside).Select(a => $"\"{a}\""))}}]
              votes = [{{string.Join(", ", Votes.Append(1))}}]
              storage.folder = "{{folder}}"
            }
            """
        );
        return Network.Inside(member, "dotnet", Command.HostDll, "--config", file);
    }

    public override Task AddBesideAsync(int member) => OrderAsync(member, new MemberRequest(MemberOrder.Add, "", _beside, 1));

    public override Task RemoveAsync(int member, bool beside)
    {
        if (!beside)
            _removed.Add(member);
        return OrderAsync(member, new MemberRequest(MemberOrder.Remove, beside ? _beside : _addresses[member], ""));
    }

    /// <summary>Who was removed becomes a member again.</summary>
    public override Task ReplaceAsync(int member) =>
        _removed.Remove(member)
            ? OrderAsync(member, new MemberRequest(MemberOrder.Add, "", _addresses[member], 1))
            : Task.CompletedTask;

    // At another member than the one that it is about. The cluster goes on by itself.
    private async Task OrderAsync(int about, MemberRequest order)
    {
        await using var client = await ConnectAsync();
        var reply = await client.Nodes.OrderAsync(_addresses[about == 1 ? 2 : 1], order, TimeSpan.FromSeconds(10));
        if (!reply.Done)
            throw new InvalidOperationException(reply.Message);
    }

    public override ILabClient ClientOf(int member) => new RespLabClient(Network.Address(member), RespPort);

    public override async Task<ILabClient> ClientOfAllAsync() => new LibraryLabClient(await ConnectAsync());

    /// <summary>A client of all nodes.</summary>
    public Task<FirecloudClient> ConnectAsync() =>
        FirecloudClient.ConnectAsync(_addresses, new FirecloudClientOptions { Secret = Secret, ConnectTimeout = Patience });

    /// <summary>How to start one who wants a lock.</summary>
    public ProcessStartInfo LockHolder(int seed) => Lab.LockHolder.Start(seed, _addresses, Secret);

    private string ConfigFile(int member) => Path.Combine(Network.Slot.Folder, $"node-{member}.conf");

    private string Settings(int member) =>
        $$"""
            akka.remote.firecloud-udp.secrets = ["{{Secret}}"]
            firecloud {
              node = {{member}}
              members = [{{string.Join(", ", _addresses.Select(a => $"\"{a}\""))}}]
              votes = [{{string.Join(", ", Votes)}}]
              storage.folder = "{{FolderOf(member)}}"
              anonymous-access = admin
              resp {
                listen = "{{Network.Address(member)}}:{{RespPort}}"
                protected-mode = off
              }
            }

            """;
}
