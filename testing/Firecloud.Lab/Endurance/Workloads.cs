using System.Diagnostics;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Lab.Bank;
using Firecloud.Lab.Clients;
using Firecloud.Protocol.Replicas;
using Firecloud.TestSupport.Checker;
using static Firecloud.Lab.Endurance.SecureCluster;

namespace Firecloud.Lab.Endurance;

/// <summary>
/// The workloads of an endurance run. See docs/internals/endurance.md for the property that each of them checks.
/// </summary>
internal sealed class Workloads(LoadRunner load, int keys, int seed)
{
    private const string Data = "data";
    private const string Sessions = "sessions";
    private const string Registers = "registers";
    private const string Undos = "undos";
    private const string Watches = "watches";
    private const string Transfers = "transfers";
    private const string Jobs = "jobs";
    private const string Streams = "streams";
    private const string Locks = "locks";
    private const string Connections = "connections";
    private const string Backups = "backups";

    private const int Accounts = 32;
    private const int SessionsPerClient = 64;
    private const int StreamProducers = 2;
    private const string AccountPrefix = Prefix + "account/";

    // There is one Redis client for each member. The clients with higher indexes use the .NET client.
    private const int Clients = Members + 2;

    private static readonly TimeSpan Window = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan MaxDelay = TimeSpan.FromMinutes(3);
    private static readonly string[] AccountKeys = [.. Enumerable.Range(0, Accounts).Select(i => $"{AccountPrefix}{i}")];

    private readonly Random _seeds = new(seed);
    private readonly DataSetChecker _data = new(keys);
    private readonly ListWorkload _queue = new(Prefix + "jobs");
    private readonly LockChecker _lock = new();
    private readonly BankChecker _bank = new(Accounts) { OnViolation = load.Log.Check };
    private readonly FirecloudClient _bulk = load.Client.WithTimeout(TimeSpan.FromMinutes(1));

    // The number of results that each checker has examined. A checker without results fails the run.
    private readonly Dictionary<string, long> _checked = (
        (string[])[Data, Sessions, Registers, Undos, Watches, Jobs, Streams, Locks, Connections, Backups]
    ).ToDictionary(name => name, _ => 0L);

    private StreamWorkload Events => field ??= new StreamWorkload(Prefix + "events", violation => Check(Streams, violation));

    public async Task PreloadAsync()
    {
        await using (var client = load.CreateClient(Streams, 0))
            await Events.CreateGroupAsync(client.ExecuteAsync);
        await _bulk.PutManyAsync(AccountKeys.ToDictionary(key => key, _ => BankChecker.Format(BankChecker.InitialBalance)));
        await Parallel.ForEachAsync(Enumerable.Range(0, keys).Chunk(1000), load.End, async (chunk, stop) =>
            await _bulk.PutManyAsync(chunk.ToDictionary(DataSetChecker.GetKey, key => DataSetChecker.GetValue(key, 0)), stop)
        );
    }

    /// <summary>Runs all workloads until the load ends.</summary>
    public Task RunAsync(TimeSpan backupInterval) =>
        Task.WhenAll(
            Start(Data, Clients, percent: 46, AccessDataAsync),
            Start(Sessions, Members, percent: 20, UseSessionsAsync),
            Start(Registers, 1, percent: 12, (_, interval, random) => CheckRegistersAsync(interval * Clients, random)),
            Start(Undos, 1, percent: 4, (_, interval, random) => CheckUndosAsync(interval * Clients, random)),
            Start(Watches, 1, percent: 5, (_, interval, random) => CheckWatchesAsync(interval, random)),
            Start(Watches, 1, percent: 1, (_, interval, _) => KeepWatchingAsync(interval)),
            Start(Transfers, Clients, percent: 3, TransferAsync),
            Start(Jobs, 2, percent: 1, (index, interval, _) => PushJobsAsync(3 * index, interval)),
            Start(Jobs, 2, percent: 2, (index, interval, _) => RunJobsAsync(1 + index, interval)),
            Start(Streams, StreamProducers, percent: 2, (index, interval, _) => ProduceEventsAsync(2 * index, interval)),
            Start(Streams, 2, percent: 2, (index, interval, _) => ConsumeEventsAsync(index, interval)),
            Start(Locks, 3, percent: 1, (_, interval, random) => load.RepeatAsync(Locks, interval, () => HoldLockAsync(random))),
            Start(Connections, 1, percent: 1, (_, interval, random) =>
                load.RepeatAsync(Connections, interval, () => ConnectAsync(random))
            ),
            TakeBackupsAsync(backupInterval)
        );

