// For the guarantees of backup and restore, see docs/operations/backups.md.
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Backs up all keys of a running cluster to a file, and restores a backup to a cluster.</summary>
/// <remarks>
/// If the cluster uses secrets, the client needs the members' secret, or for a backup that of a backup user. Other clients can
/// continue to read and write during a backup or restore.
/// </remarks>
internal static class FirecloudBackup
{
    private const int MaxSnapshots = 3;

    private static readonly TimeSpan RecordTimeout = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Saves all keys to a backup file. The file is a snapshot of the whole cluster at one instant during the call. If it
    /// contains a write, it contains every write that completed before that one started, and it never contains a part of a
    /// transaction. Other requests wait for about one round trip of this client while the nodes take the snapshot. A
    /// backup does not contain locks. The time of the backup is stored in the cluster, whose nodes export it as a metric.
    /// A backup that has <see cref="BackupSummary.CorruptKeys"/> does not update that time.
    /// </summary>
    /// <param name="client">A client that is connected to the cluster to back up.</param>
    /// <param name="target">
    /// The path of a file that does not exist yet, or an existing directory. In a directory, the file name is generated from the
    /// cluster ID and the current time.
    /// </param>
    /// <param name="progress">An optional receiver of progress updates, which are reported about ten times per second.</param>
    /// <param name="cancellationToken">A token that cancels the backup. A cancelled backup leaves no file behind.</param>
    /// <exception cref="BackupFileException">The backup file already exists or cannot be written.</exception>
    /// <exception cref="FirecloudException">
    /// No quorum of members responded, the client may not take backups, or the backup was suspended for two minutes. No file is
    /// left behind.
    /// </exception>
    /// <exception cref="OperationCanceledException">The backup was cancelled.</exception>
    public static async Task<BackupSummary> BackupAsync(
        FirecloudClient client,
        string target,
        IProgress<BulkProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        var summary = await WriteAsync(client, target, allowsPartial: false, progress, cancellationToken).ConfigureAwait(false);
        // The backup file is complete, so ignore a failure to store the backup time in the cluster.
        if (summary.CorruptKeys.Count == 0)
            _ = await RecordAsync(client, summary).ConfigureAwait(false);
        return summary;
    }

    /// <summary>Stores the time of a backup in <see cref="LastBackup.Key"/>.</summary>
    internal static async Task<OperationResult> RecordAsync(FirecloudClient client, BackupSummary summary)
    {
        var write = LastBackup.CreateWrite(summary.Header.Begun.ToUnixTimeMilliseconds());
        return await client.RunAsync(LastBackup.Key.Bytes, write, RecordTimeout, CancellationToken.None).ConfigureAwait(false);
    }

    /// <summary>
    /// Writes a backup like <see cref="BackupAsync"/>, but does not store its time in the cluster. Before it reads any key, it
    /// passes the result of <see cref="ClusterView.FetchOriginAsync"/> to <paramref name="checkOrigin"/>, which may throw.
    /// </summary>
    internal static async Task<BackupSummary> WriteAsync(
        FirecloudClient client,
        string target,
        bool allowsPartial,
        IProgress<BulkProgress>? progress,
        CancellationToken cancellationToken,
        Action<ulong>? checkOrigin = null
    )
    {
        for (var attempt = 1; ; attempt++)
        {
            var stepName = attempt == 1 ? "backup" : $"backup, attempt {attempt} after a lost snapshot";
            var (summary, loss) = await TryWriteAsync(
                    client,
                    target,
                    allowsPartial,
                    checkOrigin,
                    stepName,
                    progress,
                    cancellationToken
                )
                .ConfigureAwait(false);
            if (summary is not null)
                return summary;
            if (attempt == MaxSnapshots)
            {
                throw new FirecloudRefusedException(
                    $"No backup was written, because its snapshot was lost {attempt} times. {loss} Run the backup again."
                );
            }
        }
    }

