using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;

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

    /// <summary>Gets a value indicating whether a read of all keys is checked with <see cref="RedisCounts"/>.</summary>
    public bool ChecksCounts { get; init; }

    public IEnumerable<KeyValuePair<Key, string>> Misreads => _misreads;

    /// <summary>Gets a text that identifies this run of the server and the selected databases.</summary>
    /// <remarks>The address is unsuitable, because a tunnel or a temporary server gives it to one source after another.</remarks>
    public string Identity =>
        $"{_session.RunId ?? $"{Guid.NewGuid()}"} "
        + string.Join(
            ' ',
            _databases.Select(each => $"{each.Number}={Convert.ToHexString(each.Prefix)}").Order(StringComparer.Ordinal)
        );

    /// <summary>Gets a value indicating whether a database that is not selected has had keys.</summary>
    public bool IsServerShared => _session.KeyCounts.Keys.Except(_databases.Select(database => database.Number)).Any();

    public IEnumerable<int> DatabaseNumbers => UsedDatabases.Select(database => database.Number);

    public bool MayHaveChanged => Interlocked.Read(ref _possibleChanges) > 0;

    public byte[][] Prefixes => Array.ConvertAll(_databases, database => database.Prefix);

    public double Fraction =>
        (double)_keysRead / Math.Max(1, _databases.Sum(database => _session.KeyCounts.GetValueOrDefault(database.Number)));

    public bool HasExactExpirations => _session.HasExpireTime;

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
            await CheckDatabaseAsync(GetDatabase(record.Key).Number);
            if (record.ValueKind != ValueKind.String && record.Offset == 0)
                Send("UNLINK", record.Key, []);
            if (record.ValueKind == ValueKind.Stream)
            {
                await WriteStreamAsync(source, step);
            }
            else
            {
                var (command, arguments) = CreateWrite(record);
                Send(command, record.Key, arguments);
            }
            // Set the expiration only after a collection's last chunk. If the key expired between two chunks, the later chunk
            // would recreate it.
            if (record.ExpiresAt != 0 && source.Current.EndOffset == record.Count)
                Send("PEXPIREAT", record.Key, [record.ExpiresAt]);
            await AdvanceAsync(step, record.KeyCount, record.ValueKind == ValueKind.Stream ? 0 : record.Size);
        }
        await CompleteAsync(step);
    }

    public async Task DeleteAsync(IEnumerable<byte[]> keys, ProgressStep step)
    {
        foreach (var key in keys)
        {
            Send("UNLINK", key, []);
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

    private void Send(string command, byte[] key, IEnumerable<object> arguments)
    {
        var database = GetDatabase(key);
        _pending.Add(SendWriteAsync(database.Number, command, [key[database.Prefix.Length..], .. arguments]));
    }

    private async Task SendWriteAsync(int database, string command, object[] arguments)
    {
        Interlocked.Increment(ref _possibleChanges);
        try
        {
            var result = await _session.SendAsync(database, command, arguments);
            if (command == "UNLINK" && (long)result == 0)
                Interlocked.Decrement(ref _possibleChanges);
        }
        catch (FirecloudRefusedException e) when (RedisSession.IsRefusal(e))
        {
            Interlocked.Decrement(ref _possibleChanges);
            throw;
        }
    }

    // Consumes all chunks of the stream that starts at the current record.
    private async Task WriteStreamAsync(IAsyncEnumerator<BackupRecord> source, ProgressStep step)
    {
        using var writer = new RedisStreamWriter();
        writer.Add(source.Current);
        while (source.Current.EndOffset < source.Current.Count && await source.MoveNextAsync())
            writer.Add(source.Current);
        var database = GetDatabase(source.Current.Key);
        var key = source.Current.Key[database.Prefix.Length..];
        foreach (var (command, arguments) in writer.GetCommands(key, _session.HasStreamStatistics))
        {
            _pending.Add(SendWriteAsync(database.Number, command, arguments));
            await AdvanceAsync(step, 0, arguments.OfType<byte[]>().Sum(argument => argument.Length));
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
