using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;

namespace Firecloud.Host.Backup;

/// <summary>Reads a point-in-time snapshot of all keys by running a <see cref="ClusterSnapshot"/> state machine.</summary>
/// <param name="client">A client that has admin or backup rights.</param>
/// <param name="missing">The shards to omit.</param>
/// <param name="stop">A token that cancels the read.</param>
internal sealed class SnapshotReader(FirecloudClient client, ShardSet missing, CancellationToken stop)
{
    private const int MinTimeoutMs = 100;
    private const int MaxTimeoutMs = SnapshotServer.MaxPauseMs / 2;
    private const int RenewalIntervalMs = SnapshotServer.LifetimeMs / 6;
    private static readonly TimeSpan TakeTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan GetTimeout = TimeSpan.FromSeconds(5);

    private ulong _clusterId;
    private string _receiver = ActorNames.Replica;

    /// <summary>Gets the highest epoch of any cell in the snapshot.</summary>
    public uint HighestEpoch { get; private set; }

    /// <summary>Gets the estimated fraction of the keys that has been read, which can exceed 1.</summary>
    public double Fraction { get; private set; }

    /// <summary>Takes a snapshot, and passes its records to an action in key order.</summary>
    /// <returns>Null if all records were read, or the reason why the snapshot became unavailable during the read.</returns>
    /// <exception cref="FirecloudException">No snapshot could be taken.</exception>
    public async Task<string?> ReadAsync(Action<BackupRecord> add)
    {
        var clock = Stopwatch.StartNew();
        for (var timeoutMs = MinTimeoutMs; ; timeoutMs = Math.Min(2 * timeoutMs, MaxTimeoutMs))
        {
            var cluster = await ClusterView.FetchAsync(client, stop).ConfigureAwait(false);
            _clusterId = cluster.ClusterId;
            // The secret of a backup user reaches the replica only through the client router.
            _receiver = cluster.IsReadOnly ? ActorNames.Clients : ActorNames.Replica;
            var snapshot = new ClusterSnapshot((ulong)Random.Shared.NextInt64(), cluster.Configuration, missing);
            try
            {
                foreach (var round in snapshot.Take(timeoutMs))
                    await SendAsync(round, stop).ConfigureAwait(false);
                if (snapshot.Failure is null)
                    return await ReadAsync(snapshot, add).ConfigureAwait(false);
            }
            finally
            {
                await SendAsync(snapshot.CreateRound(SnapshotStep.Release, timeoutMs), default).ConfigureAwait(false);
            }
            if (clock.Elapsed > TakeTimeout)
            {
                throw new FirecloudRefusedException(
                    $"No backup was written. {snapshot.Failure} Check with 'firecloud status' that the members are voting, and "
                        + $"finish any upgrade first. A backup user needs its secret and its rights on every node. "
                        + $"At most {SnapshotServer.MaxSnapshots} backups can run at once, including "
                        + $"those that were killed in the last {SnapshotServer.LifetimeMs / 1000} s."
                );
            }
            await Task.Delay(2 * timeoutMs, stop).ConfigureAwait(false);
        }
    }

    private async Task<string?> ReadAsync(ClusterSnapshot snapshot, Action<BackupRecord> add)
    {
        var sinceRenewal = Stopwatch.StartNew();
        var count = 0.0;
        var total = Math.Max(1, snapshot.KeyCount);
        HighestEpoch = snapshot.HighestEpoch;
        List<(Key Key, Record Record)> slice = [];
        foreach (var round in snapshot.Read((key, record) => slice.Add((key, record))))
        {
            if (sinceRenewal.ElapsedMilliseconds > RenewalIntervalMs)
            {
                await SendAsync(snapshot.CreateRound(SnapshotStep.Resume, MaxTimeoutMs), stop).ConfigureAwait(false);
                sinceRenewal.Restart();
            }
            // Fetch the next slice of records from the replicas while saving the current slice.
            await Task.WhenAll(SendAsync(round, stop), SaveSliceAsync()).ConfigureAwait(false);
        }
        await SaveSliceAsync().ConfigureAwait(false);
        return snapshot.Failure;

        // Omits keys whose lease has expired, because a restore would restart the lease. The stored expiration time is not
        // conclusive, because a change of shard owner can extend a lease. Each key that looks expired is therefore checked with a
        // get.
        async Task SaveSliceAsync()
        {
            var overdue = slice.Where(each => each.Record.LeaseMs != 0 && IsOverdue(each.Record)).Select(each => each.Key);
            var leased = await FindExistingAsync([.. overdue]).ConfigureAwait(false);
            foreach (var (key, record) in slice)
            {
                Fraction = ++count / total;
                if (!IsOverdue(record) || leased.Contains(key))
                    add(BackupRecord.From(key, record));
            }
            slice.Clear();
        }

        bool IsOverdue(Record record) => Rules.Protocol.Expiration.IsExpired(record, snapshot.WallMs);
    }

    // If a get fails, the key is assumed to exist, because a lease may end late but must never end early.
    private async Task<HashSet<Key>> FindExistingAsync(Key[] keys)
    {
        var gets = keys.Select(key => client.RunAsync(StoreKey.FromStored(key.Bytes), Operation.Get, GetTimeout, stop));
        var results = await Task.WhenAll(gets).ConfigureAwait(false);
        stop.ThrowIfCancellationRequested();
        return [.. keys.Where((_, i) => results[i] is not { Kind: ResultKind.Done, Value: null })];
    }

    private async Task SendAsync(SnapshotRound round, CancellationToken cancellationToken)
    {
        var timeout = TimeSpan.FromMilliseconds(round.TimeoutMs);
        var clock = Stopwatch.StartNew();
        round.Responses = await Task.WhenAll(round.Members.Select(RequestAsync)).ConfigureAwait(false);
        round.ElapsedMs = clock.ElapsedMilliseconds;
        cancellationToken.ThrowIfCancellationRequested();

        async Task<SnapshotResponse?> RequestAsync(Member member)
        {
            try
            {
                var response = client.Nodes.RequestAsync(
                    $"{member}",
                    _receiver,
                    round.Request with
                    {
                        ClusterId = _clusterId,
                    },
                    timeout,
                    cancellationToken
                );
                return await response.ConfigureAwait(false) as SnapshotResponse;
            }
            catch (FirecloudException)
            {
                return null;
            }
        }
    }
}
