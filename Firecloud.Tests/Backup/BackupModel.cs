// An executable model of docs/internals/backups.md. Each process is an iterator, and the code between two yields is one atomic
// operation on one key. A seeded scheduler interleaves the processes.
using System.Runtime.InteropServices;
using Firecloud.Client.Backup;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.TestSupport.Data;

namespace Firecloud.Tests.Backup;

/// <summary>A deliberate violation of one rule of the backup protocol.</summary>
public enum BackupMutant
{
    None,
    NoJournal,
    ScanIgnoresLocks,
    ReadsBackupsBeforeLocking,
    NoSecondCheck,
    ReusesTaggedSlot,
    CleansTaggedSlot,
    RecordsWhileCollecting,
    CollectsEveryTaggedCommit,
    LastSlotWins,
    IgnoresDeletes,
    IgnoresMissingEntry,
    SkipsStarting,
    SkipsStopping,
    IgnoresStartingCommits,
    IgnoresStoppingCommits,
    RecordsStartingCommits,
    RecordsStoppingCommits,
}

internal sealed class BackupModel(int seed, BackupMutant mutant)
{
    private const int KeyCount = 4;
    private const int Total = 100 * KeyCount;

    private static readonly Guid JournalOwner = Guid.AllBitsSet;

    private readonly Random _random = new(seed);
    private readonly State[] _values = [.. Enumerable.Range(0, KeyCount).Select(key => new State(key, 100, 0))];
    private readonly KeyLock?[] _locks = new KeyLock?[KeyCount];
    private readonly SortedDictionary<int, Slot> _slots = [];
    private readonly Dictionary<int, BackupState>[] _lists =
    [
        [],
        [],
    ]; // The running backups of each shard.
    private readonly List<Commit> _history = [];
    private readonly bool _hasBlindWrites = seed % 2 == 0; // Blind writes change the total, so only half of the runs have them.
    private int _clock;
    private int _endedBackups;
    private string? _violation;

    /// <summary>Gets the number of completed backups to which the journal contributed.</summary>
    public int BackupsWithJournal { get; private set; }

    /// <summary>Runs one schedule, and returns the first violation or null.</summary>
    public string? Run()
    {
        IEnumerable<bool>[] all = [Transfer(), Transfer(), Transfer(), BackUp(), BackUp(), Resolve(), Clean(), Disturb()];
        var processes = Array.ConvertAll(all, process => process.GetEnumerator());
        while (_endedBackups < 6 && _violation is null)
        {
            // Some processes stall for the entire round, which produces the long delays that most violations require.
            var active = Array.FindAll(processes, _ => _random.Next(5) < 2);
            for (var steps = _random.Next(12) * active.Length; steps > 0; steps--)
                active[_random.Next(active.Length)].MoveNext();
        }
        return _violation;
    }

    private IEnumerable<bool> Transfer()
    {
        for (var (name, slotVersion) = (0, 0); ; )
        {
            yield return true;
            if (slotVersion == 0)
                _slots[name = _random.Next()] = new Slot(slotVersion = ++_clock, null);
            var (attempt, from, backups) = (++_clock, _random.Next(KeyCount), ReadBackups(name));
            int[] keys = [from, (from + _random.Next(1, KeyCount)) % KeyCount];
            var read = new List<State>();
            foreach (var key in keys)
            {
                yield return true;
                if (_locks[key] is not null)
                    break;
                _locks[key] = new KeyLock(attempt, name, slotVersion);
                read.Add(_values[key] with { Version = ++_clock });
            }
            // The first check and the read of the backups are concurrent.
            var (isValid, backupsStep) = (read.Count == keys.Length, _random.Next(keys.Length + 1));
            for (var (step, next) = (0, 0); isValid && step <= keys.Length; step++)
            {
                yield return true;
                if (step != backupsStep)
                    isValid = _locks[keys[next++]]?.Attempt == attempt;
                else if (mutant != BackupMutant.ReadsBackupsBeforeLocking)
                    backups = ReadBackups(name);
            }
            for (var i = 0; isValid && backups is not null && mutant != BackupMutant.NoSecondCheck && i < keys.Length; i++)
            {
                yield return true;
                isValid = _locks[keys[i]]?.Attempt == attempt;
            }
            yield return true;
            Commit? commit = null;
            if (_slots.GetValueOrDefault(name)?.Version != slotVersion)
            {
                slotVersion = 0;
            }
            else if (isValid)
            {
                // A balance of 0 stands for a deleted key.
                var amount = _random.Next(3) == 0 ? read[0].Balance : read[0].Balance / 2;
                State[] writes = [read[0].Add(-amount), read[1].Add(amount)];
                _history.Add(commit = new Commit(attempt, writes, backups));
                _slots[name] = new Slot(slotVersion = ++_clock, commit);
                if (backups is not null && mutant != BackupMutant.ReusesTaggedSlot)
                    slotVersion = 0;
            }
            foreach (var key in keys)
            {
                yield return true;
                Finish(key, attempt, commit);
            }
        }
    }

