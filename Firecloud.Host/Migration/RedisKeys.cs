using System.Collections.Concurrent;
using System.Text;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using StackExchange.Redis;

namespace Firecloud.Host.Migration;

/// <summary>The keys of a Redis server as the source or target of a <see cref="Transfer"/>.</summary>
internal sealed class RedisKeys : ITransferTarget
{
    private const int MaxCommandsInFlight = 2000;
    private const int MaxBytesInFlight = 4 << 20;

    private readonly RedisSession _session;
    private readonly RedisDatabase[] _databases;
    private readonly SizeLimits _limits;
    private readonly List<Task> _pending = [];
    private readonly ConcurrentQueue<byte[]> _keptKeys = [];
    private readonly HashSet<int> _checkedDatabases = [0];
    private readonly Dictionary<Key, string> _misreads = [];
    private readonly bool _skipsEmptyDatabases; // A server may have fewer databases than Firecloud.
    private long _pendingBytes;
    private long _keysRead;
    private long _possibleChanges; // The number of writes sent that may have changed data on the server.

    public RedisKeys(RedisSession session, RedisDatabase[] selected, SizeLimits limits)
    {
        _skipsEmptyDatabases = selected is [];
        if (selected is [])
            selected = [.. DatabaseKeys.Numbers.Union(session.KeyCounts.Keys).Select(RedisDatabase.WithSameNumber)];
        _session = session;
        _limits = limits;
        _databases = [.. selected.OrderByDescending(database => database.Prefix.Length)];
    }

    public bool IsTarget { get; init; }

    public bool KeepsExistingKeys { get; init; }

    public IReadOnlyCollection<byte[]> KeptKeys => _keptKeys;

    /// <summary>Gets a value indicating whether a read of all keys is checked with <see cref="RedisCounts"/>.</summary>
    public bool ChecksCounts { get; init; }

    public IEnumerable<KeyValuePair<Key, string>> Misreads => _misreads;

    /// <summary>Gets a text that identifies this run of the server and the selected databases.</summary>
    /// <remarks>The address is unsuitable, because a tunnel or a temporary server gives it to one source after another.</remarks>
    public string Identity => $"{_session.RunId ?? $"{Guid.NewGuid()}"} {Selection}";

    /// <summary>Gets a value indicating whether a database that is not selected has had keys.</summary>
    public bool IsServerShared => _session.KeyCounts.Keys.Except(_databases.Select(database => database.Number)).Any();

    public IEnumerable<int> DatabaseNumbers => UsedDatabases.Select(database => database.Number);

    public bool MayHaveChanged => Interlocked.Read(ref _possibleChanges) > 0;

    public byte[][] Prefixes => Array.ConvertAll(_databases, database => database.Prefix);

    public double Fraction =>
        (double)_keysRead / Math.Max(1, _databases.Sum(database => _session.KeyCounts.GetValueOrDefault(database.Number)));

    public bool HasExactExpirations => _session.HasExpireTime;

    private string Selection =>
        string.Join(
            ' ',
            _databases.Select(each => $"{each.Number}={Convert.ToHexString(each.Prefix)}").Order(StringComparer.Ordinal)
        );

    private IEnumerable<RedisDatabase> UsedDatabases =>
        _databases.Where(each => !_skipsEmptyDatabases || each.Number == 0 || _session.KeyCounts.ContainsKey(each.Number));

    public async IAsyncEnumerable<SourceRecord> ReadAsync()
    {
        await foreach (var each in ReadAsync(ReadAllAsync))
        {
            _keysRead += each.Record.KeyCount;
            yield return each;
        }
        await _session.CheckServerAsync();
    }

    /// <summary>Reads the given keys, and omits those that do not exist.</summary>
    public IAsyncEnumerable<SourceRecord> ReadAsync(IReadOnlyList<Key> keys) =>
        ReadAsync(
            (reader, database) =>
                reader.ReadAsync(
                    keys.Where(key => key.Span.StartsWith(database.Prefix)).Select(key => key.Bytes[database.Prefix.Length..])
                )
        );