    private static async Task<(BackupSummary? Summary, string? Loss)> TryWriteAsync(
        FirecloudClient client,
        string target,
        bool allowsPartial,
        Action<ulong>? checkOrigin,
        string stepName,
        IProgress<BulkProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        using var writer = new BackupWriter(target);
        var cluster = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
        var startedAt = Now(client);
        var shards = cluster.Configuration.Shards;
        var missing = await BackupScope
            .FindMissingAsync(client, cluster.Configuration.Placement, allowsPartial, cancellationToken)
            .ConfigureAwait(false);
        var scan = new SnapshotReader(client, ShardSet.Of(missing), cancellationToken);
        var step = new ProgressStep(stepName, progress) { GetFraction = () => scan.Fraction };
        var registration = new BackupRegistration(client, [.. Enumerable.Range(0, shards).Except(missing)]);
        await using var disposal = registration.ConfigureAwait(false);
        await registration.StartAsync(cancellationToken).ConfigureAwait(false);
        // An ID of 0 was fetched before the cluster bootstrapped. The registration has since succeeded, so fetch the real ID.
        if (cluster.BootstrapId == 0)
            cluster = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
        // A partial backup may lack cell 0, and neither deletes nor displaces other backups.
        var origin =
            missing.Length > 0
                ? cluster.ClusterId
                : await cluster.FetchOriginAsync(client, cancellationToken).ConfigureAwait(false);
        checkOrigin?.Invoke(origin);
        writer.WriteHeader(cluster.CreateHeader(startedAt) with { MissingShards = missing });
        var elements = 0.0;
        var copiedElements = 0L;
        var hasTrees = false;
        if (await scan.ReadAsync(OnRead).ConfigureAwait(false) is { } loss)
            return (null, loss);
        if (elements > 0)
        {
            step.Complete();
            step = new ProgressStep("collections", progress) { GetFraction = () => copiedElements / Math.Max(1, elements) };
        }
        using var merged = hasTrees ? new BackupWriter(target) : null;
        if (merged is not null)
            await MergeAsync(client, writer, merged, OnCopied, cancellationToken).ConfigureAwait(false);
        // Renewing throws if the backup's registration has expired. In that case, B-tree pages could have been garbage-collected
        // before they were read.
        await registration.RenewAsync(cancellationToken).ConfigureAwait(false);
        // The summary needs an upper bound on all ballots. The snapshot does not include promised ballots, so use the first
        // ballot of the next epoch.
        var summary = (merged ?? writer).Complete(Now(client), new Ballot(scan.HighestEpoch + 1, 0, 0, 0), origin);
        step.Complete();
        return (summary, null);

        void OnRead(BackupRecord record)
        {
            writer.Add(record);
            step.Add(1, record.Size);
            hasTrees |= record.IsRoot;
            elements += record.IsRoot ? TreeRoot.GetCount(record.Value) : 0;
        }

        void OnCopied(BackupRecord chunk)
        {
            copiedElements += chunk.EndOffset - chunk.Offset;
            step.Add(chunk.KeyCount, chunk.Size);
        }
    }

    /// <summary>Reads an entire backup file, verifies its checksums and element counts, and returns a summary.</summary>
    /// <param name="file">The path of the backup file.</param>
    /// <param name="progress">An optional receiver of progress updates, which are reported about ten times per second.</param>
    /// <param name="cancellationToken">A token that cancels the verification.</param>
    /// <exception cref="BackupFileException">The file cannot be read, is not a backup, is corrupt or is truncated.</exception>
    /// <exception cref="OperationCanceledException">The verification was cancelled.</exception>
    public static BackupSummary Verify(
        string file,
        IProgress<BulkProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        using var reader = new BackupReader(file);
        var step = new ProgressStep("check", progress) { GetFraction = () => reader.Fraction };
        var reservedKeyCount = 0L;
        foreach (var record in reader.ReadRecords())
        {
            cancellationToken.ThrowIfCancellationRequested();
            step.Add(record.KeyCount, record.Size);
            if (reader.Header.Format < BackupFormat.FirstWithDatabases && DatabaseKeys.Contains(record.Key))
                reservedKeyCount += record.KeyCount;
        }
        step.Complete();
        return reader.Summary! with { ReservedKeyCount = reservedKeyCount };
    }

