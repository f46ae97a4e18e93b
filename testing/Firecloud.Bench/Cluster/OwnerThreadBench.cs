// Measures the maximum throughput of a shard owner's single dispatcher thread. Additional cores do not raise this limit.
//
// The state machines and codecs of one client and four nodes run on one thread, without sockets, encryption or disks. The time
// spent in the coordinator and in its local replica is measured separately.
using System.CommandLine;
using System.Diagnostics;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;

namespace Firecloud.Bench.Cluster;

internal sealed class OwnerThreadBench
{
    private const int Rounds = 5;
    private static readonly TimeSpan RunDuration = TimeSpan.FromSeconds(1);

    private readonly Dataset _data = new(new Workload().Bytes);
    private readonly Stopwatch _ownerTime = new();
    private readonly Stopwatch _replicaTime = new();
    private readonly Codec _codec;
    private readonly Gateway _client;
    private readonly Coordinator _owner;
    private readonly Acceptor[] _replicas;
    private ulong _serial;

    private OwnerThreadBench()
    {
        var hocon =
            "firecloud.node = 0\nfirecloud.members = [\"a:1\", \"b:1\", \"c:1\", \"d:1\"]\nfirecloud.storage.kind = memory";
        var settings = NodeSettings.From(FirecloudNode.SystemConfig(ConfigurationFactory.ParseString(hocon)));
        var (cluster, members) = (settings.Configuration, settings.Configuration.Members.Count);
        var limits = new CoordinatorLimits(settings.Gateway, settings.Proposer, settings.MaxGateways, settings.FrameSize);
        _codec = new Codec(members, cluster.Shards);
        _client = new Gateway(cluster, -1, 1, settings.Gateway, Random.Shared);
        _owner = new Coordinator(cluster, 0, 2, limits, Random.Shared) { IsReady = true };
        _replicas =
        [
            .. Enumerable
                .Range(0, members)
                .Select(i => new Acceptor(new MemoryRecordStore(cluster.Shards, members), i, cluster.Epoch)),
        ];
    }

    public static Command Command()
    {
        var command = new Command(
            "lane",
            "Measure the maximum throughput of one shard owner thread, excluding network and disk."
        );
        command.SetAction(_ => Console.WriteLine(new OwnerThreadBench().Measure().ToText()));
        return command;
    }

    private Table Measure()
    {
        var table = new Table("workload", "coordinator, µs", "local replica, µs", "both on one thread, ops/s");
        foreach (var operation in (Operation[])[Operation.Put(_data.Value(0)), Operation.Get])
        {
            foreach (var batch in (int[])[1, 16, 256])
            {
                // The first half of the runs is a warm-up and is discarded.
                var runs = Enumerable.Range(0, 2 * Rounds).Select(_ => Measure(operation, batch)).ToArray()[Rounds..];
                table.Add(
                    $"{operation.Kind}, batch size {batch}",
                    Spread.FromValues(runs.Select(r => r.OwnerMicros)).DisplayText,
                    Spread.FromValues(runs.Select(r => r.ReplicaMicros)).DisplayText,
                    Spread.FromValues(runs.Select(r => 1e6 / (r.OwnerMicros + r.ReplicaMicros))).DisplayText
                );
            }
        }
        return table;
    }

    private (double OwnerMicros, double ReplicaMicros) Measure(Operation operation, int batch)
    {
        _ownerTime.Reset();
        _replicaTime.Reset();
        var (done, keys) = (0, new Workload().Keys);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < RunDuration; done += batch)
        {
            for (var i = 0; i < batch; i++)
                _client.Submit(new MustSucceedRequest(new Key(_data.Key(Random.Shared.Next(keys))), operation));
            while (_client.Queue.Count > 0)
                Serve(_codec.Encode(new RequestBatch(1, ++_serial, _client.TakeBatch(0, nowMs: 0))));
        }
        return (_ownerTime.Elapsed.TotalMicroseconds / done, _replicaTime.Elapsed.TotalMicroseconds / done);
    }

    private void Serve(byte[] requests)
    {
        _ownerTime.Start();
        _owner.Wake(Environment.TickCount64);
        _owner.OnRequests(
            (RequestBatch)_codec.Decode(requests),
            new ReplyTarget(this),
            new Requester(null, null, IsTrusted: true)
        );
        while (_owner.Flush() is var output && output.ToReplicas.Count + output.ToGateway.Count > 0)
        {
            foreach (var (members, request) in output.ToReplicas)
                SendToReplicas(members, request);
            foreach (var (_, batch) in output.ToGateway)
            {
                var frame = _codec.EncodeToSpan(batch);
                _ownerTime.Stop();
                foreach (var reply in ((ReplyBatch)_codec.Decode(frame)).Replies)
                    _client.OnReply(0, reply);
                _ownerTime.Start();
            }
        }
        _ownerTime.Stop();
    }

    private void SendToReplicas(MemberSet members, ReplicaRequest request)
    {
        // The result is unused. The request is encoded only so that the encoding time is measured.
        _codec.EncodeToSpan(request);
        for (var i = 0; i < _replicas.Length; i++)
        {
            if (!members.Contains(i))
                continue;
            _ownerTime.Stop();
            if (i == 0)
                _replicaTime.Start();
            var response = _replicas[i].Handle(request)!;
            _replicaTime.Stop();
            var frame = _codec.EncodeToSpan(response);
            _ownerTime.Start();
            _owner.Proposer.OnResponse(i == 0 ? response : (ReplicaResponse)_codec.Decode(frame));
        }
    }

    private sealed class MustSucceedRequest(Key key, Operation operation) : PendingRequest(key, operation, int.MaxValue)
    {
        public override void Complete(in OperationResult result) =>
            Firecloud.Protocol.Model.Invariant.That(result.Kind == ResultKind.Done);
    }
}
