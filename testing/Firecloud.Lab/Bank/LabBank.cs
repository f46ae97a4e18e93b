using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Bank;

/// <summary>
/// Runs transfers, audits and backups during a scenario, and passes their results to a <see cref="BankChecker"/>.
/// </summary>
internal sealed class LabBank : IAsyncDisposable
{
    private const int TransfersPerAudit = 4;
    private const int MaxAmount = 100;
    private static readonly TimeSpan BackupRetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan FinalTimeout = TimeSpan.FromSeconds(30);

    private readonly CancellationTokenSource _stop = new();
    private readonly WorkDirectory _directory = new();
    private readonly List<string> _backups = [];
    private readonly FirecloudClient _library;
    private readonly IBankClient[] _clients;
    private readonly string[] _accounts;
    private readonly string[] _counters;
    private readonly BankChecker _checker;
    private Task _running = Task.CompletedTask;

    private LabBank(FirecloudClient library, IBankClient[] clients, string[] accounts)
    {
        (_library, _clients, _accounts, _checker) = (library, clients, accounts, new BankChecker(accounts.Length));
        _counters = [.. clients.Select((_, i) => $"bank/counter/{i}")];
    }

    /// <summary>Gets or sets the pause between two operations of a client.</summary>
    public TimeSpan OperationInterval { get; set; } = TimeSpan.FromMilliseconds(10);

    /// <summary>Gets or sets the pause after a completed backup.</summary>
    public TimeSpan BackupInterval { get; set; } = BackupRetryDelay;

    /// <summary>Gets a value indicating whether the load has completed enough operations of each kind to pass.</summary>
    public bool HasEnoughLoad => _checker.HasEnoughLoad(_backups.Count);

    /// <summary>
    /// Creates the accounts, one Redis client per given connection, and the same number of .NET clients. The bank disposes the
    /// library client and the connections.
    /// </summary>
    public static async Task<LabBank> CreateAsync(
        FirecloudClient library,
        IReadOnlyList<RespLabClient> connections,
        int accounts,
        TimeSpan timeout
    )
    {
        var bank = new LabBank(
            library,
            [
                .. connections.Select(connection => new RespBankClient(connection, timeout)),
                .. connections.Select(_ => new LibraryBankClient(library.WithTimeout(timeout))),
            ],
            [.. Enumerable.Range(0, accounts).Select(i => $"bank/account/{i}")]
        );
        try
        {
            var patient = library.WithTimeout(FinalTimeout);
            await Task.WhenAll(
                bank._accounts.Select(key => patient.PutAsync(key, BankChecker.Format(BankChecker.InitialBalance)))
            );
            return bank;
        }
        catch (FirecloudException e)
        {
            await bank.DisposeAsync();
            throw new InvalidOperationException($"The accounts could not be created: {e.Message}", e);
        }
    }

    public void Start(int seed) =>
        _running = Task.WhenAll([
            Task.Run(TakeBackupsAsync),
            .. _clients.Select((client, i) => Task.Run(() => RunClientAsync(client, _counters[i], new Random(seed + i)))),
        ]);

    /// <summary>Stops the load, and then checks the final state and every backup.</summary>
    public async Task<BankChecker> StopAsync()
    {
        await _stop.CancelAsync();
        await _running;
        await CheckFinalStateAsync();
        foreach (var file in _backups)
            await CheckBackupAsync(file);
        return _checker;
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        foreach (var client in _clients)
            await client.DisposeAsync();
        await _library.DisposeAsync();
        _directory.Dispose();
        _stop.Dispose();
    }

    private async Task RunClientAsync(IBankClient client, string counter, Random random)
    {
        var audits = BankChecker.Audits(client.Protocol);
        for (; !_stop.IsCancellationRequested; await Task.Delay(OperationInterval))
        {
            if (random.Next(TransfersPerAudit + 1) > 0)
            {
                var from = random.Next(_accounts.Length);
                var to = (from + random.Next(1, _accounts.Length)) % _accounts.Length;
                var transfer = new Transfer(_accounts[from], _accounts[to], random.Next(1, MaxAmount + 1), counter);
                _checker.AddTransfer(client.Protocol, counter, await client.TransferAsync(transfer));
            }
            else if (await client.ReadAsync(_accounts, read => _checker.AddBalances(audits, read)) is { Error: not null } failed)
                _checker.AddError(audits, $"{failed.Error} {failed.Text}");
        }
    }

    private async Task TakeBackupsAsync()
    {
        for (var number = 0; !_stop.IsCancellationRequested; number++)
        {
            var file = Path.Combine(_directory.Path, $"{number}.backup");
            try
            {
                await FirecloudBackup.BackupAsync(_library, file);
                _backups.Add(file);
            }
            catch (FirecloudException e)
            {
                _checker.AddError(BankChecker.Backups, e.Message);
            }
            await Task.Delay(_backups.Contains(file) ? BackupInterval : BackupRetryDelay, _stop.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task CheckFinalStateAsync()
    {
        await using var client = new LibraryBankClient(_library);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < FinalTimeout; await Task.Delay(OperationInterval))
        {
            var result = await client.RewriteAsync(_accounts);
            if (result.Error is null)
                result = await client.ReadAsync([.. _accounts, .. _counters], Check);
            if (result.Error is null)
                return;
            _checker.AddError(BankChecker.FinalReads, result.Text);
        }

        void Check(IReadOnlyList<string?> values)
        {
            _checker.AddBalances(BankChecker.FinalReads, [.. values.Take(_accounts.Length)]);
            foreach (var (counter, value) in _counters.Zip(values.Skip(_accounts.Length)))
                _checker.AddFinalCounter(counter, value);
        }
    }

    private async Task CheckBackupAsync(string file)
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        var options = new FirecloudClientOptions { ConnectTimeout = FinalTimeout, OperationTimeout = FinalTimeout };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        try
        {
            await FirecloudBackup.RestoreAsync(client, file);
            var entries = await client.GetManyAsync(_accounts.Select(key => (StoreKey)key));
            _checker.AddBalances(BankChecker.Backups, [.. entries.Select(entry => entry?.Text)]);
        }
        catch (Exception e) when (e is FirecloudException or BackupFileException)
        {
            _checker.AddViolation(BankChecker.Backups, $"a completed backup could not be restored: {e.Message}");
        }
    }
}