    private IEnumerable<bool> BackUp()
    {
        for (; ; _endedBackups++)
        {
            do yield return true;
            while (_random.Next(8) != 0);
            var (id, before) = (++_clock, _values.ToArray());
            var first = mutant == BackupMutant.SkipsStarting ? BackupState.Recording : BackupState.Starting;
            foreach (var step in Change(list => list[id] = first).Concat(Advance(id, BackupState.Recording)))
                yield return step;
            var file = new State[KeyCount];
            for (var key = 0; key < KeyCount; key++)
            {
                do yield return true;
                while (_locks[key] is not null && mutant != BackupMutant.ScanIgnoresLocks);
                file[key] = _values[key];
            }
            var stopping = mutant == BackupMutant.SkipsStopping ? [] : Advance(id, BackupState.Stopping);
            var stop = stopping.Concat(Advance(id, BackupState.Collecting));
            foreach (var step in mutant == BackupMutant.RecordsWhileCollecting ? [] : stop)
                yield return step;
            var journal = new BackupJournal(JournalOwner, new SizeLimits(100, 100));
            for (var position = -1; mutant != BackupMutant.NoJournal; )
            {
                yield return true;
                (position, var slot) = _slots.FirstOrDefault(entry => entry.Key > position);
                if (slot is null)
                    break;
                if (slot.Commit is { Backups: { } tag } commit)
                    Collect(commit, tag.GetValueOrDefault(id), journal);
            }
            var isIntact = true;
            foreach (var list in _lists)
            {
                yield return true;
                isIntact &= list.Remove(id);
            }
            if (!isIntact && mutant != BackupMutant.IgnoresMissingEntry)
                continue;
            var writes = journal.Complete().Select(write => MemoryMarshal.Read<State>(write.Value));
            foreach (var write in writes.Where(write => write.Balance > 0 || mutant != BackupMutant.IgnoresDeletes))
                file[write.Key] = write;
            BackupsWithJournal += journal.IsEmpty ? 0 : 1;
            _violation ??= FindViolation(file, before);
        }
    }

    private IEnumerable<bool> Advance(int id, BackupState state) =>
        Change(list =>
        {
            if (list.ContainsKey(id))
                list[id] = state;
        });

    // Changes one list after the other. A long pause lets transactions that depend on each other read different states.
    private IEnumerable<bool> Change(Action<Dictionary<int, BackupState>> change)
    {
        var first = _random.Next(2);
        yield return true;
        change(_lists[first]);
        for (var steps = _random.Next(6) == 0 ? 25 : _random.Next(2); steps > 0; steps--)
            yield return true;
        change(_lists[1 - first]);
    }

