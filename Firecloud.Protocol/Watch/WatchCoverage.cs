// A cell reports only the changes of its own shards, so a watcher follows every cell that serves a watched shard. The watcher
// misses no change while these cells keep the shards that they had when it last read its keys. Otherwise, it first follows the
// cells of the newest cluster map, and then reads its keys again. See "Watches and published messages" in
// docs/internals/cells.md.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Watch;

/// <summary>Decides which cells a watcher follows, which changes it reports, and when it must read its keys again.</summary>
internal sealed class WatchCoverage
{
    private readonly Key? _key;
    private readonly Rules _rules;
    private readonly Dictionary<int, ulong> _reported = []; // The latest shard fingerprint that each cell reported.
    private readonly Dictionary<int, WatchToken> _tokens = []; // Each cell's resume token for the events delivered so far.
    private ClusterMap? _map;
    private bool _isPartial; // True if the watcher last read its keys before every cell had confirmed its shards.
    private Dictionary<int, ulong> _expected; // Each cell's shard fingerprint according to the newest cluster map.

    // The cluster map and each cell's shard fingerprint when the watcher last read all its keys. Empty before the first such
    // read.
    private (ClusterMap? Map, Dictionary<int, ulong> Fingerprints) _read = (null, []);

    /// <param name="key">The watched key, or null for a watch of a prefix.</param>
    /// <param name="map">The newest known map, or null if the cluster has none.</param>
    /// <param name="resumeAfter">The parts of the resume token, which are empty for a new watch.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    public WatchCoverage(Key? key, ClusterMap? map, IReadOnlyList<CellToken> resumeAfter, Rules? rules = null)
    {
        _key = key;
        _map = map;
        _rules = rules ?? Rules.Protocol;
        _expected = WatchedShards.GetFingerprints(map, key);
        var resumed = resumeAfter.ToDictionary(part => part.Cell, part => part.Fingerprint);
        // Resume positions refer to each cell's own change logs, so changes may have been missed if a watched shard has moved.
        HasUnreportedGap = resumed.Count == 0 || !AreEqual(_expected, resumed);
        if (HasUnreportedGap)
            return;
        _read = (map, _expected);
        _tokens = resumeAfter.ToDictionary(part => part.Cell, part => part.Token);
    }

    /// <summary>
    /// Gets a value indicating whether the watcher only reports a gap after missing changes, instead of reading all its keys
    /// again.
    /// </summary>
    public bool OnlyChanges { get; init; }

    /// <summary>Gets a value indicating whether the watcher has read its keys or has resumed from a token.</summary>
    public bool HasStarted => _read.Fingerprints.Count > 0;

    /// <summary>Gets the numbers of the cells that the watcher must follow.</summary>
    public IReadOnlyCollection<int> Cells => _expected.Keys;

