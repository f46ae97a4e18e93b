using System.Globalization;
using Firecloud.Client;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Doctor;

/// <summary>The time of a cluster's last successful backup.</summary>
/// <param name="Address">The address of a serving node.</param>
/// <param name="UnixMs">The start of the backup in Unix milliseconds, or 0 if there has been none.</param>
/// <param name="NowMs">The current time in Unix milliseconds.</param>
internal sealed record BackupAge(string Address, long UnixMs, long NowMs)
{
    // The alert FirecloudBackupTooOld has the same threshold.
    private const int MaxAgeHours = 26;

    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(1);

    // Only a restore, or the import of an export, raises the epoch this far.
    private bool IsRestored { get; init; }

    private TimeSpan Age => TimeSpan.FromMilliseconds(Math.Max(0, NowMs - UnixMs));

    /// <summary>Reads the time, and returns null if the cluster does not serve the key or the client may not read it.</summary>
    public static async Task<BackupAge?> ReadAsync(FirecloudClient client, ClusterSurvey survey, CancellationToken stop)
    {
        if (survey.Statuses.FirstOrDefault(status => status is { Serving: true, SuspensionReason: null }) is not { } serving)
            return null;
        var key = new StoreKey(LastBackup.Key.Bytes) { IsInternal = true };
        var result = await client.RunAsync(key, Operation.Get, ReadTimeout, stop);
        return result.Kind == ResultKind.Done
            ? new BackupAge(serving.Address, LastBackup.DecodeUnixMs(result.Value), client.Time.UnixMs())
            {
                IsRestored = serving.Epoch >= Epochs.RestoreJump,
            }
            : null;
    }

    public string Describe() =>
        UnixMs == 0
            ? "Last backup: none."
            : string.Create(
                CultureInfo.InvariantCulture,
                $"Last backup: {DateTimeOffset.FromUnixTimeMilliseconds(UnixMs):u} ({(long)Age.TotalHours} h {Age.Minutes} min ago)."
            );

    /// <summary>Reports an old or missing backup as a notice, because the schedule of the backups is unknown.</summary>
    public IEnumerable<Finding> FindProblems()
    {
        if (UnixMs == 0 && IsRestored)
            yield return new Finding(
                Address,
                "The cluster has restored data, but has never been backed up.",
                "Take a backup. To take over the restic repository of the previous cluster, run 'firecloud backup - --restic "
                    + "--replaces OLD_ID -- restic' once, as docs/operations/backups.md describes.",
                IsNotice: true
            );
        if (UnixMs != 0 && Age.TotalHours > MaxAgeHours)
            yield return new Finding(
                Address,
                $"The cluster has no backup from the last {MaxAgeHours} hours.",
                "Check the log of the firecloud-backup service or CronJob. To schedule backups, see docs/operations/backups.md.",
                IsNotice: true
            );
    }
}
