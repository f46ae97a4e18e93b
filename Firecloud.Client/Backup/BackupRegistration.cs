using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Transport.Timing;

namespace Firecloud.Client.Backup;

/// <summary>
/// Maintains the entry of one backup in <see cref="TransactionKeys.RunningBackups"/>, and removes it on disposal. The cluster
/// keeps the commits that the backup needs for as long as the entry exists.
/// </summary>
/// <param name="client">A client that has admin rights.</param>
internal sealed class BackupRegistration(FirecloudClient client) : IAsyncDisposable
{
    /// <summary>The time after its last renewal for which an entry is valid, in milliseconds.</summary>
    public const long LifetimeMs = 120_000;

    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);
    private static readonly StoreKey ListKey = new(TransactionKeys.RunningBackups.Bytes) { AllowsLock = true };

    private readonly CancellationTokenSource _stop = new();
    private Task _renewals = Task.CompletedTask;

    /// <summary>Gets the ID of the backup. It is final when <see cref="StartRecordingAsync"/> has completed.</summary>
    public Guid Id { get; private set; }

    /// <summary>Gets the time between two renewals of the entry.</summary>
    public TimeSpan RenewalInterval { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>Adds the entry. Transactions that lock their keys from now on keep their commits for this backup.</summary>
    /// <exception cref="FirecloudException">The entry could not be written.</exception>
    public async Task StartRecordingAsync(CancellationToken cancellationToken)
    {
        await UpdateAsync(Add, cancellationToken).ConfigureAwait(false);
        _renewals = RenewUntilStoppedAsync();

        // Each attempt has a new ID. Otherwise, a delayed attempt could restore an entry that has expired, and hide the gap.
        void Add(List<RunningBackup> backups)
        {
            Remove(backups);
            Id = Guid.NewGuid();
            backups.Add(new RunningBackup(Id, IsRecording: true, client.Time.UnixMs() + LifetimeMs));
        }
    }

    /// <summary>Excludes later transactions from the backup. The recorded commits stay available.</summary>
    /// <exception cref="FirecloudException">The entry is missing or could not be written.</exception>
    public Task StopRecordingAsync(CancellationToken cancellationToken) =>
        UpdateAsync(backups => Renew(backups, stopsRecording: true), cancellationToken);

    /// <summary>Extends the entry's lifetime. Success proves that the entry has existed without interruption.</summary>
    /// <exception cref="FirecloudException">The entry is missing or could not be written.</exception>
    public Task RenewAsync(CancellationToken cancellationToken) =>
        UpdateAsync(backups => Renew(backups, stopsRecording: false), cancellationToken);

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _renewals.ConfigureAwait(false);
        _stop.Dispose();
        if (Id == Guid.Empty)
            return;
        using var timeout = new CancellationTokenSource(2 * RequestTimeout);
        try
        {
            await UpdateAsync(Remove, timeout.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is FirecloudException or OperationCanceledException or ObjectDisposedException)
        {
            // The entry expires by itself.
        }
    }

    // The key has a lease, so that it disappears when the last backup has died.
    private static Operation CreateWrite(RecordVersion expected, byte[]? value)
    {
        if (value is null)
            return Operation.CompareAndSet(expected, null);
        var condition = expected.IsNone ? UpdateCondition.Absent : UpdateCondition.VersionEquals;
        var update = new Update
        {
            If = condition,
            Change = UpdateChange.Set,
            Expiry = ExpiryRule.At,
        };
        return Operation.FromUpdate(update, value).WithExpiryOf(0, LifetimeMs) with { ExpectedVersion = expected };
    }

    private void Remove(List<RunningBackup> backups) => backups.RemoveAll(backup => backup.Id == Id);

    private void Renew(List<RunningBackup> backups, bool stopsRecording)
    {
        var index = backups.FindIndex(backup => backup.Id == Id);
        if (index < 0)
        {
            throw new FirecloudRefusedException(
                $"The backup's registration in the cluster has expired, because it was not renewed within {LifetimeMs / 1000} s. "
                    + "The backup could contain partial transactions, so no file was written. Run it again. If backups run on "
                    + "several machines at once, check that their clocks agree."
            );
        }
        backups[index] = new RunningBackup(Id, backups[index].IsRecording && !stopsRecording, client.Time.UnixMs() + LifetimeMs);
    }

    private async Task RenewUntilStoppedAsync()
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(RenewalInterval, _stop.Token).ConfigureAwait(false);
                await RenewAsync(_stop.Token).ConfigureAwait(false);
            }
            catch (Exception e) when (e is FirecloudException or OperationCanceledException or ObjectDisposedException)
            {
                // If the entry expires, the next step of the backup reports that.
            }
        }
    }

    // Changes the list with a compare-and-set, and removes the expired entries of other backups. The change may run repeatedly.
    private async Task UpdateAsync(Action<List<RunningBackup>> change, CancellationToken cancellationToken)
    {
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false))
        {
            var result = await client.RunAsync(ListKey, Operation.Get, RequestTimeout, cancellationToken).ConfigureAwait(false);
            if (result.Kind == ResultKind.Done)
            {
                var backups = RunningBackup.Decode(result.Value);
                change(backups);
                backups.RemoveAll(backup => backup.Id != Id && backup.ExpiresAt <= client.Time.UnixMs());
                if (result.Value is null && backups.Count == 0)
                    return;
                var write = CreateWrite(
                    result.Value is null ? RecordVersion.None : result.Version,
                    RunningBackup.Encode(backups)
                );
                result = await client.RunAsync(ListKey, write, RequestTimeout, cancellationToken).ConfigureAwait(false);
                if (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                    return;
            }
            cancellationToken.ThrowIfCancellationRequested();
            if (result.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied || clock.Elapsed > RetryTimeout)
            {
                throw new FirecloudRefusedException(
                    "The backup could not update its registration in the cluster. "
                        + (result.Kind == ResultKind.Done ? "Too many backups are running. Run it again later." : result.Message)
                );
            }
        }
    }
}
