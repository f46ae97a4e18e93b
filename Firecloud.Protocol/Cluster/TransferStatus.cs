using System.Globalization;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>The progress of a node's running pass over all records.</summary>
/// <param name="Kind">The purpose of the pass: "recovery", "repair", "re-replication" or "move".</param>
/// <param name="Progress">The estimated fraction that is complete, from 0 to 1.</param>
/// <param name="RecordsPerSecond">The recent number of records examined per second, including those that need no copy.</param>
/// <param name="RemainingMs">The estimated remaining time, or null if the pass has just started or has stalled.</param>
internal sealed record TransferStatus(string Kind, double Progress, long RecordsPerSecond, long? RemainingMs)
{
    /// <summary>Returns a sentence with the progress, the rate and the remaining time.</summary>
    /// <param name="address">The address of the node that runs the pass.</param>
    public string Describe(string address)
    {
        var rate = RecordsPerSecond > 0 ? string.Create(CultureInfo.InvariantCulture, $", {RecordsPerSecond:N0} records/s") : "";
        var time = (RemainingMs + 999) / 1000 is { } s ? $", {s / 3600}:{s / 60 % 60:00}:{s % 60:00} left" : "";
        return $"The {Kind} on {address} is {(int)(100 * Progress)}% complete{rate}{time}.";
    }
}

/// <summary>Derives a <see cref="TransferStatus"/> from periodic samples of the progress.</summary>
internal sealed class TransferMonitor
{
    private RateEstimator? _rate;

    /// <summary>Gets the status at the last sample, or null if no pass was running.</summary>
    public TransferStatus? Status { get; private set; }

    /// <summary>Adds a sample.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="kind">See <see cref="TransferStatus.Kind"/>.</param>
    /// <param name="progress">The completed fraction, or NaN if no pass is running.</param>
    /// <param name="totalRecords">The number of records that the whole pass examines.</param>
    public void Update(long nowMs, string kind, double progress, long totalRecords)
    {
        if (double.IsNaN(progress))
        {
            _rate = null;
            Status = null;
            return;
        }
        (_rate ??= new RateEstimator()).Update(nowMs, progress);
        var remainingMs = (long?)_rate.GetRemainingTime(1 - progress)?.TotalMilliseconds;
        Status = new TransferStatus(kind, progress, (long)(_rate.PerSecond * totalRecords), remainingMs);
    }
}