    /// <summary>Checks the server, and finds the databases that have received their first key.</summary>
    /// <exception cref="Options.BadInputException">Such a database needs a prefix.</exception>
    public async Task RefreshAsync()
    {
        await _session.CountKeysAsync();
        foreach (var number in _skipsEmptyDatabases ? _session.KeyCounts.Keys : Enumerable.Empty<int>())
            _ = RedisDatabase.WithSameNumber(number);
    }

    /// <summary>Returns the keys that the given names denote in any database.</summary>
    public HashSet<Key> GetKeys(IEnumerable<Key> names) =>
        [.. UsedDatabases.SelectMany(database => names.Select(name => database.ToKey(name.Bytes)))];

    public async IAsyncEnumerable<Key> FindStreamsAsync()
    {
        foreach (var database in UsedDatabases)
        {
            var reader = await CreateReaderAsync(database);
            await foreach (var name in reader.ScanAsync("TYPE", "stream").SelectMany(page => page))
                yield return database.ToKey(name);
        }
    }

    public Task RaiseEpochAsync(uint sourceEpoch) => Task.CompletedTask;

    public async Task WriteAsync(IAsyncEnumerable<BackupRecord> records, ProgressStep step)
    {
        await using var source = records.GetAsyncEnumerator();
        while (await source.MoveNextAsync())
        {
            var record = source.Current;
            var database = GetDatabase(record.Key);
            await CheckDatabaseAsync(database.Number);
            var name = record.Key[database.Prefix.Length..];
            if (!KeepsExistingKeys)
            {
                if (record.ValueKind != ValueKind.String)
                    Send(database.Number, "UNLINK", [name]);
                await WriteKeyAsync(source, database.Number, name, step);
            }
            else if (record is { ValueKind: ValueKind.String, ExpiresAt: 0 })
            {
                _pending.Add(CreateStringAsync(database.Number, name, record));
                await AdvanceAsync(step, 0, record.Size);
            }
            else
            {
                // Several commands cannot share a condition, so they build the key under another name.
                var temporary = Encoding.UTF8.GetBytes($"firecloud-export:{Guid.NewGuid():N}");
                await WriteKeyAsync(source, database.Number, temporary, step);
                _pending.Add(RenameAsync(database.Number, temporary, name, record.Key));
            }
            step.Add(1, 0);
        }
        await CompleteAsync(step);
    }

    public async Task DeleteAsync(IEnumerable<byte[]> keys, ProgressStep step)
    {
        foreach (var key in keys)
        {
            var database = GetDatabase(key);
            Send(database.Number, "UNLINK", [key[database.Prefix.Length..]]);
            await AdvanceAsync(step, 1, key.Length);
        }
        await CompleteAsync(step);
    }

    private static (string Command, IEnumerable<object> Arguments) CreateWrite(BackupRecord record)
    {
        var type = ValueKinds.ToType(record.ValueKind);
        if (type == ValueKind.String)
            return ("SET", [record.Value]);
        var elements = CollectionValue.Decode(record.Value, type);
        return type switch
        {
            ValueKind.Hash => ("HSET", elements.SelectMany(each => new object[] { each.Name.ToArray(), each.Value.ToArray() })),
            ValueKind.SortedSet => ("ZADD", elements.SelectMany(each => new object[] { each.Score, each.Name.ToArray() })),
            _ => (type == ValueKind.Set ? "SADD" : "RPUSH", elements.Select(each => (object)each.Name.ToArray())),
        };
    }

    private IAsyncEnumerable<SourceRecord> ReadAllAsync(RedisReader reader, RedisDatabase database)
    {
        var records = reader.ScanAsync().SelectMany(reader.ReadAsync);
        return ChecksCounts
            ? new RedisCounts(_session, database, (key, reason) => _misreads[key] = reason).CheckAsync(records)
            : records;
    }

    private async IAsyncEnumerable<SourceRecord> ReadAsync(Func<RedisReader, RedisDatabase, IAsyncEnumerable<SourceRecord>> read)
    {
        foreach (var database in UsedDatabases)
        {
            await foreach (var each in read(await CreateReaderAsync(database), database))
            {
                var owner = GetDatabase(each.Record.Key).Number;
                if (owner == database.Number)
                    yield return each;
                else if (!IsTarget)
                    yield return each with
                    {
                        Error =
                            $"This key of database {database.Number} has the prefix of database {owner}. Choose another prefix.",
                    };
            }
        }
    }