    /// <summary>
    /// Writes all keys of a backup to a running cluster, using ordinary puts. The target cluster may have different members,
    /// votes and shards than the source cluster. The restore first raises the target cluster's epoch. New versions and fencing
    /// tokens are therefore higher than those of the source cluster, including those issued after the backup. See "Fencing tokens
    /// after data loss" in docs/operations/backups.md for the limits of this guarantee. A cluster that has lost all its stores
    /// and refuses requests resumes when the restore is complete.
    /// </summary>
    /// <param name="client">A client that is connected to the target cluster.</param>
    /// <param name="file">The path of the backup file. The file is verified before anything is written.</param>
    /// <param name="overwrite">
    /// True to allow restoring into a cluster that already contains keys. Keys that are in the backup are overwritten, and all
    /// other keys are kept.
    /// </param>
    /// <param name="ignoreVersions">
    /// True to skip raising the configuration epoch. New versions and fencing tokens may then be lower than those of the source
    /// cluster.
    /// </param>
    /// <param name="resume">
    /// True to complete an interrupted restore. The cluster may then contain unchanged copies of the backup's keys.
    /// </param>
    /// <param name="allowsPartial">True to accept a backup that lacks some shards.</param>
    /// <param name="progress">An optional receiver of progress updates, which are reported about ten times per second.</param>
    /// <param name="onKept">Without <paramref name="overwrite"/>, receives each key that a client has created meanwhile.</param>
    /// <param name="cancellationToken">A token that cancels the restore. Some keys may already have been written.</param>
    /// <exception cref="BackupFileException">The backup file failed verification. Nothing was written.</exception>
    /// <exception cref="FirecloudException">
    /// The backup is partial, the cluster is not empty, its size limits are too low, or no quorum of members responded.
    /// <see cref="FirecloudException.IsOutcomeUnknown"/> indicates whether some keys may have been written.
    /// </exception>
    /// <exception cref="OperationCanceledException">The restore was cancelled.</exception>
    public static async Task<BackupSummary> RestoreAsync(
        FirecloudClient client,
        string file,
        bool overwrite = false,
        bool ignoreVersions = false,
        bool resume = false,
        bool allowsPartial = false,
        IProgress<BulkProgress>? progress = null,
        Action<byte[]>? onKept = null,
        CancellationToken cancellationToken = default
    )
    {
        var summary = Verify(file, progress, cancellationToken);
        if (!allowsPartial)
            ThrowIfPartial(summary.Header);
        var cluster = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
        CheckLimits(summary, cluster);
        // Check for admin rights before writing anything, because counting the keys at the end of the restore requires them.
        if (cluster.IsReadOnly)
        {
            throw new FirecloudRefusedException(
                RefusalReason.PermissionDenied,
                "A restore requires the members' secret (--secret-file). Nothing was written."
            );
        }
        if (cluster.Configuration.Placement is { IsOnlyKnownCell: true } and ({ HasLostState: true } or { AwaitsRestore: true }))
        {
            var restore = new CellRestore(client, cell: 0)
            {
                IsOnlyCell = true,
                IgnoresVersions = ignoreVersions,
                AllowsOtherCluster = true,
                AllowsPartial = allowsPartial,
            };
            return await restore.RunAsync(summary, progress, cancellationToken).ConfigureAwait(false);
        }
        await new RangeScanReader(client).GetStatisticsAsync(cancellationToken).ConfigureAwait(false);
        var savedEpoch = Math.Max(summary.HighestEpoch, summary.Header.Epoch);
        RestoreTarget? target = null;
        if (!overwrite)
        {
            using var reader = new BackupReader(file);
            var scan = new RangeScanReader(client);
            var stored = scan.ReadAsync(withValues: true, cancellationToken);
            target = await RestoreTarget
                .CheckAsync(
                    resume ? new ChunkReader(client, cancellationToken).ExpandAsync(stored) : stored,
                    resume ? reader.ReadRecords() : [],
                    ignoreVersions ? 0 : (long)savedEpoch + Epochs.RestoreJump,
                    new ProgressStep("compare", progress) { GetFraction = () => scan.Fraction }
                )
                .ConfigureAwait(false);
        }
        if (!ignoreVersions)
        {
            await new RestoreEpoch(client, summary.Header.Begun)
                .RaiseAboveAsync(savedEpoch, cancellationToken)
                .ConfigureAwait(false);
        }
        return await ApplyAsync(client, summary, target, progress, onKept, cancellationToken).ConfigureAwait(false);
    }