    /// <summary>
    /// Fills the change logs between the last restart of the master and the second third of the run. The paced workloads would
    /// need over an hour for that, and the growth would look like a leak.
    /// </summary>
    public async Task FillChangeLogsAsync(TimeSpan runDuration)
    {
        var batches = new Queue<int[]>(Enumerable.Range(0, Math.Min(keys, new ChangeLogLimits().MaxEntries)).Chunk(100));
        await load.DelayAsync(runDuration / 4);
        await load.RepeatAsync(Watches, runDuration / 12 / batches.Count, async () =>
        {
            if (!batches.TryPeek(out var batch))
                return;
            var entries = batch.ToDictionary(key => $"{Prefix}filler/{key:D8}", _ => "");
            if (await load.CallAsync(Watches, () => _bulk.PutManyAsync(entries)))
                batches.Dequeue();
        });
    }

    /// <summary>Checks the whole data set, the accounts, the queue and the stream after the load has ended.</summary>
    public async Task CheckFinalStateAsync()
    {
        var entries = _bulk.EntriesAsync(KeyRange.Prefix(DataSetChecker.Prefix));
        Check(Data, await _data.CheckScanAsync(entries.Select(entry => (entry.Key.Text, entry.Value.Text))), count: 0);
        Check(Jobs, _queue.Checker.CheckDelivered(DateTime.UtcNow), count: 0);
        Check(Streams, Events.Checker.Jobs.CheckDelivered(DateTime.UtcNow), count: 0);
        await LabBank.CheckFinalStateAsync(_bulk, _bank, AccountKeys, [.. Enumerable.Range(0, Clients).Select(GetCounter)]);
        foreach (var name in _checked.Where(c => c.Value == 0).Select(c => c.Key).Concat(_bank.KindsWithoutSuccess))
            load.Log.Add(EventKind.Failure, name, "No result was checked.");
        var counts = string.Join(", ", _checked.Select(c => $"{c.Key} {c.Value}"));
        load.Log.Add(
            EventKind.Finished,
            "run",
            $"All {keys} keys were read at the end. Checked results: {counts}. Bank: {_bank.Summary}."
        );
    }

    private static string GetCounter(int client) => $"{Prefix}counter/{client}";

    private Task<bool[]> Start(string name, int clients, double percent, Func<int, TimeSpan, Random, Task> run) =>
        Task.WhenAll(
            Enumerable
                .Range(0, clients)
                .Select(i =>
                    load.Log.TryAsync(name, () => run(i, load.GetInterval(percent / clients), new Random(_seeds.Next())))
                )
        );

    private void Check(string workload, string? violation, int count = 1)
    {
        load.Log.Check(workload, violation);
        lock (_checked)
            _checked[workload] += count;
    }

    private async Task AccessDataAsync(int index, TimeSpan interval, Random random)
    {
        await using var client = load.CreateClient(Data, index);
        await load.RepeatAsync(Data, interval, async () =>
        {
            // The distribution is skewed, so that some reads find a recent write and others miss every cache.
            var key = (int)(Math.Pow(random.NextDouble(), 4) * (keys / Clients)) * Clients + index;
            var name = DataSetChecker.GetKey(key);
            if (random.Next(4) == 0)
            {
                var write = _data.BeginWrite();
                var result = await client.RunAsync(
                    Operation.Put(index, name, DataSetChecker.GetValue(key, write)),
                    LoadRunner.Timeout
                );
                _data.EndWrite(key, write, result.Response.Outcome);
            }
            else if (await client.RunAsync(Operation.Get(index, name), LoadRunner.Timeout) is { Error: null } read)
                Check(Data, _data.CheckRead(key, read.Response.Value));
        });
    }

