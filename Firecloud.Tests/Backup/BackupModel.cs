// An executable model of docs/internals/backups.md. Each process is an iterator, and the code between two yields is one atomic
// operation on one key. A seeded scheduler interleaves the processes.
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
}

internal sealed class BackupModel(int seed, BackupMutant mutant)
{
    private const int KeyCount = 4;
    private const int Total = 100 * KeyCount;

    private readonly Random _random = new(seed);
    private readonly State[] _values = [.. Enumerable.Range(0, KeyCount).Select(key => new State(key, 100, 0))];
    private readonly KeyLock?[] _locks = new KeyLock?[KeyCount];
    private readonly SortedDictionary<int, Slot> _slots = [];
    private readonly Dictionary<int, bool> _isRecording = []; // The list of running backups.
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
            var (attempt, from, backups) = (++_clock, _random.Next(KeyCount), ReadBackups());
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
                    backups = ReadBackups();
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
            _isRecording[id] = true;
            var file = new State[KeyCount];
            for (var key = 0; key < KeyCount; key++)
            {
                do yield return true;
                while (_locks[key] is not null && mutant != BackupMutant.ScanIgnoresLocks);
                file[key] = _values[key];
            }
            yield return true;
            if (_isRecording.ContainsKey(id))
                _isRecording[id] = mutant == BackupMutant.RecordsWhileCollecting;
            var journal = new Dictionary<int, State>();
            for (var position = -1; mutant != BackupMutant.NoJournal; )
            {
                yield return true;
                (position, var slot) = _slots.FirstOrDefault(entry => entry.Key > position);
                if (slot is null)
                    break;
                if (
                    slot.Commit is { Backups: { } tag } commit
                    && (tag.Contains(id) || mutant == BackupMutant.CollectsEveryTaggedCommit)
                )
                    Collect(commit, journal);
            }
            yield return true;
            if (!_isRecording.Remove(id) && mutant != BackupMutant.IgnoresMissingEntry)
                continue;
            foreach (var write in journal.Values.Where(write => write.Balance > 0 || mutant != BackupMutant.IgnoresDeletes))
                file[write.Key] = write;
            BackupsWithJournal += journal.Count > 0 ? 1 : 0;
            _violation ??= FindViolation(file, before);
        }
    }

    private void Collect(Commit commit, Dictionary<int, State> journal)
    {
        foreach (var write in commit.Writes)
        {
            if (
                !journal.TryGetValue(write.Key, out var other)
                || write.Version > other.Version
                || mutant == BackupMutant.LastSlotWins
            )
                journal[write.Key] = write;
        }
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
            if (slot.Commit?.Backups?.Any(_isRecording.ContainsKey) == true && mutant != BackupMutant.CleansTaggedSlot)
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
            if (_random.Next(100) == 0)
                _isRecording.Clear();
            var key = _random.Next(5 * KeyCount);
            if (_hasBlindWrites && key < KeyCount)
                (_values[key], _locks[key]) = (new State(key, 100 * _random.Next(2), ++_clock), null);
        }
    }

    // Returns the IDs of the backups that are recording, or null if no backup is running.
    private int[]? ReadBackups() => _isRecording.Count == 0 ? null : [.. _isRecording.Keys.Where(id => _isRecording[id])];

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

    private sealed record Commit(int Attempt, State[] Writes, int[]? Backups);

    private sealed record Slot(int Version, Commit? Commit);
}
