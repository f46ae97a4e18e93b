using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Host.Backup;

/// <summary>
/// Registers a backup in each shard's list of running backups, and removes these entries on disposal. While a shard has such an
/// entry, the B-tree pages of its large collections are not garbage-collected.
/// </summary>
/// <param name="client">A client that has admin or backup rights.</param>
/// <param name="shards">The shards that the backup saves.</param>
internal sealed class BackupRegistration(FirecloudClient client, IReadOnlyList<int> shards) : IAsyncDisposable
{
    private const int MaxConcurrentShards = 256;

    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private readonly CancellationTokenSource _stop = new();

    // For each shard, the number of the write attempt that registered the backup. Renewals check this number, because a delayed
    // earlier attempt could recreate an expired registration and thereby hide the expiration.
    private readonly int[] _attempts = new int[shards.Count];
    private Task _renewals = Task.CompletedTask;

    /// <summary>Gets the ID of the backup.</summary>
    public Guid Id { get; } = Guid.NewGuid();

    /// <summary>Gets the interval at which the backup's registration is renewed.</summary>
    public TimeSpan RenewalInterval { get; init; } = TimeSpan.FromSeconds(20);

    /// <inheritdoc cref="RunningBackup.IsRestore"/>
    public bool IsRestore { get; init; }

    /// <summary>Gets the backup ID and the attempt number that identify the registration in the first shard.</summary>
    public RunningBackup FirstEntry => new(Id, 0, _attempts[0]);

    /// <summary>
    /// Registers a backup to pause B-tree page garbage collection in the given shards. Returns null if the client lacks admin
    /// rights.
    /// </summary>
    /// <exception cref="FirecloudException">An entry could not be written.</exception>
    public static async Task<BackupRegistration?> TryProtectPagesAsync(
        FirecloudClient client,
        int[] shards,
        bool isRestore,
        CancellationToken stop
    )
    {
        var registration = new BackupRegistration(client, shards) { IsRestore = isRestore };
        try
        {
            await registration.StartAsync(stop).ConfigureAwait(false);
            return registration;
        }
        catch (Exception e)
        {
            await registration.DisposeAsync().ConfigureAwait(false);
            if (e is FirecloudRefusedException { Reason: RefusalReason.PermissionDenied })
                return null;
            throw;
        }
    }

    /// <summary>Registers the backup in each shard, and starts renewing the registration periodically.</summary>
    /// <exception cref="FirecloudException">An entry could not be written.</exception>
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        await UpdateAllAsync(Add, cancellationToken).ConfigureAwait(false);
        _renewals = RenewUntilStoppedAsync();
    }

    /// <summary>Renews the registration in each shard. Success proves that the registration has never lapsed.</summary>
    /// <exception cref="FirecloudException">An entry is missing or could not be written.</exception>
    public Task RenewAsync(CancellationToken cancellationToken) => UpdateAllAsync(Renew, cancellationToken);

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _renewals.ConfigureAwait(false);
        _stop.Dispose();
        if (Array.TrueForAll(_attempts, attempt => attempt == 0))
            return;
        using var timeout = new CancellationTokenSource(2 * RequestTimeout);
        try
        {
            await UpdateAllAsync((_, backups) => Remove(backups), timeout.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is FirecloudException or OperationCanceledException or ObjectDisposedException)
        {
            // The failure is ignored, because the entries expire automatically.
        }
    }

    // Creates the write that updates a shard's list of running backups. The list has a lease, so that it expires if all backup
    // processes crash.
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
        return Operation.FromUpdate(update, value).WithExpiryOf(0, RunningBackup.LifetimeMs) with { ExpectedVersion = expected };
    }

    private void Add(int index, List<RunningBackup> backups)
    {
        Remove(backups);
        backups.Add(CreateEntry(++_attempts[index]));
    }

    private RunningBackup CreateEntry(int attempt) =>
        new(Id, client.Time.UnixMs() + RunningBackup.LifetimeMs, attempt) { IsRestore = IsRestore };

    private void Remove(List<RunningBackup> backups) => backups.RemoveAll(backup => backup.Id == Id);

    private void Renew(int index, List<RunningBackup> backups)
    {
        if (backups.RemoveAll(backup => backup.Id == Id && backup.Attempt == _attempts[index]) == 0)
        {
            throw new FirecloudRefusedException(
                "The backup's registration in the cluster has expired, because the nodes ran short of space or it was not "
                    + $"renewed within {RunningBackup.LifetimeMs / 1000} s. The backup could lack parts of collections, so no file was "
                    + "written. Check the free space, and run it again. If backups run on several machines at once, check that "
                    + "their clocks agree."
            );
        }
        backups.Add(CreateEntry(_attempts[index]));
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
                // A failed renewal is ignored. If the entry expires as a result, the next step of the backup fails.
            }
        }
    }

    private Task UpdateAllAsync(Action<int, List<RunningBackup>> change, CancellationToken cancellationToken) =>
        Parallel.ForAsync(
            0,
            shards.Count,
            new ParallelOptions { MaxDegreeOfParallelism = MaxConcurrentShards, CancellationToken = cancellationToken },
            (index, token) => UpdateAsync(shards[index], backups => change(index, backups), token)
        );

    // Updates a shard's list of running backups with a compare-and-set, and removes the expired entries of other backups. The
    // callback may run more than once.
    private async ValueTask UpdateAsync(int shard, Action<List<RunningBackup>> change, CancellationToken cancellationToken)
    {
        var key = new StoreKey(TransactionKeys.ForBackupList(shard, client.Transactions.Context.Shards).Bytes)
        {
            IsInternal = true,
        };
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false))
        {
            var result = await client.RunAsync(key, Operation.Get, RequestTimeout, cancellationToken).ConfigureAwait(false);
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
                result = await client.RunAsync(key, write, RequestTimeout, cancellationToken).ConfigureAwait(false);
                if (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                    return;
            }
            cancellationToken.ThrowIfCancellationRequested();
            if (result.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied || clock.Elapsed > RetryTimeout)
            {
                throw new FirecloudRefusedException(
                    result.Reason == RefusalCode.PermissionDenied ? RefusalReason.PermissionDenied : RefusalReason.Unavailable,
                    "The backup could not update its registration in the cluster. "
                        + (result.Kind == ResultKind.Done ? "Too many backups are running. Run it again later." : result.Message)
                );
            }
        }
    }
}
