using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Server.Kv739;

namespace Firecloud.Host.Startup;

/// <summary>
/// Sends a node one request of each kind before the node reports that it is ready. Without this warm-up, the first client
/// requests would run code for the first time and could take up to 100 ms, which exceeds the timeout of some clients.
/// </summary>
internal static class WarmUp
{
    private const int TimeoutMs = 2000;
    private const int PollIntervalMs = 100;
    private const long TimeToLiveMs = 1000;

    /// <summary>
    /// Runs the warm-up requests. A request is retried only while the node's own cell has no quorum or is not ready, so that the
    /// readiness of the node does not depend on another cell.
    /// </summary>
    public static async Task RunAsync(FirecloudNode node)
    {
        var isEnabled = !node.Settings.IsDevelopment;
        if (isEnabled)
            PromoteStartupObjects();
        var placement = node.Configuration.Placement;
        var shard = placement.Map.GetShards(placement.Cell).FirstOrDefault();
        var key = ReservedKeys.CreateInHashSlot(
            HashSlots.GetFirst(shard, placement.Map.Shards.Count),
            [.. "first "u8, (byte)node.Settings.Self]
        );
        var value = "1"u8.ToArray();
        Operation[] operations =
        [
            Operation.FromUpdate(Kv739Server.CreateClaim, value, TimeToLiveMs) with
            {
                ExpiresFromNow = true,
            },
            Operation.Put(value, returnsOld: true),
            Operation.Get,
            Operation.Delete(returnsOld: false),
        ];
        // If the warm-up is disabled, still send one write, so that the node waits for a quorum before it reports readiness.
        // Otherwise, Redis clients would be moved from one node to another during startup.
        foreach (var operation in isEnabled ? operations : operations[^1..])
        {
            while (
                await SubmitAsync(node, key, operation) is { Reason: RefusalCode.NoQuorum or RefusalCode.NotReady }
                && IsInOwnCell(node.Configuration, key)
            )
                await Task.Delay(PollIntervalMs);
        }
        var range = new RangeRequest(KeyInterval.All, 1, TimeoutMs) { WithValues = true, Extent = RangeExtent.Keys };
        if (isEnabled)
            await node.ReadRangeAsync(range, new Principal("warm-up", AccessLevel.Read, []), CancellationToken.None);
        await WaitForMembersAsync(node);
        node.IsWarmingUp = false;
    }

    // Moves the long-lived objects of the startup to the oldest generation before the node owns shards. Otherwise, the first
    // collections under load would copy them, and could pause the node until the other members fail over.
    private static void PromoteStartupObjects()
    {
        for (var generation = 0; generation < GC.MaxGeneration; generation++)
            GC.Collect();
    }

    // Waits for the other members to connect and announce their ballots. Otherwise, this node could execute client writes with
    // outdated ballots, and retries of those writes could end with unknown outcomes.
    private static async Task WaitForMembersAsync(FirecloudNode node)
    {
        try
        {
            for (var waitedMs = 0; waitedMs < TimeoutMs; waitedMs += PollIntervalMs)
            {
                var status = await node.StatusAsync(TimeSpan.FromMilliseconds(TimeoutMs));
                if (status.Members.All(member => member.Reachable))
                    return;
                await Task.Delay(PollIntervalMs);
            }
        }
        catch (AskTimeoutException)
        {
            // The wait has timed out, so continue without the remaining members.
        }
    }

    private static bool IsInOwnCell(Configuration configuration, Key key) =>
        configuration.Placement.Serves(key, key.Shard(configuration.Shards));

    private static Task<OperationResult> SubmitAsync(FirecloudNode node, Key key, Operation operation)
    {
        var call = new PendingCall(key, operation, TimeoutMs) { IsInternal = true };
        node.Submit(call);
        return call.Task;
    }
}
