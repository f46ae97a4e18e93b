using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Thrown when another client has created, changed or deleted a key of a <see cref="ClusterMirror"/>.</summary>
internal sealed class ForeignWriteException(Key key, string detail = "")
    : Exception($"Another client has written the key {Escaping.Word(DatabaseKeys.ToName(key.Bytes))} in Firecloud.{detail}")
{
    /// <summary>Creates the exception for a new key of the source whose name is taken.</summary>
    public static ForeignWriteException Collision(Key key) =>
        new(
            key,
            " Redis has a key of the same name. If two applications use that name, give them different databases or prefixes."
        );
}

/// <summary>
/// Remembers the version and the summary of each copied key in a cluster, and replaces a key only if it still has that version.
/// It therefore never undoes the write of another client, and throws <see cref="ForeignWriteException"/> instead.
/// </summary>
internal sealed class ClusterMirror
{
    private const int ClockToleranceMs = 1000;

    private readonly Dictionary<Key, (RecordVersion Version, KeySummary Summary)> _copies = [];
    private readonly Dictionary<Key, RecordVersion> _expected = [];
    private readonly ConcurrentDictionary<Key, RecordVersion> _applied = [];
    private readonly KeyNamespaces _namespaces = new();
    private readonly ClusterKeys _cluster;
    private readonly ClusterChanges _changes;
    private readonly CopiedKeys _copied;
    private readonly RecordLoader _loader;

    public ClusterMirror(
        FirecloudClient client,
        ClusterKeys cluster,
        ClusterChanges changes,
        CopiedKeys copied,
        CancellationToken stop
    )
    {
        _cluster = cluster;
        _changes = changes;
        _copied = copied;
        _loader = new RecordLoader(client, new ProgressStep("follow", null), stop)
        {
            GetExpectedVersion = key => _expected[new Key(key)],
            OnApplied = (key, version) => _applied[new Key(key)] = version,
        };
    }

    public IReadOnlyCollection<Key> Keys => _copies.Keys;

    /// <summary>Returns the summary of a key as it was last written, or null if it is absent.</summary>
    public KeySummary? Find(Key key) => _copies.TryGetValue(key, out var copy) ? copy.Summary : null;

    /// <summary>Returns true if the key can be absent without a deletion.</summary>
    public bool MayBeAbsent(Key key) => MayBeAbsent(Find(key));

    /// <summary>Adopts the keys of the cluster that have been copied. The changes must already be watched.</summary>
    public async Task LoadAsync(ProgressStep step)
    {
        await foreach (var state in KeyState.GroupAsync(_cluster.ReadAsync()).ConfigureAwait(false))
        {
            if (_copied.Contains(state.Key.Span))
                Remember(state, state.Records[0].Version);
            else
                _namespaces.AddForeign(state.Key);
            step.Add(1, 0);
        }
        step.Complete();
    }

    /// <summary>Throws if the cluster has reported that another client has written a key of the source.</summary>
    public async Task CheckReportsAsync()
    {
        if (await _changes.TakeGapAsync().ConfigureAwait(false))
            await CheckAsync().ConfigureAwait(false);
        // A report can describe an earlier write of this class, so only the current version is proof.
        List<Key> suspects = [];
        foreach (var (key, version, isDeleted) in _changes.Take())
        {
            var isSuspect = _copies.TryGetValue(key, out var copy)
                ? version.IsNone || version > copy.Version
                : !isDeleted && _namespaces.BelongsToSource(key);
            if (isSuspect)
                suspects.Add(key);
        }
        await foreach (var (key, version) in _cluster.ReadVersionsAsync(suspects).ConfigureAwait(false))
        {
            if (version.IsNone ? !MayBeAbsent(key) : version != GetVersion(key))
                throw new ForeignWriteException(key);
        }
    }