    // Simulates user sessions with expiring keys. Most keys are left to expire, so that the nodes must remove them. The values
    // are large, so that the stores keep compacting.
    private async Task UseSessionsAsync(int node, TimeSpan interval, Random random)
    {
        await using var client = load.CreateClient(Sessions, node);
        var (sessions, number) = (new Session?[SessionsPerClient], 0);
        await load.RepeatAsync(Sessions, interval, async () =>
        {
            var (slot, call) = (random.Next(sessions.Length), DateTime.UtcNow);
            if (sessions[slot] is not { } session || random.Next(4) == 0)
            {
                var (key, seconds) = ($"{Prefix}session/{node}.{number++}", random.Next(2, 60));
                var value = Convert.ToBase64String(RandomNumberGenerator.GetBytes(random.Next(100, 12_000)));
                if (await client.ExecuteAsync("SET", key, value, "EX", $"{seconds}") is (Outcome.Done, _))
                    sessions[slot] = new Session(key, value, TimeSpan.FromSeconds(seconds), call, DateTime.UtcNow);
                return;
            }
            var renews = random.Next(5) == 0;
            var (outcome, reply) = await client.ExecuteAsync(
                renews ? ["GETEX", session.Key, "EX", $"{session.TimeToLive.TotalSeconds}"] : ["GET", session.Key]
            );
            if (reply is not null)
                Check(Sessions, session.CheckRead(reply.IsNull ? null : reply.Text, call, DateTime.UtcNow));
            if (renews && outcome != Outcome.Refused)
                sessions[slot] = reply is { IsNull: false } ? session with { Call = call, Return = DateTime.UtcNow } : null;
        });
    }

    // Runs a workload in time windows. Each window uses new keys, so its history can be checked and then discarded.
    private Task RepeatWindowsAsync(string workload, Func<string, Task> runWindow)
    {
        var number = 0;
        return load.RepeatAsync(workload, Window, async () =>
        {
            await runWindow($"{Prefix}{workload}/{number++}/");
            await load.CallAsync(workload, () => load.Client.DeletePrefixAsync($"{Prefix}{workload}/"));
        });
    }

    private Task CheckRegistersAsync(TimeSpan interval, Random random) => RepeatWindowsAsync(Registers, async prefix =>
        {
            ILabClient[] clients = [.. Enumerable.Range(0, Clients).Select(i => load.CreateClient(Registers, i))];
            await using var window = new LabLoad(clients, supportsIncrement: true, random.Next(1 << 30), LoadRunner.Timeout)
            {
                OperationInterval = interval,
                MapKey = (_, name) => prefix + name,
            };
            window.Start();
            await load.DelayAsync(Window);
            await window.StopAsync();
            var check = LinearizabilityChecker.Check(window.History);
            Check(Registers, check.IsOk ? null : check.Text, window.History.Count(operation => operation.IsCertain));
        });

    // These clients give up on purpose, so their errors are not recorded.
    private Task CheckUndosAsync(TimeSpan interval, Random random) => RepeatWindowsAsync(Undos, async prefix =>
        {
            var nodes = Enumerable
                .Range(0, Members)
                .Select(Func<ILabClient> (node) => () => load.Cluster.CreateRedisClient(node));
            await using var window = new UndoLoad([.. nodes], load.Client, prefix, interval, random.Next(1 << 30));
            await load.DelayAsync(Window);
            Check(Undos, await window.StopAsync(Strictness.Writes));
        });

