// Measures the maximum throughput of a shard owner's single dispatcher thread, a limit that additional cores do not raise.
//
// The state machines and codecs of one client and four nodes run on one thread, without sockets, encryption or disks. The time of
// the coordinator and of its local replica is measured separately.
using System.CommandLine;
using System.Diagnostics;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Storage;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Bench.Cluster;

internal sealed class LaneBench
{
    private const int Rounds = 5;
    private static readonly TimeSpan Run = TimeSpan.FromSeconds(1);

    private readonly Dataset _data = new(new Workload().Bytes);
    private readonly Stopwatch _ofOwner = new();
    private readonly Stopwatch _ofReplica = new();
    private readonly Codec _codec;
    private readonly Gateway _client;
    private readonly Coordinator _owner;
    private readonly Acceptor[] _replicas;
    private ulong _serial;

    private LaneBench()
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
        var command = new Command("lane", "Measure the maximum throughput of one shard owner thread, excluding network and disk.");
        command.SetAction(_ => Console.WriteLine(new LaneBench().Measure().ToText()));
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
                    Spread.Of(runs.Select(r => r.OwnerMicros)).Shown,
                    Spread.Of(runs.Select(r => r.ReplicaMicros)).Shown,
                    Spread.Of(runs.Select(r => 1e6 / (r.OwnerMicros + r.ReplicaMicros))).Shown
                );
            }
        }
        return table;
    }

    private (double OwnerMicros, double ReplicaMicros) Measure(Operation operation, int batch)
    {
        _ofOwner.Reset();
        _ofReplica.Reset();
        var (done, keys) = (0, new Workload().Keys);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < Run; done += batch)
        {
            for (var i = 0; i < batch; i++)
                _client.Submit(new Checked(new Key(_data.Key(Random.Shared.Next(keys))), operation));
            while (_client.Pending > 0)
                Serve(_codec.Encode(new RequestBatch(1, ++_serial, _client.Take(0))));
        }
        return (_ofOwner.Elapsed.TotalMicroseconds / done, _ofReplica.Elapsed.TotalMicroseconds / done);
    }

    private void Serve(byte[] requests)
    {
        _ofOwner.Start();
        _owner.Wake(Environment.TickCount64);
        _owner.OnRequests((RequestBatch)_codec.Decode(requests), this, new Requester(null, null, IsTrusted: true));
        while (_owner.Flush() is var output && output.ToReplicas.Count + output.ToGateway.Count > 0)
        {
            foreach (var (members, request) in output.ToReplicas)
                Ask(members, request);
            foreach (var (_, batch) in output.ToGateway)
            {
                var frame = _codec.EncodeToSpan(batch);
                _ofOwner.Stop();
                foreach (var reply in ((ReplyBatch)_codec.Decode(frame)).Replies)
                    _client.OnReply(0, reply);
                _ofOwner.Start();
            }
        }
        _ofOwner.Stop();
    }

    private void Ask(uint members, ReplicaRequest request)
    {
        // The result is unused. The request is encoded only so that the encoding time is measured.
        _codec.EncodeToSpan(request);
        for (var i = 0; i < _replicas.Length; i++)
        {
            if ((members >> i & 1) == 0)
                continue;
            _ofOwner.Stop();
            if (i == 0)
                _ofReplica.Start();
            var answer = _replicas[i].Handle(request)!;
            _ofReplica.Stop();
            var frame = _codec.EncodeToSpan(answer);
            _ofOwner.Start();
            _owner.Proposer.OnAnswer(i == 0 ? answer : (ReplicaAnswer)_codec.Decode(frame));
        }
    }

    private sealed class Checked(Key key, Operation operation) : PendingRequest(key, operation, int.MaxValue)
    {
        public override void Complete(in OperationResult result) => Protocol.Invariant.That(result.Kind == ResultKind.Done);
    }
}