    private async Task<RedisReader> CreateReaderAsync(RedisDatabase database)
    {
        await CheckDatabaseAsync(database.Number);
        return new RedisReader(_session, database, _limits);
    }

    // StackExchange.Redis ignores the response to its implicit SELECT, and would use the wrong database if that command failed.
    private async Task CheckDatabaseAsync(int number)
    {
        if (_checkedDatabases.Contains(number))
            return;
        await _session.SendAsync(number, "SELECT", number);
        _checkedDatabases.Add(number);
    }

    // A key belongs to the database with the longest matching prefix, so that an export reverses the mapping of an import.
    private RedisDatabase GetDatabase(byte[] key) => _databases.First(database => key.AsSpan().StartsWith(database.Prefix));

    private void Send(int database, string command, object[] arguments) =>
        _pending.Add(SendWriteAsync(database, command, arguments));

    private async Task<RedisResult> SendWriteAsync(int database, string command, object[] arguments)
    {
        Interlocked.Increment(ref _possibleChanges);
        try
        {
            var result = await _session.SendAsync(database, command, arguments);
            if (command == "UNLINK" && (long)result == 0)
                Interlocked.Decrement(ref _possibleChanges);
            return result;
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsRefusal(e))
        {
            Interlocked.Decrement(ref _possibleChanges);
            throw;
        }
    }

    // Consumes all chunks of the key that starts at the current record.
    private async Task WriteKeyAsync(IAsyncEnumerator<BackupRecord> source, int database, byte[] name, ProgressStep step)
    {
        var first = source.Current;
        using var stream = first.ValueKind == ValueKind.Stream ? new RedisStreamWriter() : null;
        do
        {
            if (stream is not null)
            {
                stream.Add(source.Current);
                continue;
            }
            var (command, arguments) = CreateWrite(source.Current);
            Send(database, command, [name, .. arguments]);
            await AdvanceAsync(step, 0, source.Current.Size);
        } while (source.Current.EndOffset < first.Count && await source.MoveNextAsync());
        foreach (var (command, arguments) in stream?.GetCommands(name, _session.HasStreamStatistics) ?? [])
        {
            Send(database, command, arguments);
            await AdvanceAsync(step, 0, arguments.OfType<byte[]>().Sum(argument => argument.Length));
        }
        // Set the expiration last. If the key expired between two chunks, the later chunk would recreate it.
        if (first.ExpiresAt != 0)
            Send(database, "PEXPIREAT", [name, first.ExpiresAt]);
    }

    private async Task CreateStringAsync(int database, byte[] name, BackupRecord record)
    {
        if ((await SendWriteAsync(database, "SET", [name, record.Value, "NX"])).IsNull)
            _keptKeys.Enqueue(record.Key);
    }

    private async Task RenameAsync(int database, byte[] temporary, byte[] name, byte[] key)
    {
        var rename = SendWriteAsync(database, "RENAMENX", [temporary, name]);
        // The deletion does not wait for the result, so that an interruption leaves at most one temporary key.
        Send(database, "UNLINK", [temporary]);
        try
        {
            if ((long)await rename == 0)
                _keptKeys.Enqueue(key);
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsServerError(e, "no such key"))
        {
            // The key has expired already, or an earlier command reports why it is missing.
        }
    }

    private async Task AdvanceAsync(ProgressStep step, int keys, int bytes)
    {
        step.Add(keys, bytes);
        _pendingBytes += bytes;
        if (_pending.Count < MaxCommandsInFlight && _pendingBytes < MaxBytesInFlight)
            return;
        await Task.WhenAll(_pending);
        _pending.Clear();
        _pendingBytes = 0;
    }

    private async Task CompleteAsync(ProgressStep step)
    {
        await Task.WhenAll(_pending);
        await _session.CheckWritesAsync();
        step.Complete();
    }
}