    // Regularly replaces the watching clients, which also tests that the nodes release the sessions of closed clients.
    private Task CheckWatchesAsync(TimeSpan interval, Random random) => RepeatWindowsAsync(Watches, async prefix =>
        {
            FirecloudClient[] clients = [await load.Cluster.ConnectAsync()];
            await using var window = new LabWatchers(
                clients,
                load.CreateClient(Watches, Members),
                prefix,
                interval,
                random.Next(1 << 30)
            );
            await load.DelayAsync(Window);
            var (changes, _, violations) = await window.StopAsync(requiresKeys: false);
            Check(Watches, violations is [] ? null : string.Join("; ", violations), changes);
            load.Log.Add(EventKind.Condition, ClientExit, Watches);
        });

    // One watch lasts for the whole run. It follows a counter, and must deliver each increment before the next one is sent.
    private async Task KeepWatchingAsync(TimeSpan interval)
    {
        const string Key = Prefix + "beacon";
        var seen = 0L;
        var watching = load.Log.TryAsync(Watches, WatchAsync);
        await load.RepeatAsync(Watches, interval, () => load.CallAsync(Watches, IncrementAsync));
        await watching;

        async Task IncrementAsync()
        {
            var (written, clock) = (await load.Client.IncrementAsync(Key, 1), Stopwatch.StartNew());
            while (Volatile.Read(ref seen) < written && clock.Elapsed < Window * 2 && !load.End.IsCancellationRequested)
                await load.DelayAsync(interval / 2);
            Check(Watches, clock.Elapsed < Window * 2 ? null : $"the watcher saw {seen}, but not {written}", count: 0);
        }

        async Task WatchAsync()
        {
            try
            {
                await foreach (var change in load.Client.WatchKeyAsync(Key, cancellationToken: load.End))
                {
                    if (change.Kind is WatchEventKind.Gap or WatchEventKind.CaughtUp)
                        continue;
                    var value = BankChecker.Parse(change.Entry?.Text);
                    Check(Watches, value >= seen ? null : $"the watcher saw {value} after {seen}");
                    Volatile.Write(ref seen, value);
                }
            }
            catch (OperationCanceledException) when (load.End.IsCancellationRequested)
            {
                // The load has ended.
            }
        }
    }

    private async Task TransferAsync(int index, TimeSpan interval, Random random)
    {
        int? node = index < Members ? index : null;
        await using IBankClient client = node is null
            ? new LibraryBankClient(load.Client)
            : new RespBankClient(load.Cluster.CreateRedisClient(index), LoadRunner.Timeout);
        await load.RepeatAsync(Transfers, interval, () =>
            load.RunAsync(Transfers, node, () => LabBank.RunOperationAsync(client, _bank, AccountKeys, GetCounter(index), random))
        );
    }

    private async Task PushJobsAsync(int node, TimeSpan interval)
    {
        await using var client = load.CreateClient(Jobs, node);
        await load.RepeatAsync(Jobs, interval, async () =>
        {
            var violation = await _queue.PushAsync(client.ExecuteAsync);
            Check(Jobs, violation ?? _queue.Checker.CheckDelivered(DateTime.UtcNow - MaxDelay), count: 0);
        });
    }

    private async Task RunJobsAsync(int node, TimeSpan interval)
    {
        await using var client = load.CreateClient(Jobs, node);
        var work = _queue.CreateWorker(client.ExecuteAsync, node, violation => Check(Jobs, violation));
        var clock = Stopwatch.StartNew();
        // The workers pause for part of each minute, so that the queue is sometimes long and sometimes empty. A paused
        // worker disconnects, because it would otherwise notice a restart of its node only after the fault has ended.
        await load.RepeatAsync(Jobs, interval, () => clock.Elapsed.Seconds < 15 ? client.DisposeAsync().AsTask() : work());
        await ListWorkload.DrainAsync(_queue.Checker, work);
    }

    private async Task ProduceEventsAsync(int node, TimeSpan interval)
    {
        await using var client = load.CreateClient(Streams, node);
        var maxLength = StreamProducers * (int)(2 * MaxDelay / interval);
        await load.RepeatAsync(Streams, interval, async () =>
        {
            await Events.ProduceAsync(client.ExecuteAsync, maxLength);
            Check(Streams, Events.Checker.Jobs.CheckDelivered(DateTime.UtcNow - MaxDelay), count: 0);
        });
    }

