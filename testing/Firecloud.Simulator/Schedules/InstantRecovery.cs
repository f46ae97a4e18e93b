using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;

namespace Firecloud.Simulator.Schedules;

/// <summary>Restores a node's state directly from other nodes without sending messages. Used by scripted schedules.</summary>
internal static class InstantRecovery
{
    /// <summary>
    /// Puts the node into the state that the recovery protocol would produce with the given members as sources.
    /// </summary>
    public static void Run(SimNode node, IReadOnlyList<SimNode> others, IEnumerable<Key> keys, Rules rules)
    {
        var incarnation = others.Max(n => n.Store.CrashVector[node.Id]) + 1;
        foreach (var other in others)
        {
            other.Store.CrashVector = other.Store.CrashVector.WithIncarnation(node.Id, incarnation);
            other.SyncImmediately();
        }
        var crashVector = node.Store.CrashVector.WithIncarnation(node.Id, incarnation);
        foreach (var other in others)
            crashVector = crashVector.Merge(other.Store.CrashVector);
        node.Store.CrashVector = crashVector;
        for (var shard = 0; shard < node.Configuration.Shards; shard++)
        {
            var promised = others.Max(n => n.Store.GetPromised(shard));
            node.Store.RaisePromised(shard, promised);
            foreach (var other in others)
                node.Store.RaisePurgeWatermark(shard, other.Store.GetPurgeWatermark(shard));
        }
        foreach (var key in keys)
            CopyRecord(node, rules, key, others);
        node.MarkStateComplete();
    }

    private static void CopyRecord(SimNode node, Rules rules, Key key, IReadOnlyList<SimNode> others)
    {
        var shard = key.Shard(node.Configuration.Shards);
        var newest = Record.None;
        foreach (var other in others)
        {
            var record = other.Store.Get(shard, key).Record;
            if (record.Version > newest.Version)
                newest = record;
        }
        if (!newest.Exists)
            return;
        var acceptedBy = others.Where(n =>
            n.Store.Get(shard, key) is { IsUnaccepted: false } s && s.Record.Version == newest.Version
        );
        if (rules.Ballots is not CopyWithoutPromise)
            node.Store.RaisePromised(shard, newest.Version.Ballot);
        var isUnaccepted = !node.Configuration.Votes.IsQuorum([.. acceptedBy.Select(n => n.Id)]);
        node.Store.Replace(shard, key, node.Store.GetMetadata(shard, key), new StoredRecord(newest, isUnaccepted));
    }
}
