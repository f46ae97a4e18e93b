using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>Restores a node's state directly from other nodes without sending messages. Used by scripted schedules.</summary>
internal static class InstantRecovery
{
    /// <summary>
    /// Puts the node into the state that the recovery protocol would produce with the given members as sources.
    /// </summary>
    public static void Run(SimNode node, IReadOnlyList<SimNode> others, IEnumerable<Key> keys, Rules rules)
    {
        var life = others.Max(n => n.Store.Lives[node.Id]) + 1;
        foreach (var other in others)
        {
            other.Store.Lives = other.Store.Lives.Raised(node.Id, life);
            other.SyncAtOnce();
        }
        var lives = node.Store.Lives.Raised(node.Id, life);
        foreach (var other in others)
            lives = lives.Merged(other.Store.Lives);
        node.Store.Lives = lives;
        for (var shard = 0; shard < node.Configuration.Shards; shard++)
        {
            var promised = others.Max(n => n.Store.GetPromised(shard));
            node.Store.RaisePromised(shard, promised);
            foreach (var other in others)
                node.Store.RaiseDropped(shard, other.Store.GetDropped(shard));
        }
        foreach (var key in keys)
            Take(node, rules, key, others);
        node.HasMemoryAgain();
    }

    private static void Take(SimNode node, Rules rules, Key key, IReadOnlyList<SimNode> others)
    {
        var shard = key.Shard(node.Configuration.Shards);
        var newest = Record.None;
        foreach (var other in others)
        {
            var record = other.Store.Get(shard, key).Record;
            if (record.Version > newest.Version)
                newest = record;
        }
        if (!newest.Held)
            return;
        var holders = others.Where(n => n.Store.Get(shard, key) is { Heard: false } s && s.Record.Version == newest.Version);
        if (rules.HearingPromises)
            node.Store.RaisePromised(shard, newest.Version.Ballot);
        var heard = !node.Configuration.Votes.IsQuorum(holders.Aggregate(0u, (mask, n) => mask | 1u << n.Id));
        node.Store.Replace(shard, key, node.Store.GetFacts(shard, key), new StoredRecord(newest, heard));
    }
}
