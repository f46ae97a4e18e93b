using Etcdserverpb;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores.Etcd;
using Firecloud.TestSupport.Processes;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Firecloud.Bench.Bulk;

/// <summary>Runs the bulk operations on three etcd members.</summary>
internal sealed class EtcdBulkStore(string directory, BulkOptions options) : BulkStore(directory, options)
{
    // A transaction must stay within etcd's default limits.
    private const int MaxBatchKeys = 128;
    private const int MaxBatchBytes = 1 << 20;

    private static readonly ByteString RangeStart = ByteString.CopyFromUtf8(Prefix);
    private static readonly ByteString RangeEnd = ByteString.CopyFromUtf8(Prefix + '~');

    private readonly EtcdMember[] _members = EtcdMember.CreateCluster(EtcdServers.MemberCount);

    // The member that was started last, whose data is verified.
    private EtcdMember? _newest;

    public override async Task<Sample> RecoverAsync()
    {
        await CopyLoadedDataAsync();
        var lost = _members[^1];
        Directory.Delete(GetDataDirectory(lost), recursive: true);
        await StartAsync(_members[..^1], "--strict-reconfig-check=false");
        using var channel = GrpcChannel.ForAddress(_members[0].ClientUrl);
        var cluster = new Cluster.ClusterClient(channel);
        var id = (await cluster.MemberListAsync(new MemberListRequest())).Members.Single(m => m.Name == lost.Name).ID;
        await cluster.MemberRemoveAsync(new MemberRemoveRequest { ID = id });
        await cluster.MemberAddAsync(new MemberAddRequest { PeerURLs = { lost.PeerUrl } });
        await SettleAsync();
        Start(lost, _members, "--initial-cluster-state=existing");
        var sample = await MeasureAsync(Options.Keys, Options.Limit, stop => UntilLastKeyAsync(exists: true, stop));
        await VerifyAsync(Options.Keys);
        return sample;
    }

    public override async Task<Sample> DeletePrefixAsync()
    {
        await CopyLoadedDataAsync();
        await StartAsync();
        using var channel = GrpcChannel.ForAddress(_newest!.ClientUrl);
        var sample = await MeasureAsync(Options.Keys, Options.Limit, async stop =>
        {
            try
            {
                var request = new DeleteRangeRequest { Key = RangeStart, RangeEnd = RangeEnd };
                await new KV.KVClient(channel).DeleteRangeAsync(request, cancellationToken: stop);
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.Unknown)
            {
                // etcd reports a timeout after seven seconds, but completes the deletion.
                await UntilLastKeyAsync(exists: false, stop);
            }
        });
        await VerifyAsync(Options.Keys, isDeleted: _ => true);
        return sample;
    }

    protected override Task StartAsync() => StartAsync(_members);

    protected override async Task LoadAsync()
    {
        // Lower the snapshot threshold, because batched writes create too few Raft log entries to reach the default. Without a
        // snapshot, a new member would replay the whole log, which is slower than receiving the database file.
        await StartAsync(_members, "--snapshot-count=50");
        using var channel = GrpcChannel.ForAddress(_members[0].ClientUrl);
        var batches = Enumerable.Range(0, Options.Keys).Chunk(Math.Min(MaxBatchKeys, MaxBatchBytes / Data.Bytes));
        await Parallel.ForEachAsync(batches, new ParallelOptions { MaxDegreeOfParallelism = 8 }, async (keys, stop) =>
        {
            var request = new TxnRequest { Success = { keys.Select(key => new RequestOp { RequestPut = CreatePut(key) }) } };
            await new KV.KVClient(channel).TxnAsync(request, cancellationToken: stop);
        });
        await UntilServingAsync(_members);

        PutRequest CreatePut(int key) =>
            new() { Key = ByteString.CopyFrom(Data.Key(key)), Value = ByteString.CopyFrom(Data.Value(key)) };
    }

    protected override Task WriteBackupAsync() =>
        RunCommandAsync(Command.Program("etcdctl", "--endpoints", _members[0].ClientUrl, "snapshot", "save", BackupFile));

    // Measures only one member, because in production each member restores the backup independently on its own machine.
    protected override Task<Sample> RestoreBackupAsync() => MeasureAsync(Options.Keys, Options.Limit, async stop =>
        {
            var member = _members[0];
            string[] identity =
            [
                $"--name={member.Name}",
                $"--data-dir={GetDataDirectory(member)}",
                $"--initial-cluster={member.Name}={member.PeerUrl}",
                $"--initial-advertise-peer-urls={member.PeerUrl}",
            ];
            var tool = Command.IsInstalled("etcdutl") ? "etcdutl" : "etcdctl";
            await RunCommandAsync(Command.Program(tool, ["snapshot", "restore", BackupFile, .. identity]));
            Start(member, [member]);
            await UntilLastKeyAsync(exists: true, stop);
        });

    protected override async Task<long> CountKeysAsync() =>
        (
            await ReadAsync(
                _newest!,
                new RangeRequest
                {
                    Key = RangeStart,
                    RangeEnd = RangeEnd,
                    CountOnly = true,
                }
            )
        ).Count;

    protected override async Task<byte[]?> GetAsync(int key) =>
        (await ReadAsync(_newest!, CreateLocalGet(key))).Kvs.SingleOrDefault()?.Value.ToByteArray();

    // Each read opens its own gRPC channel, because a shared channel's reconnect backoff would inflate etcd's measured time.
    private static async Task<RangeResponse> ReadAsync(EtcdMember member, RangeRequest request, CancellationToken stop = default)
    {
        using var channel = GrpcChannel.ForAddress(member.ClientUrl);
        return await new KV.KVClient(channel).RangeAsync(
            request,
            deadline: DateTime.UtcNow.AddMinutes(2),
            cancellationToken: stop
        );
    }

    private RangeRequest CreateLocalGet(int key) => new() { Key = ByteString.CopyFrom(Data.Key(key)), Serializable = true };

    private string GetDataDirectory(EtcdMember member) => Path.Combine(RunDirectory, member.Name);

    private void Start(EtcdMember member, EtcdMember[] cluster, params string[] flags)
    {
        var arguments = member.Arguments(cluster, GetDataDirectory(member), [.. EtcdServers.Flags, .. flags]);
        AddServer(ServerProcess.Start(Command.Program("etcd", arguments)));
        _newest = member;
    }

    private async Task StartAsync(EtcdMember[] members, params string[] flags)
    {
        foreach (var member in members)
            Start(member, _members, flags);
        await UntilServingAsync(members);
        await SettleAsync();
    }

    private async Task UntilServingAsync(EtcdMember[] members)
    {
        foreach (var member in members)
            await Readiness.WaitAsync("etcd", Servers, async () =>
                await ReadAsync(member, new() { Key = RangeStart }) is not null
            );
    }

    private async Task UntilLastKeyAsync(bool exists, CancellationToken stop)
    {
        while (true)
        {
            try
            {
                if ((await ReadAsync(_newest!, CreateLocalGet(Options.Keys - 1), stop)).Kvs.Count == (exists ? 1 : 0))
                    return;
            }
            catch (RpcException)
            {
                // The member is still starting.
            }
            await Task.Delay(PollInterval, stop);
        }
    }
}
