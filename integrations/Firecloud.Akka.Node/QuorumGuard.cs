using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Client;

namespace Firecloud.Hosting;

/// <summary>
/// Delays stopping an embedded Firecloud node after Akka.Cluster has downed its application. The split brain resolver is unaware
/// of Firecloud's quorum, so it can down nodes whose votes the surviving side still needs.
/// </summary>
internal static class QuorumGuard
{
    private const string LockName = "firecloud-downed-node";

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(5);

    // Downed nodes take turns to stop by acquiring a lock. A stopping node lets its lease expire instead of releasing the lock,
    // so that the next holder no longer counts the stopped node's votes.
    private static readonly LockOptions Turn = new() { Lease = TimeSpan.FromSeconds(3) };

    /// <summary>
    /// Waits until the node can stop without causing a loss of quorum, the maximum delay has passed, or the token is cancelled.
    /// </summary>
    public static async Task WaitUntilNodeMayStopAsync(FirecloudNode node, TimeSpan maxDelay, CancellationToken hostStopping)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(hostStopping);
        deadline.CancelAfter(maxDelay);
        var client = FirecloudClient.For(node.System);
        for (var attempt = 0; !deadline.IsCancellationRequested && !node.System.WhenTerminated.IsCompleted; attempt++)
        {
            try
            {
                if (await MayStopAsync(node, client, deadline.Token).ConfigureAwait(false))
                    return;
            }
            catch (Exception e) when (e is FirecloudException or AskTimeoutException or OperationCanceledException)
            {
                // Ignore the error. If the quorum has been lost, the next attempt detects that.
            }
            if (attempt == 0)
            {
                node.System.Log.Warning(
                    "F402 Akka.Cluster has downed the application. The node keeps running until the other members have a quorum "
                        + "without it, for at most {0} (akka.firecloud.max-downed-delay).",
                    maxDelay
                );
            }
            await Task.Delay(PollInterval, deadline.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private static async Task<bool> MayStopAsync(FirecloudNode node, FirecloudClient client, CancellationToken cancellationToken)
    {
        var quorum = node.Configuration.Votes.Quorum;
        var votes = await CountVotesAsync(node).ConfigureAwait(false);
        // Waiting is useless if the node is not part of a quorum, or if every quorum contains the node.
        if (votes.Own + votes.UsableOthers < quorum || votes.AllOthers < quorum)
            return true;
        if (votes.UsableOthers < quorum)
            return false;
        // Decide under a lock. Otherwise, two nodes that were downed together could both stop, each counting on the other's votes
        // to keep the quorum.
        if (await client.TryLockAsync(LockName, Turn, cancellationToken).ConfigureAwait(false) is not { } turn)
            return false;
        var mayStop = false;
        try
        {
            var current = await CountVotesAsync(node).ConfigureAwait(false);
            mayStop = current.UsableOthers >= quorum;
            return mayStop;
        }
        finally
        {
            if (!mayStop)
                await turn.DisposeAsync().ConfigureAwait(false);
        }
    }

    private static async Task<(int Own, int UsableOthers, int AllOthers)> CountVotesAsync(FirecloudNode node)
    {
        var status = await node.StatusAsync(StatusTimeout).ConfigureAwait(false);
        var others = status.Members.Where(member => member.Node != status.Node).ToList();
        return (
            status.Members.Where(member => member.Node == status.Node && member.Voting).Sum(member => member.Votes),
            others.Where(member => member.Reachable && member.Voting).Sum(member => member.Votes),
            others.Sum(member => member.Votes)
        );
    }
}