    // Copies the scanned records to a second temporary file, and replaces each B-tree root with its collection's chunks. Reading
    // the collections during the scan would make the nodes keep their snapshots for longer.
    private static async Task MergeAsync(
        FirecloudClient client,
        BackupWriter scanned,
        BackupWriter merged,
        Action<BackupRecord> onChunk,
        CancellationToken cancellationToken
    )
    {
        using var reader = scanned.ReadBack();
        merged.WriteHeader(reader.Header);
        var trees = new ChunkReader(client, cancellationToken);
        foreach (var record in reader.ReadRecords())
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (record.IsRoot)
                await merged.AddTreeAsync(record.Key, trees.ReadAsync(record), onChunk).ConfigureAwait(false);
            else
                merged.Add(record);
        }
    }

    // Writes the records of the backup, and then checks the cluster's key count. Without a target, it replaces keys.
    private static async Task<BackupSummary> ApplyAsync(
        FirecloudClient client,
        BackupSummary summary,
        RestoreTarget? target,
        IProgress<BulkProgress>? progress,
        Action<byte[]>? onKept,
        CancellationToken cancellationToken
    )
    {
        // Count only the keys that never expire. Any other key may expire before the cluster's key count is checked below.
        var nonExpiringCount = 0L;
        var position = 0L;
        var bytes = 0L;
        using var reader = new BackupReader(summary.File);
        var step = new ProgressStep("restore", progress) { GetFraction = () => (double)bytes / summary.Bytes };
        var loader = target is null
            ? new RecordLoader(client, step, cancellationToken)
            : new RecordLoader(client, step, cancellationToken) { OnKept = onKept, GetExpectedVersion = target.GetVersion };
        try
        {
            await loader.WriteAsync(ReadMissing().ToAsyncEnumerable()).ConfigureAwait(false);
            await CheckKeyCountAsync(client, nonExpiringCount, progress, cancellationToken).ConfigureAwait(false);
            return summary;
        }
        catch (Exception e) when (loader.MayHaveWritten && e is FirecloudRefusedException or BackupFileException or IOException)
        {
            throw new FirecloudOutcomeUnknownException(e.Message);
        }

        IEnumerable<BackupRecord> ReadMissing()
        {
            foreach (var record in reader.ReadRecords())
            {
                nonExpiringCount += record.ExpiresAt == 0 ? record.KeyCount : 0;
                position += record.KeyCount;
                bytes += record.Size;
                if (target?.IsRestored(position - 1) != true)
                    yield return record;
            }
        }
    }

    private static async Task CheckKeyCountAsync(
        FirecloudClient client,
        long nonExpiringCount,
        IProgress<BulkProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        var scan = new RangeScanReader(client);
        var totals = await scan.GetStatisticsAsync(cancellationToken).ConfigureAwait(false);
        var cluster = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
        // Use the replicas' key counts instead of scanning the keys, but only if those counts are exact. They are inexact while
        // writes are in flight, and two cells can both count a key that has moved.
        if (totals.IsCurrent && !cluster.Configuration.Placement.HasOtherCells && totals.Keys >= nonExpiringCount)
            return;
        var count = new ProgressStep("count", progress) { GetFraction = () => scan.Fraction };
        await foreach (var record in scan.ReadAsync(withValues: false, cancellationToken).ConfigureAwait(false))
            count.Add(1, record.Size);
        var keyCount = count.Complete();
        if (keyCount < nonExpiringCount)
        {
            throw new FirecloudOutcomeUnknownException(
                $"The restore wrote {nonExpiringCount} keys without an expiration, but the cluster contains only {keyCount} keys. "
                    + "If no other client deleted keys during the restore, please report this as a bug."
            );
        }
    }

    // Returns the current time truncated to milliseconds, which is the precision of the backup format.
    private static DateTimeOffset Now(FirecloudClient client) => DateTimeOffset.FromUnixTimeMilliseconds(client.Time.UnixMs());

    internal static void ThrowIfPartial(BackupHeader header)
    {
        if (header.IsPartial)
        {
            throw new FirecloudRefusedException(
                $"The backup is partial and lacks {header.MissingShards.Count} of {header.Shards} shards, "
                    + "so nothing was written. Use a full backup, or --partial to restore it anyway."
            );
        }
    }

    /// <summary>Throws if the cluster would refuse a key or a value of the backup.</summary>
    internal static void CheckLimits(BackupSummary summary, ClusterView cluster)
    {
        if (summary.ReservedKeyCount > 0)
        {
            throw new FirecloudRefusedException(
                $"The prefix '\\0db\\0' is reserved for numbered databases, but {summary.ReservedKeyCount} of the backup's keys "
                    + "have it. Nothing was written. Rename them with the version that wrote the backup, and take a new backup."
            );
        }
        var limits = cluster.Limits;
        if (summary.LongestKey > limits.MaxKeyBytes || summary.LongestValue > limits.MaxValueBytes)
        {
            throw new FirecloudRefusedException(
                $"The backup contains keys of up to {summary.LongestKey} bytes and values of up to {summary.LongestValue} bytes, but the cluster's limits are "
                    + $"{limits.MaxKeyBytes} and {limits.MaxValueBytes} bytes. Nothing was written. Raise firecloud.limits on every node."
            );
        }
    }
}