    /// <summary>Gets a value indicating whether changes may have been missed since the watcher last read all its keys.</summary>
    public bool HasUnreportedGap { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the watcher must read all its keys as soon as <see cref="IsCovered"/> is true.
    /// </summary>
    public bool NeedsFullRead => HasUnreportedGap || _isPartial;

    /// <summary>Gets a value indicating whether a watched shard has moved since the watcher last read all its keys.</summary>
    public bool HasMoved => HasStarted && !AreEqual(_expected, _read.Fingerprints);

    /// <summary>Gets a value indicating whether every followed cell has confirmed that it serves the expected shards.</summary>
    public bool IsCovered => Cells.All(IsConfirmed);

    /// <summary>Gets a value indicating whether any cell's reported shards differ from the newest known cluster map.</summary>
    public bool HasConflict => !_reported.Keys.All(IsConfirmed);

    /// <summary>Returns true if the shards that a cell last reported match the newest known cluster map.</summary>
    public bool IsConfirmed(int cell) => _reported.TryGetValue(cell, out var reported) && reported == _expected[cell];

    /// <summary>Switches to the newest known cluster map, which may change <see cref="Cells"/>.</summary>
    public void SetMap(ClusterMap? map)
    {
        if (ReferenceEquals(map, _map))
            return;
        _map = map;
        _expected = WatchedShards.GetFingerprints(map, _key);
        HasUnreportedGap |= HasMoved;
        foreach (var cell in _reported.Keys.Except(Cells).ToArray())
            _reported.Remove(cell);
    }

    /// <summary>Processes a watch response from one of the <see cref="Cells"/>, using that cell's reader.</summary>
    /// <returns>The states to report to the application, and the keys that the caller must read itself.</returns>
    public (WatchedState[] Changes, Key[] KeysToRead) ProcessResponse(
        int cell,
        WatchReader reader,
        WatchResponse response,
        long arrivedMs,
        long nowMs,
        Func<Key, bool>? needsValue = null
    )
    {
        var hasGap = WatchReader.RequiresFullRead(response);
        var (changes, keysToRead) = reader.ProcessResponse(response, arrivedMs, needsValue);
        OnResponse(cell, response.Fingerprint, hasGap);
        // After a gap, the watcher reads all its keys again, but may first have to wait for another cell. Notify the reader now,
        // so that it reports no outdated states during that wait.
        if (hasGap && !OnlyChanges)
            reader.OnListed(nowMs);
        return (
            [.. changes.Where(change => MayReport(cell, change.Key))],
            [.. keysToRead.Where(key => MayRead(cell) && MayReport(cell, key))]
        );
    }

    /// <summary>
    /// Records the fingerprint (a hash of the watched shards) that one of the <see cref="Cells"/> has reported.
    /// </summary>
    /// <param name="cell">The number of the cell.</param>
    /// <param name="fingerprint">The fingerprint in the response.</param>
    /// <param name="hasGap">True if the cell may have omitted changes.</param>
    public void OnResponse(int cell, ulong fingerprint, bool hasGap)
    {
        var isKnown =
            (_read.Fingerprints.TryGetValue(cell, out var read) && read == fingerprint)
            || (_reported.TryGetValue(cell, out var previous) && previous == fingerprint);
        _reported[cell] = fingerprint;
        HasUnreportedGap |= hasGap || !isKnown;
    }

    /// <inheritdoc cref="WatchRules.MayReport"/>
    public bool MayReport(int cell, Key key) =>
        HasStarted && _rules.Watches.MayReport(cell == GetCell(_read.Map, key), cell == GetCell(_map, key));

    /// <summary>
    /// Returns whether the watcher may read a changed key from a cell. Returns false if the cell has reported a shard move that
    /// the cluster map lacks, because the read could block on an unavailable cell. The next full read then covers the key.
    /// </summary>
    public bool MayRead(int cell) => IsConfirmed(cell) || _reported[cell] == _read.Fingerprints.GetValueOrDefault(cell);

    /// <summary>
    /// Records that the watcher is about to read all its keys. A watcher that only reports changes may call this method before
    /// <see cref="IsCovered"/> is true, but then reports another gap when the remaining cells have confirmed their shards.
    /// </summary>
    /// <returns>True if the caller must call <see cref="WatchReader.OnListed"/> for every cell after the read.</returns>
    public bool OnFullRead()
    {
        Invariant.That(IsCovered || OnlyChanges);
        // After a shard move, the target cell may still deliver a state that is older than one that the source has reported.
        var maySeeOlderStates = HasMoved || _isPartial || !OnlyChanges;
        _read = (_map, _expected);
        HasUnreportedGap = false;
        _isPartial = !IsCovered;
        _tokens.Clear();
        return maySeeOlderStates;
    }

    /// <summary>Returns the resume token for the changes delivered from a cell, or null if there is none.</summary>
    public WatchToken? GetToken(int cell) => _tokens.GetValueOrDefault(cell);

    /// <summary>Stores a cell's resume token when the changes up to that token are delivered.</summary>
    public void SetToken(int cell, WatchToken token) => _tokens[cell] = token;

    /// <summary>Returns the parts of the resume token, or null while the watcher cannot resume without a gap.</summary>
    public CellToken[]? CreateResumeToken() =>
        NeedsFullRead || !Cells.All(_tokens.ContainsKey)
            ? null
            : [.. Cells.Order().Select(cell => new CellToken(cell, _expected[cell], _tokens[cell]))];

    private static int GetCell(ClusterMap? map, Key key) => map?.Shards[key.Shard(map.Shards.Count)].Cell ?? 0;

    private static bool AreEqual(Dictionary<int, ulong> left, Dictionary<int, ulong> right) =>
        left.Count == right.Count && left.All(pair => right.TryGetValue(pair.Key, out var other) && other == pair.Value);
}