    // The model uses the real journal, so a mutant changes the journal's input.
    private void Collect(Commit commit, BackupState state, BackupJournal journal)
    {
        state = (mutant, state) switch
        {
            (BackupMutant.CollectsEveryTaggedCommit, _) => BackupState.Recording,
            (BackupMutant.RecordsStartingCommits, BackupState.Starting) => BackupState.Recording,
            (BackupMutant.RecordsStoppingCommits, BackupState.Stopping) => BackupState.Recording,
            (BackupMutant.IgnoresStartingCommits, BackupState.Starting) => BackupState.Collecting,
            (BackupMutant.IgnoresStoppingCommits, BackupState.Stopping) => BackupState.Collecting,
            _ => state,
        };
        var writes = Array.ConvertAll(commit.Writes, write =>
        {
            var version = Make.Version(1, (ulong)(mutant == BackupMutant.LastSlotWins ? ++_clock : write.Version));
            var value = MemoryMarshal.AsBytes<State>([write]).ToArray();
            return new TransactionWrite(new Key($"{write.Key}"), version, value, ValueKind.String, 0, 0);
        });
        var list = RunningBackup.Encode([new RunningBackup(JournalOwner, state, 0)]);
        journal.Add(new CommitRecord(1, writes, list) { JournalId = (ulong)commit.Attempt }.Encode());
    }

    private string? FindViolation(State[] file, State[] before)
    {
        if (!_hasBlindWrites && file.Sum(state => state.Balance) != Total)
            return $"The total is {file.Sum(state => state.Balance)} instead of {Total}.";
        if (before.Any(IsMissing))
            return "A write that completed before the backup is missing.";
        return _history.Exists(commit => commit.Writes.Any(write => file[write.Key] == write) && commit.Writes.Any(IsMissing))
            ? "The backup contains a part of a transaction."
            : null;

        bool IsMissing(State write) => file[write.Key].Version < write.Version;
    }

    private IEnumerable<bool> Resolve()
    {
        while (true)
        {
            yield return true;
            var key = _random.Next(KeyCount);
            if (_random.Next(3) != 0 || _locks[key] is not { } held)
                continue;
            yield return true;
            if (_slots.GetValueOrDefault(held.Slot)?.Version == held.SlotVersion)
                _slots[held.Slot] = new Slot(++_clock, null);
            var commit = _slots.GetValueOrDefault(held.Slot)?.Commit;
            yield return true;
            Finish(key, held.Attempt, commit?.Attempt == held.Attempt ? commit : null);
        }
    }

    private IEnumerable<bool> Clean()
    {
        while (true)
        {
            yield return true;
            if (_slots.Count == 0)
                continue;
            var (name, slot) = _slots.ElementAt(_random.Next(_slots.Count));
            foreach (var write in slot.Commit?.Writes ?? [])
            {
                yield return true;
                Finish(write.Key, slot.Commit!.Attempt, slot.Commit);
            }
            yield return true;
            var journals = slot.Commit?.Backups?.Where(entry => entry.Value != BackupState.Collecting) ?? [];
            if (journals.Any(entry => _lists[name % 2].ContainsKey(entry.Key)) && mutant != BackupMutant.CleansTaggedSlot)
                continue;
            yield return true;
            if (_slots.GetValueOrDefault(name)?.Version == slot.Version)
                _slots.Remove(name);
        }
    }

    // Lets the entries of backups expire, and overwrites keys and their locks with blind puts and deletes.
    private IEnumerable<bool> Disturb()
    {
        while (true)
        {
            yield return true;
            if (_random.Next(150) == 0)
                _lists[_random.Next(2)].Clear();
            var key = _random.Next(5 * KeyCount);
            if (_hasBlindWrites && key < KeyCount)
                (_values[key], _locks[key]) = (new State(key, 100 * _random.Next(2), ++_clock), null);
        }
    }

    // Returns the list in the shard of a slot, or null if it is empty.
    private Dictionary<int, BackupState>? ReadBackups(int slot) => _lists[slot % 2].Count == 0 ? null : new(_lists[slot % 2]);

    private void Finish(int key, int attempt, Commit? commit)
    {
        if (_locks[key]?.Attempt == attempt)
            (_values[key], _locks[key]) = (commit?.Writes.Single(write => write.Key == key) ?? _values[key], null);
    }

    private readonly record struct State(int Key, int Balance, int Version)
    {
        public State Add(int amount) => this with { Balance = Balance + amount };
    }

    private sealed record KeyLock(int Attempt, int Slot, int SlotVersion);

    private sealed record Commit(int Attempt, State[] Writes, Dictionary<int, BackupState>? Backups);

    private sealed record Slot(int Version, Commit? Commit);
}
