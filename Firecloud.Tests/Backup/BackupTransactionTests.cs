// Tests that a backup of a running cluster is a snapshot (docs/internals/backups.md).
using System.Globalization;
using System.Text;
using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Backup;

public sealed class BackupTransactionTests(BackupTransactionTests.Bank bank)
    : IClassFixture<BackupTransactionTests.Bank>,
        IDisposable
{
    private const int PaddingKeys = 60;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);
    private static readonly string[] Accounts = ["a0", "a1", "a2", "z0", "z1", "z2"];
    private static readonly StoreKey ListKey = new(TransactionKeys.ForBackupList(0, shards: 1).Bytes) { IsInternal = true };

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    private FirecloudClient Client => bank.Client;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Backup_omits_entire_transactions_when_they_commit_during_the_scan(bool movesMaster)
    {
        await SetBalancesAsync(100, 100, 0, 100, 0, 100);
        var summary = await BackUpAsync(async () =>
        {
            await TransferAsync("a0", "z0", 10);
            if (movesMaster)
                await bank.Cluster.ChangeMembersAsync(0, new(MembershipCommand.MoveMaster, bank.Cluster.GetEndpoint(1), ""));
            await TransferAsync("a0", "z0", 20);
            await TransferAsync("a1", "z1", 100);
            await TransferAsync("z2", "a2", 100);
        });

        Assert.Equal(summary.File, Assert.Single(Directory.GetFiles(_directory)));
        Assert.Equal(PaddingKeys + 4, FirecloudBackup.Verify(summary.File).Records);
        using (var reader = new BackupReader(summary.File))
        {
            var keys = reader.ReadRecords().Select(record => Encoding.UTF8.GetString(record.Key)).ToArray();
            Assert.Equal(keys.Order(StringComparer.Ordinal), keys);
        }
        Assert.Equal(new[] { 100, 100, 0, 100, 0, 100 }, await RestoreAsync(summary.File));
        Assert.Null(await ReadListAsync());
    }

    [Fact]
    public async Task Backup_omits_writes_that_start_after_its_snapshot()
    {
        await SetBalancesAsync(1, 1, 0, 1, 1, 0);
        var summary = await BackUpAsync(() => SetBalancesAsync(7, 0, 7, 7, 0, 7));
        Assert.Equal(new[] { 1, 1, 0, 1, 1, 0 }, await RestoreAsync(summary.File));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Backup_is_retried_when_a_node_restart_discards_its_snapshot()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.advanced.frame-size = 1 KiB", onDisk: true);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        // Each value fills one response. The backup reads ahead, so several are needed to keep it running until the
        // restart.
        for (var i = 0; i < 5; i++)
            await client.PutAsync($"a{i}", new byte[40_000]);
        var restart = new Interruption(async () =>
        {
            await client.PutAsync("b", "later");
            await cluster.CrashAsync(0);
            cluster.StartNode(0);
            await cluster.UntilAsync(0, status => status.State == "voting");
        });
        var summary = await FirecloudBackup.BackupAsync(client, _directory, restart);
        Assert.Equal((6, Assert.Single(Directory.GetFiles(_directory))), (summary.Records, summary.File));
        Assert.Equal("backup, attempt 2 after a lost snapshot", restart.LastStep);
    }

    [Fact]
    public async Task Node_forwards_a_snapshot_request_to_another_member()
    {
        var probe = Codec.AnyCluster.Encode(new SnapshotRequest(SnapshotStep.Probe, 1, 0, KeyInterval.All));
        var request = new ForwardRequest(bank.Cluster.GetEndpoint(2), probe);
        var response = await Client.Nodes.RequestAsync(bank.Cluster.GetEndpoint(1), ActorNames.Clients, request, Timeout);
        Assert.IsType<SnapshotResponse>(response);
    }

    [Fact]
    public async Task Backups_preserve_the_total_balance_when_taken_during_account_transfers()
    {
        await SetBalancesAsync(100, 100, 100, 100, 100, 100);
        var backups = Task.WhenAll(Enumerable.Range(0, 2).Select(_ => BackUpRepeatedlyAsync()));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(TransferRepeatedlyAsync));

        foreach (var file in (await backups).SelectMany(files => files))
            Assert.Equal(600, (await RestoreAsync(file)).Sum());
        Assert.Null(await ReadListAsync());

        async Task<string[]> BackUpRepeatedlyAsync() => [(await BackUpAsync()).File, (await BackUpAsync()).File];

        async Task TransferRepeatedlyAsync(int seed)
        {
            for (var random = new Random(seed); !backups.IsCompleted; )
            {
                var from = random.Next(Accounts.Length);
                await TransferAsync(Accounts[from], Accounts[(from + random.Next(1, 6)) % 6], random.Next(1, 200));
            }
        }
    }

    [Fact]
    public async Task Backup_fails_without_a_file_when_its_registration_has_expired()
    {
        var error = await Assert.ThrowsAsync<FirecloudRefusedException>(() => BackUpAsync(() => WriteListAsync([])));
        Assert.Contains("registration in the cluster has expired", error.Message, StringComparison.Ordinal);
        Assert.Empty(Directory.GetFiles(_directory));
    }

    [Fact]
    public async Task Backup_removes_its_registration_when_it_is_cancelled()
    {
        using var cancellation = new CancellationTokenSource();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => BackUpAsync(cancellation.CancelAsync, cancellation.Token));
        Assert.Null(await ReadListAsync());
    }

    [Fact]
    public async Task Backup_registration_cannot_be_renewed_after_an_earlier_attempt_has_overwritten_it()
    {
        await using var registration = new BackupRegistration(Client, [0]);
        await registration.StartAsync(default);
        await WriteListAsync([new RunningBackup(registration.Id, long.MaxValue, Attempt: 0)]);
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => registration.RenewAsync(default));
    }

    [Fact]
    public async Task Registration_renews_its_lease_and_removes_the_entries_of_dead_backups()
    {
        await WriteListAsync([new RunningBackup(Guid.NewGuid(), ExpiresAt: 1)]);
        await using var registration = new BackupRegistration(Client, [0, 7]) { RenewalInterval = TimeSpan.FromMilliseconds(10) };
        await registration.StartAsync(default);
        var first = await Client.RunAsync(ListKey, Operation.Get with { ReturnsExpiry = true }, Timeout, default);
        Assert.Equal(RunningBackup.LifetimeMs, first.LeaseMs);

        await Polling.UntilAsync(async () => await ReadEntryAsync() != RunningBackup.Decode(first.Value)[0]);
        Assert.Equal(registration.Id, (await ReadEntryAsync()).Id);

        async Task<RunningBackup> ReadEntryAsync() => Assert.Single(RunningBackup.Decode(await ReadListAsync()));
    }

    [Theory]
    [InlineData("own:key", true)]
    [InlineData("other:key", false)]
    public void Caller_may_commit_only_writes_within_its_prefixes(string key, bool isAllowed)
    {
        var caller = new Caller(new Principal("user", AccessLevel.Write, ["own:"u8.ToArray()]), default);
        var commit = new CommitRecord(1, [new TransactionWrite(new Key(key), default, [1], ValueKind.String, 0, 0)]);
        var request = new Request(
            default,
            TransactionKeys.ForSlot(1),
            Operation.Put(commit.Encode()),
            1,
            default,
            default,
            default
        );
        Assert.Equal(isAllowed, caller.GetDenial(request) is null);
    }

    private static int Parse(byte[]? balance) => balance is null ? 0 : int.Parse(balance, CultureInfo.InvariantCulture);

    // An account without money has no key, so transfers also delete and create keys.
    private static Operation CreateWrite(int balance) =>
        balance == 0
            ? Operation.Delete()
            : Operation.Put(Encoding.ASCII.GetBytes(balance.ToString(CultureInfo.InvariantCulture)));

    // Takes a backup, and suspends it for the given action when it has read the "a" accounts but not the "z" accounts.
    private Task<BackupSummary> BackUpAsync(Func<Task>? duringScan = null, CancellationToken cancellationToken = default) =>
        FirecloudBackup.BackupAsync(
            Client,
            Path.Combine(_directory, Path.GetRandomFileName()),
            new Interruption(duringScan),
            cancellationToken
        );

    private async Task TransferAsync(string from, string to, int maxAmount)
    {
        TransactionKey[] keys = [new(new Key(from), mayWrite: true), new(new Key(to), mayWrite: true)];
        var result = await Client.Transactions.RunAsync(keys, Evaluate, Timeout, null, default);
        Assert.True(result.Kind == ResultKind.Done, result.Message);

        ValueTask Evaluate(Transaction transaction)
        {
            var amount = Math.Min(maxAmount, Parse(keys[0].Read.Value));
            keys[0].Run(CreateWrite(Parse(keys[0].Read.Value) - amount), 100);
            keys[1].Run(CreateWrite(Parse(keys[1].Read.Value) + amount), 100);
            return default;
        }
    }

    private async Task SetBalancesAsync(params int[] balances)
    {
        foreach (var (account, balance) in Accounts.Zip(balances))
            Assert.Equal(ResultKind.Done, (await Client.RunAsync(account, CreateWrite(balance), Timeout, default)).Kind);
    }

    private async Task<int[]> RestoreAsync(string file)
    {
        await SetBalancesAsync(new int[Accounts.Length]);
        await FirecloudBackup.RestoreAsync(Client, file, overwrite: true, ignoreVersions: true);
        return await Task.WhenAll(Accounts.Select(async account => Parse((await Client.GetAsync(account))?.Value.ToArray())));
    }

    private async Task<byte[]?> ReadListAsync()
    {
        var result = await Client.RunAsync(ListKey, Operation.Get, Timeout, default);
        Assert.Equal(ResultKind.Done, result.Kind);
        return result.Value;
    }

    private async Task WriteListAsync(RunningBackup[] backups)
    {
        var current = await Client.RunAsync(ListKey, Operation.Get, Timeout, default);
        var write = Operation.CompareAndSet(current.Value is null ? default : current.Version, RunningBackup.Encode(backups));
        Assert.Equal(Outcome.Applied, (await Client.RunAsync(ListKey, write, Timeout, default)).Outcome);
    }

    /// <summary>A cluster in which many scan pages lie between the "a" accounts and the "z" accounts.</summary>
    public sealed class Bank : IAsyncLifetime
    {
        internal InProcessCluster Cluster { get; private set; } = null!;

        internal FirecloudClient Client { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            Cluster = await InProcessCluster.StartAsync(settings: "firecloud.advanced.frame-size = 1 KiB");
            Client = await FirecloudClient.ConnectAsync(Cluster.GetEndpoint(1));
            await Task.WhenAll(Enumerable.Range(0, PaddingKeys).Select(i => Client.PutAsync($"m{i}", new byte[400])));
        }

        public async Task DisposeAsync()
        {
            await Client.DisposeAsync();
            await Cluster.DisposeAsync();
        }
    }

    // Blocks the backup in its first progress report.
    private sealed class Interruption(Func<Task>? action) : IProgress<BulkProgress>
    {
        private Func<Task>? _action = action;

        public string? LastStep { get; private set; }

        public void Report(BulkProgress value)
        {
            LastStep = value.Step;
            if (Interlocked.Exchange(ref _action, null) is { } pending)
                Task.Run(pending).GetAwaiter().GetResult();
        }
    }
}
