namespace Firecloud.Client;

/// <summary>The progress of a backup, verification, restore, export, import or prefix deletion.</summary>
/// <param name="Step">The human-readable name of the current step, such as "check" or "restore".</param>
/// <param name="Fraction">The completed fraction of the step, from 0 to 1. It stays 0 while the total is unknown.</param>
/// <param name="Records">The number of keys that the step has processed.</param>
/// <param name="Bytes">The total size of the keys and values that the step has processed, in bytes.</param>
public readonly record struct BulkProgress(string Step, double Fraction, long Records, long Bytes)
{
    /// <summary>Gets the number of keys per second during about the last ten seconds.</summary>
    public double RecordsPerSecond { get; init; }

    /// <summary>Gets the estimated time until the step is complete, or null if the time is unknown.</summary>
    public TimeSpan? RemainingTime { get; init; }
}
