using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Control;

/// <summary>Surveys the cluster periodically, and sends the commands that the <see cref="Balancer"/> plans.</summary>
/// <param name="settings">The settings of the control plane.</param>
/// <param name="queries">The helper that sends requests to data nodes.</param>
/// <param name="log">The log of the node.</param>
/// <param name="report">A callback that receives the current decision whenever it changes.</param>
internal sealed class BalancerRunner(ControlSettings settings, NodeQueries queries, ILoggingAdapter log, Action<string?> report)
{
    private readonly BalancerHistory _history = new(settings.ReplaceAfterMs, settings.MoveIntervalMs);
    private ClusterMap? _map;
    private string? _decision;

    /// <summary>Runs the balancer until the token is canceled. The task never fails.</summary>
    public async Task RunAsync(
        Func<ClusterMap> getMap,
        Func<IReadOnlyList<InventoryNode>> getInventory,
        CancellationToken cancellationToken
    )
    {
        log.Info("F263 The balancer now runs on this node.");
        while (!cancellationToken.IsCancellationRequested)
        {
            try
            {
                await RunRoundAsync(getMap, getInventory(), cancellationToken).ConfigureAwait(false);
            }
            catch (Exception e)
            {
                if (!cancellationToken.IsCancellationRequested)
                    Report($"The balancer has failed and will retry: {e.Message}");
            }
            await Task.Delay(settings.Interval, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        report(null);
    }

    private async Task RunRoundAsync(
        Func<ClusterMap> getMap,
        IReadOnlyList<InventoryNode> inventory,
        CancellationToken cancellationToken
    )
    {
        var map = Merge(getMap());
        var members = new BalancerSurvey(map, inventory, []).GetCellsToAsk().SelectMany(cell => cell.Members);
        var statuses = await queries.GetStatusesAsync(map, members, cancellationToken).ConfigureAwait(false);
        // Read the cluster map again, in case an operator paused the balancer while the statuses were being fetched.
        var survey = new BalancerSurvey(Merge(getMap()), inventory, statuses);
        _history.Observe(survey, TimeProvider.System.MonotonicMs());
        var plan = new Balancer(survey, _history).Plan();
        Report(plan.Decision);
        var commands = plan.Actions.Select(action =>
            queries.ExecuteAsync(
                survey.GetStatuses(action.Cell).First(status => status.Serving).Address,
                action.Command,
                cancellationToken
            )
        );
        foreach (var (action, reply) in plan.Actions.Zip(await Task.WhenAll(commands).ConfigureAwait(false)))
        {
            _history.OnCompleted(action, reply);
            if (reply?.Committed?.Configuration.Placement is { } placement)
                Merge(placement.Map);
        }
    }

    private ClusterMap Merge(ClusterMap map)
    {
        _map = _map?.IsOfSameCluster(map) == true ? _map.Merge(map) : map;
        return _map;
    }

    private void Report(string? decision)
    {
        if (decision == _decision)
            return;
        _decision = decision;
        report(decision);
        log.Info("F264 {Decision}", decision ?? "The balancer has nothing left to do.");
    }
}
