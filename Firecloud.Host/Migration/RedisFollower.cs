using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Common.Logs;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Migration;

/// <summary>Specifies what a <see cref="RedisFollower"/> is doing.</summary>
internal enum FollowerState
{
    Following,

    /// <summary>The follower compares all keys, because it may have missed changes.</summary>
    Comparing,

    /// <summary>Redis is unreachable.</summary>
    Reconnecting,

    /// <summary>A database was flushed or swapped, and Redis has not been written since.</summary>
    Paused,
}

/// <summary>Copies the changes of a Redis server to a cluster. See "Following Redis" in docs/internals/backups.md.</summary>
/// <param name="redis">The keys of the server.</param>
/// <param name="changes">The changes since the start of the first copy.</param>
/// <param name="mirror">The keys of the cluster.</param>
/// <param name="getError">Returns the reason why a record cannot be copied, or null.</param>
/// <param name="stop">A token that stops the follower.</param>
internal sealed class RedisFollower(
    RedisKeys redis,
    RedisChanges changes,
    ClusterMirror mirror,
    Func<SourceRecord, string?> getError,
    CancellationToken stop
)
{
    /// <summary>The interval at which streams are compared, because Redis does not report changes of consumer groups.</summary>
    public static readonly TimeSpan StreamInterval = TimeSpan.FromSeconds(5);

    private const int MaxBatchKeys = 5000;
    private const int MaxBatchBytes = 16 << 20;

    private static readonly TimeSpan ReconnectDelay = TimeSpan.FromMilliseconds(200);

    // Redis must not be written for this long before the switch is safe.
    private static readonly TimeSpan QuietTime = TimeSpan.FromMilliseconds(500);

    // After a pause of this length in the writes, the application may have moved to the cluster without a switch.
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(3);

    private readonly HashSet<Key> _streams = [];
    private readonly HashSet<Key> _flushed = []; // The keys that a flush or a swap has removed from Redis, but not yet here.
    private readonly Dictionary<Key, string> _unsupported = [];
    private readonly Stopwatch _sinceStreams = Stopwatch.StartNew();
    private readonly Stopwatch _sinceWrite = Stopwatch.StartNew();
    private long _caughtUpAt = Stopwatch.GetTimestamp();
    private bool _wasIdle;
    private bool _isComparingAfterFlush;
    private int _flushCount;
    private HashSet<Key>? _reportedNames; // The names that Redis has reported during a switch.
    private Key _lastWrite;

    public FollowerState State { get; private set; }

    /// <summary>Gets the age of the oldest write on Redis that the cluster may lack, apart from consumer groups.</summary>
    public TimeSpan Lag => Stopwatch.GetElapsedTime(Volatile.Read(ref _caughtUpAt));

    /// <summary>Gets the number of writes and deletions that have been copied, without expirations.</summary>
    public long CopiedChanges { get; private set; }

    /// <summary>Gets the number of keys that a flush or a swap has removed from Redis, and that the cluster still has.</summary>
    public int PostponedDeletions => _flushed.Count;

    /// <summary>Gets the changed keys that cannot be copied, each with the reason.</summary>
    public IReadOnlyDictionary<Key, string> Unsupported => _unsupported;

    /// <summary>Runs the first copy, during which the changes are already collected.</summary>
    public async Task StartAsync(Func<Task> copy)
    {
        await RetryAsync(async () =>
        {
            _caughtUpAt = Stopwatch.GetTimestamp();
            await changes.PollAsync();
            await redis.RefreshAsync();
            await copy();
        });
        changes.IsIncomplete = false;
        await RetryAsync(FindStreamsAsync);
    }

    /// <summary>Copies the changes that Redis has reported so far.</summary>
    public Task CatchUpAsync() => RetryAsync(() => CatchUpAsync(isSwitching: false));

    /// <summary>Copies all changes except the postponed deletions, and checks that Redis is no longer written.</summary>
    /// <returns>A description of a write that happened during the call, or null.</returns>
    public async Task<string?> FinishAsync()
    {
        long? writesBefore = null;
        long? writesAfter = null;
        await RetryAsync(async () => writesBefore = await changes.CountWritesAsync());
        await RetryAsync(() => CatchUpAsync(isSwitching: true));
        var copied = CopiedChanges;
        var flushes = _flushCount;
        HashSet<Key> names = [];
        _reportedNames = names;
        await Task.Delay(QuietTime, stop);
        await RetryAsync(async () => writesAfter = await changes.CountWritesAsync());
        await RetryAsync(() => CatchUpAsync(isSwitching: true));
        _reportedNames = null;
        // A write may leave no difference, as when a worker takes a job immediately. A report alone may be an expiration.
        var mayBeWritten = names.Count > 0 && (writesAfter is null || writesAfter != writesBefore);
        if (DescribeChange(copied, flushes) is { } change)
            return change;
        if (!mayBeWritten)
            return null;
        if (writesAfter is not null && !redis.IsServerShared)
            return $"it has reported a change of the key {Escaping.Word(names.First().Bytes)}";
        if (await changes.ObserveAsync(redis.DatabaseNumbers, names, QuietTime).WaitAsync(stop) is { } write)
            return write;
        await RetryAsync(() => CatchUpAsync(isSwitching: true));
        return DescribeChange(copied, flushes);
    }

    /// <summary>Deletes the keys that a flush or a swap has removed. This is the last step of an accepted switch.</summary>
    public async Task DeleteFlushedKeysAsync()
    {
        await ApplyDeletionsAsync(_flushed);
        _flushed.Clear();
    }

    private string? DescribeChange(long copiedBefore, int flushesBefore) =>
        changes.HasReplacedDatabase || _flushCount != flushesBefore ? "a database has been flushed or swapped"
        : CopiedChanges == copiedBefore ? null
        : $"the key {Escaping.Word(DatabaseKeys.ToName(_lastWrite.Bytes))} has changed";

    // Repeats an action for as long as it fails because Redis is unreachable.
    private async Task RetryAsync(Func<Task> action)
    {
        while (true)
        {
            try
            {
                // WaitAsync is needed because StackExchange.Redis does not observe the cancellation token.
                await action().WaitAsync(stop);
                return;
            }
            catch (FirecloudRefusedException e) when (RedisSession.IsTransient(e))
            {
                State = FollowerState.Reconnecting;
                await Task.Delay(ReconnectDelay, stop);
            }
        }
    }

    private async Task CatchUpAsync(bool isSwitching)
    {
        var startedAt = Stopwatch.GetTimestamp();
        await mirror.CheckReportsAsync();
        await changes.PollAsync();
        await redis.RefreshAsync();
        _reportedNames?.UnionWith(changes.Names);
        var keys = redis.GetKeys(changes.Names);
        if (changes.HasReplacedDatabase)
        {
            if (!isSwitching && !await IsStillInUseAsync(keys))
            {
                State = FollowerState.Paused;
                changes.Names.Clear();
                return;
            }
            changes.HasReplacedDatabase = false;
            changes.IsIncomplete = true;
            _isComparingAfterFlush = true;
            _flushCount++;
        }
        _wasIdle = !isSwitching && (_wasIdle || _sinceWrite.Elapsed > IdleTime);
        if (changes.IsIncomplete)
        {
            await CompareAllAsync();
        }
        else
        {
            State = FollowerState.Following;
            if (isSwitching || _sinceStreams.Elapsed > StreamInterval)
                await AddStreamsAsync(keys);
            await MirrorAsync(redis.ReadAsync([.. keys]), keys);
        }
        changes.Names.Clear();
        Volatile.Write(ref _caughtUpAt, startedAt);
    }

    // An operator may flush Redis after the application has moved, so the follower pauses until it sees a later write.
    private async Task<bool> IsStillInUseAsync(HashSet<Key> keys) =>
        await ReadStatesAsync(redis.ReadAsync([.. keys])).CountAsync(IsChange, stop) > 0;

    private async Task AddStreamsAsync(HashSet<Key> keys)
    {
        if (changes.HasNewGroups)
            await FindStreamsAsync();
        keys.UnionWith(_streams);
        _sinceStreams.Restart();
    }

    private async Task FindStreamsAsync()
    {
        await foreach (var key in redis.FindStreamsAsync())
            _streams.Add(key);
        changes.HasNewGroups = false;
    }

    private async Task CompareAllAsync()
    {
        State = FollowerState.Comparing;
        await mirror.CheckAsync();
        _wasIdle = false;
        await MirrorAsync(redis.ReadAsync(), [.. mirror.Keys, .. _unsupported.Keys]);
        changes.IsIncomplete = false;
        _isComparingAfterFlush = false;
    }

    // Copies the records that differ, and deletes the given keys unless they have a record.
    private async Task MirrorAsync(IAsyncEnumerable<SourceRecord> records, HashSet<Key> absent)
    {
        foreach (var key in absent)
            _unsupported.Remove(key);
        Dictionary<Key, KeyState> batch = [];
        var batchBytes = 0L;
        await foreach (var state in ReadStatesAsync(records))
        {
            stop.ThrowIfCancellationRequested();
            if (state.Error is { } error)
            {
                _unsupported[state.Key] = error;
                continue;
            }
            absent.Remove(state.Key);
            _flushed.Remove(state.Key);
            if (state.Summary?.Type == ValueKind.Stream)
                _streams.Add(state.Key);
            if (!IsChange(state))
                continue;
            batch[state.Key] = state;
            batchBytes += state.Records.Sum(record => (long)record.Size);
            if (batch.Count < MaxBatchKeys && batchBytes < MaxBatchBytes)
                continue;
            await ApplyAsync(batch.Values);
            batch.Clear();
            batchBytes = 0;
        }
        await ApplyAsync(batch.Values);
        await DeleteAsync(absent);
    }

    private async Task DeleteAsync(HashSet<Key> absent)
    {
        // A stream can be unsupported for a moment, if one of its groups is deleted while it is read.
        _streams.ExceptWith(absent.Where(key => !_unsupported.ContainsKey(key)));
        absent.RemoveWhere(key => mirror.Find(key) is null);
        // A write after a flush may come from a forgotten client. Only the switch shows that the application has not moved.
        if (_isComparingAfterFlush)
            _flushed.UnionWith(absent);
        absent.RemoveWhere(_flushed.Contains);
        if (absent.Count == 0)
            return;
        // The keys may be absent because of a flush that happened while they were read.
        await changes.PollStatisticsAsync();
        if (changes.HasReplacedDatabase)
            return;
        // The conditions of the deletions protect only the keys that the application has written, and not those that it reads.
        if (_wasIdle && !absent.All(mirror.MayBeAbsent))
        {
            await mirror.CheckAsync();
            _wasIdle = false;
        }
        await ApplyDeletionsAsync(absent);
    }

    private async Task ApplyDeletionsAsync(IEnumerable<Key> keys)
    {
        foreach (var batch in keys.Select(KeyState.Absent).Chunk(MaxBatchKeys))
            await ApplyAsync(batch);
    }

    private async Task ApplyAsync(IReadOnlyCollection<KeyState> batch)
    {
        var writes = batch.Where(state => state.Summary is not null || !mirror.MayBeAbsent(state.Key)).ToList();
        await mirror.ApplyAsync(batch);
        if (writes is not [.., var last])
            return;
        CopiedChanges += writes.Count;
        _lastWrite = last.Key;
        _sinceWrite.Restart();
    }

    private IAsyncEnumerable<KeyState> ReadStatesAsync(IAsyncEnumerable<SourceRecord> records) =>
        KeyState.GroupAsync(records.Select(each => each with { Error = getError(each) }));

    private bool IsChange(KeyState state) => state.Error is null && !IsSame(state.Summary!.Value, mirror.Find(state.Key));

    // Redis before version 7 reports an expiration that varies slightly between reads.
    private bool IsSame(KeySummary source, KeySummary? copy) =>
        redis.HasExactExpirations ? source == copy : copy is { } other && source.Compare(other) is null;
}
