using System.Diagnostics;
using System.Globalization;
using Etcdserverpb;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Stores;

/// <summary>Runs etcd members with the default settings (heartbeat interval 100 ms, election timeout 1 s).</summary>
internal sealed class EtcdStore(LabNetwork network, int members) : LabStore(network, members)
{
    private const int ClientPort = 2379;
    private static readonly TimeSpan AdminTimeout = TimeSpan.FromSeconds(5);

    private readonly HashSet<int> _replaced = [];

    public override IReadOnlyList<int> Votes { get; } = [.. Enumerable.Repeat(1, members)];

    public override bool SupportsIncrement => false;

    private static DateTime AdminDeadline => DateTime.UtcNow + AdminTimeout;

    public override ServerProcess Start(int member, IReadOnlyDictionary<string, string> environment)
    {
        EtcdMember[] group = [.. Enumerable.Range(0, Members).Select(i => new EtcdMember(i, PeerUrl(i), ClientUrl(i)))];
        var state = _replaced.Contains(member) ? "existing" : "new";
        var command = Command.Program(
            "etcd",
            group[member].Arguments(group, GetDataDirectory(member), "--log-level", "warn", "--initial-cluster-state", state)
        );
        return ServerProcess.Start(Network.Wrap(member, command).WithEnvironment(environment));
    }

    // The etcd documentation requires a member that lost its data to be removed and then added as a new member.
    public override async Task PrepareRejoinAsync(int member)
    {
        using var other = new EtcdEndpoint(ClientUrl((member + 1) % Members));
        var list = await other.Client.MemberListAsync(new MemberListRequest(), deadline: AdminDeadline);
        var id = list.Members.Single(m => m.Name == Name(member)).ID;
        await other.Client.MemberRemoveAsync(new MemberRemoveRequest { ID = id }, deadline: AdminDeadline);
        await other.Client.MemberAddAsync(new MemberAddRequest { PeerURLs = { PeerUrl(member) } }, deadline: AdminDeadline);
        _replaced.Add(member);
    }

    public override async Task WaitUntilReadyAsync()
    {
        var clock = Stopwatch.StartNew();
        for (var member = 0; member < Members; member++)
        {
            await using var client = CreateNodeClient(member);
            while (true)
            {
                var result = await client.RunAsync(
                    TestSupport.Checker.Operation.Put(0, $"ready{member}", "1"),
                    TimeSpan.FromSeconds(2)
                );
                if (result.Error is null)
                    break;
                if (clock.Elapsed > ReadyTimeout)
                    throw new TimeoutException($"The etcd member at {ClientUrl(member)} did not start serving: {result.Error}.");
                await Task.Delay(50);
            }
        }
    }

    public override async Task<int> GetMasterAsync()
    {
        for (var member = 0; member < Members; member++)
        {
            using var endpoint = new EtcdEndpoint(ClientUrl(member));
            var status = await endpoint.Client.StatusAsync(new StatusRequest(), deadline: AdminDeadline);
            if (status.Header.MemberId == status.Leader)
                return member;
        }
        throw new InvalidOperationException("No etcd member reports that it is the leader.");
    }

    public override async Task<StoreEvents> ReadEventsAsync(IReadOnlyList<ServerProcess> nodes)
    {
        var pages = await ReadMetricsAsync(ClientPort);
        return new StoreEvents { OwnerChanges = pages.Max(page => ParseCounter(page, "etcd_server_leader_changes_seen_total")) };
    }

    public override ILabClient CreateNodeClient(int member) => new EtcdLabClient([ClientUrl(member)]);

    public override Task<ILabClient> CreateClusterClientAsync() =>
        Task.FromResult<ILabClient>(new EtcdLabClient([.. Enumerable.Range(0, Members).Select(ClientUrl)]));

    private static string Name(int member) => string.Create(CultureInfo.InvariantCulture, $"m{member}");

    private string PeerUrl(int member) => $"http://{Network.Address(member)}:2380";

    private string ClientUrl(int member) => $"http://{Network.Address(member)}:{ClientPort}";
}
