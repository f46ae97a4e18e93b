using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Host.Backup;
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

    /// <summary>Runs a random transfer or an audit, and passes its result to the checker.</summary>
    public static async Task<LabResult> RunOperationAsync(
        IBankClient client,
        BankChecker checker,
        string[] accounts,
        string counter,
        Random random
    )
    {
        if (random.Next(TransfersPerAudit + 1) == 0)
        {
            var audits = BankChecker.Audits(client.Protocol);
            var audit = await client.ReadAsync(accounts, read => checker.AddBalances(audits, read));
            if (audit.Error is not null)
                checker.AddError(audits, $"{audit.Error} {audit.Text}");
            return audit;
        }
        var from = random.Next(accounts.Length);
        var to = (from + random.Next(1, accounts.Length)) % accounts.Length;
        var result = await client.TransferAsync(
            new Transfer(accounts[from], accounts[to], random.Next(1, MaxAmount + 1), counter)
        );
        checker.AddTransfer(client.Protocol, counter, result);
        return result;
    }

    /// <summary>Checks that no account is locked, and passes the final balances and counters to the checker.</summary>
    public static async Task CheckFinalStateAsync(
        FirecloudClient library,
        BankChecker checker,
        string[] accounts,
        string[] counters
    )
    {
        await using var client = new LibraryBankClient(library);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < FinalTimeout; await Task.Delay(100))
        {
            var result = await client.RewriteAsync(accounts);
            if (result.Error is null)
                result = await client.ReadAsync([.. accounts, .. counters], Check);
            if (result.Error is null)
                return;
            checker.AddError(BankChecker.FinalReads, result.Text);
        }

        void Check(IReadOnlyList<string?> values)
        {
            checker.AddBalances(BankChecker.FinalReads, [.. values.Take(accounts.Length)]);
            foreach (var (counter, value) in counters.Zip(values.Skip(accounts.Length)))
                checker.AddFinalCounter(counter, value);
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
        await CheckFinalStateAsync(_library, _checker, _accounts, _counters);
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
        for (; !_stop.IsCancellationRequested; await Task.Delay(OperationInterval))
            await RunOperationAsync(client, _checker, _accounts, counter, random);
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