    private async Task ConsumeEventsAsync(int node, TimeSpan interval)
    {
        await using var client = load.CreateClient(Streams, node);
        await load.RepeatAsync(Streams, interval, ConsumeAsync);
        await ListWorkload.DrainAsync(Events.Checker.Jobs, ConsumeAsync);

        Task ConsumeAsync() => Events.ConsumeAsync(client.ExecuteAsync, $"consumer-{node}");
    }

    private Task<bool> HoldLockAsync(Random random) => load.CallAsync(Locks, async () =>
        {
            var options = new LockOptions { Lease = TimeSpan.FromSeconds(3), Wait = TimeSpan.FromSeconds(5) };
            await using var held = await load.Client.TryLockAsync(Prefix + "lock", options);
            if (held is null)
                return;
            Check(Locks, _lock.Acquire(held.FencingToken, held.Lost));
            // Sometimes hold the lock long enough that its lease must be renewed.
            await Task.Delay(random.Next(random.Next(8) == 0 ? 5000 : 50), held.Lost)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _lock.Release(held.FencingToken);
        });

    // Opens a connection and closes it without ending its WATCH, MULTI or subscription, so that the node must clean up.
    private async Task ConnectAsync(Random random)
    {
        var name = $"{Prefix}connection/{random.Next()}";
        string[][] commands =
        [
            ["GET", name],
            ["WATCH", name],
            ["MULTI"],
            ["SUBSCRIBE", name],
            ["SUBSCRIBE", $"__keyspace@0__:{name}"],
        ];
        await using var client = load.CreateClient(Connections, random.Next(Members));
        if (await client.ExecuteAsync(commands[random.Next(commands.Length)]) is (Outcome.Done, _))
            Check(Connections, null);
    }

    private async Task TakeBackupsAsync(TimeSpan interval)
    {
        await load.DelayAsync(interval / 3);
        await load.RepeatAsync(Backups, interval, async () =>
        {
            while (!load.End.IsCancellationRequested && !await load.CallAsync(Backups, TakeBackupAsync))
                await load.DelayAsync(LoadRunner.Timeout);
        });
    }

    private async Task TakeBackupAsync()
    {
        var (file, from) = (Path.Combine(load.Cluster.Network.Slot.WorkDirectory, "endurance.backup"), DateTime.UtcNow);
        File.Delete(file);
        Check(Backups, await _data.CheckScanAsync(ReadAsync()));
        var text = $"{new FileInfo(file).Length >> 20} MiB written and checked in {(DateTime.UtcNow - from).TotalSeconds:0} s";
        load.Log.Add(new RunEvent(from, DateTime.UtcNow, EventKind.Progress, Backups, text));

        async IAsyncEnumerable<(string, string)> ReadAsync()
        {
            var summary = await FirecloudBackup.BackupAsync(load.Cluster.Cells.Client, file, null, load.Cluster.Cells.Stop);
            Check(Backups, summary.CorruptKeys.Count == 0 ? null : "the backup lacks corrupt collections", count: 0);
            using var reader = new BackupReader(file);
            var balances = new List<string>();
            foreach (var (index, record) in reader.ReadRecords().Index())
            {
                var (key, value) = (Encoding.UTF8.GetString(record.Key), Encoding.UTF8.GetString(record.Value));
                if (key.StartsWith(DataSetChecker.Prefix, StringComparison.Ordinal))
                    yield return (key, value);
                else if (key.StartsWith(AccountPrefix, StringComparison.Ordinal))
                    balances.Add(value);
                if (index % 1000 == 0)
                    await Task.Delay(1); // Yield, so that this loop does not starve the clients of pool threads.
            }
            _bank.AddBalances(BankChecker.Backups, balances);
        }
    }
}
