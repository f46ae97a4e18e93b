using System.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Decides which commands of one Redis Cluster connection are redirected. The node executes all others.</summary>
internal sealed class ClusterRedirects
{
    public const string ErrorPrefix = "MOVED ";

    // The redirects of these shards continue while their primary changes. Otherwise, a forwarded write could overtake an earlier
    // one that the client has yet to resend.
    private BitArray? _redirectedShards;
    private ClusterTopology? _topology;
    private long _nowMs;

    /// <summary>Gets or sets a value indicating whether the client has sent READONLY.</summary>
    public bool ReadsFromReplicas { get; set; }

    /// <summary>Fixes the topology and the time for the commands that have arrived together.</summary>
    public void BeginBatch(ClusterTopology topology, long nowMs)
    {
        _topology = topology;
        _nowMs = nowMs;
    }

    /// <summary>Returns the MOVED error for a command, or null if this node executes the command.</summary>
    /// <param name="spec">The definition of the command.</param>
    /// <param name="arguments">The command name followed by its arguments.</param>
    /// <param name="isWatching">
    /// True if the connection watches keys. Clients would repeat a redirected transaction without its WATCH.
    /// </param>
    public string? GetError(CommandSpec spec, byte[][] arguments, bool isWatching)
    {
        if (spec.Keys.GetFirstKey(arguments) is not { } key)
            return null;
        var topology = _topology!;
        var hashSlot = HashSlots.Compute(key);
        var shard = HashSlots.ToShard(hashSlot, topology.ShardCount);
        var cell = topology.GetCell(shard);
        if (cell == topology.LocalCell && topology.IsPrimary)
        {
            _redirectedShards?.Set(shard, false);
            return null;
        }
        if (cell == topology.LocalCell && ReadsFromReplicas && (spec.Flags & CommandFlags.ReadOnly) != 0)
            return null;
        if (_redirectedShards?[shard] != true && (isWatching || !topology.MayRedirect(shard, _nowMs)))
            return null;
        _redirectedShards ??= new BitArray(topology.ShardCount);
        _redirectedShards[shard] = true;
        return $"{ErrorPrefix}{hashSlot} {cell.Primary}";
    }
}