    /// <summary>Reads the versions of all keys, and throws if another client has written a key of the source.</summary>
    public async Task CheckAsync()
    {
        var unseen = _copies.Keys.ToHashSet();
        await foreach (var record in _cluster.ScanAsync(withValues: false).ConfigureAwait(false))
        {
            var key = new Key(record.Key);
            var isGuarded = _copies.ContainsKey(key) || _namespaces.BelongsToSource(key);
            if (isGuarded && record.Version != GetVersion(key))
                throw new ForeignWriteException(key);
            unseen.Remove(key);
        }
        foreach (var key in unseen)
        {
            if (!MayBeAbsent(key))
                throw new ForeignWriteException(key);
        }
    }

    /// <summary>Writes or deletes distinct keys. No write has an unknown outcome when this method returns.</summary>
    public async Task ApplyAsync(IReadOnlyCollection<KeyState> changes)
    {
        await CheckReportsAsync().ConfigureAwait(false);
        List<Key> created = [.. changes.Select(change => change.Key).Where(key => !_copies.ContainsKey(key))];
        try
        {
            await WriteAsync(changes).ConfigureAwait(false);
        }
        finally
        {
            _copied.Append(created.Where(_copies.ContainsKey).Select(key => key.Bytes));
        }
    }

    private async Task WriteAsync(IReadOnlyCollection<KeyState> changes)
    {
        _expected.Clear();
        foreach (var change in changes)
            _expected[change.Key] = GetVersion(change.Key);
        while (changes.Count > 0)
        {
            _applied.Clear();
            await _loader.WriteAsync(changes.SelectMany(change => change.Records).ToAsyncEnumerable()).ConfigureAwait(false);
            var deletions = changes.Where(change => change.Summary is null).Select(change => change.Key.Bytes);
            await _loader.DeleteAsync(deletions).ConfigureAwait(false);
            List<KeyState> conflicts = [];
            foreach (var change in changes)
            {
                var isApplied = _applied.TryGetValue(change.Key, out var version);
                if (isApplied && (change.Summary is null || !version.IsNone))
                    Remember(change, version);
                else
                    conflicts.Add(change);
            }
            changes = await ResolveAsync(conflicts).ConfigureAwait(false);
        }
    }

    private static bool MayBeAbsent(KeySummary? summary) =>
        summary?.IsLive(TimeProvider.System.GetUtcNow().ToUnixTimeMilliseconds() + ClockToleranceMs) != true;

    // A condition also fails if the key has expired, or if an earlier attempt with an unknown outcome was applied. The failed
    // write has settled that attempt, so a read now tells these cases apart. Returns the changes to write again.
    private async Task<List<KeyState>> ResolveAsync(List<KeyState> conflicts)
    {
        var states = KeyState.GroupAsync(_cluster.ReadAsync(conflicts.ConvertAll(change => change.Key)));
        var found = await states.ToDictionaryAsync(state => state.Key).ConfigureAwait(false);
        List<KeyState> retries = [];
        foreach (var change in conflicts)
        {
            var current = found.GetValueOrDefault(change.Key);
            // An equal value does not make a key ours, unless one of our attempts can have written it.
            var mayBeOurs =
                _copies.ContainsKey(change.Key) || _applied.ContainsKey(change.Key) || _loader.HadUnknownOutcome(change.Key);
            if (current is not null && !mayBeOurs)
                throw ForeignWriteException.Collision(change.Key);
            var hasExpired = current is null && !_expected[change.Key].IsNone && MayBeAbsent(change.Key);
            if (current?.Summary == change.Summary)
            {
                Remember(change, current?.Records[0].Version ?? RecordVersion.None);
            }
            else if (hasExpired)
            {
                _expected[change.Key] = RecordVersion.None;
                retries.Add(change);
            }
            else if (current is null && MayBeAbsent(change.Summary))
            {
                // The earlier attempt may have expired already. If the key is still live in the source, it is about to expire.
                _copies.Remove(change.Key);
            }
            else
            {
                throw new ForeignWriteException(change.Key);
            }
        }
        return retries;
    }

    private RecordVersion GetVersion(Key key) => _copies.TryGetValue(key, out var copy) ? copy.Version : RecordVersion.None;

    private void Remember(KeyState state, RecordVersion version)
    {
        _namespaces.AddCopied(state.Key);
        if (state.Summary is { } summary)
            _copies[state.Key] = (version, summary);
        else
            _copies.Remove(state.Key);
    }
}
