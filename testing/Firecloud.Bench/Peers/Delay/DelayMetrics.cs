using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers.Delay;

/// <summary>
/// Creates the metrics of a <see cref="DelayedStore"/>. The round-trip time is 1 ms in <see cref="Phase.ShortDelay"/> and 20 ms
/// before.
/// </summary>
internal static class DelayMetrics
{
    private static readonly TimeSpan ShortRoundTrip = TimeSpan.FromMilliseconds(1);

    /// <summary>Creates a metric for the median latency in milliseconds.</summary>
    public static Metric P50(Contender contender, Workload workload, Phase phase, bool atFollower = false)
    {
        var metric = Metric.P50(contender, workload);
        return Create(
            $"{(atFollower ? "non-owner node or follower, " : "")}{metric.Title}",
            contender,
            phase,
            async (store, time) =>
            {
                store.ConnectsToFollower = atFollower;
                var latency = await metric.MeasureAsync(store, time);
                store.ConnectsToFollower = false;
                return latency;
            }
        );
    }

    /// <summary>Creates a metric for the measured round-trip time between the first two members, in milliseconds.</summary>
    public static Metric RoundTrip(Contender contender, Phase phase) =>
        Create("measured round-trip time, ms", contender, phase, async (store, _) =>
            (await store.Network.MeasureRoundTripAsync(0, 1)).Median
        );

    private static Metric Create(
        string title,
        Contender contender,
        Phase phase,
        Func<DelayedStore, TimeSpan, Task<double>> measureAsync
    )
    {
        var roundTrip = phase == Phase.ShortDelay ? ShortRoundTrip : DelayedStore.InitialRoundTrip;
        return new Metric($"{Spread.Format(roundTrip.TotalMilliseconds)} ms between nodes, {title}", contender, (peer, time) =>
        {
            var store = (DelayedStore)peer;
            store.Network.SetRoundTrip(roundTrip);
            return measureAsync(store, time);
        }) { Phase = phase };
    }
}
