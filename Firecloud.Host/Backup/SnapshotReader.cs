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
            await Task.WhenAll(SendAsync(round, stop), Task.Run(SaveSlice, CancellationToken.None)).ConfigureAwait(false);
        }
        SaveSlice();
        return snapshot.Failure;

        void SaveSlice()
        {
            foreach (var (key, record) in slice)
            {
                Fraction = ++count / total;
                if (!Rules.Protocol.Expiration.IsExpired(record, snapshot.WallMs) && !AttachedExpiry.IsMark(record.ExpiresAt))
                    add(BackupRecord.From(key, record));
            }
            slice.Clear();
        }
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
                    round.GetRequest(member) with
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
