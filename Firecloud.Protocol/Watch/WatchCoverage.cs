// A cell reports only the changes of its own shards, so a watcher follows every cell that serves a watched shard. The watcher
// misses no change while these cells keep the shards that they had when it last read its keys. After any other event, it first
// follows the cells of the newest map, and then reads its keys again. See "Watches and published messages" in
// docs/internals/cells.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>Decides which cells a watcher follows, which changes it reports, and when it must read its keys again.</summary>
internal sealed class WatchCoverage
{
    private readonly Key? _key;
    private readonly Dictionary<int, ulong> _reported = []; // The fingerprint in the latest response of each cell.
    private readonly Dictionary<int, WatchToken> _tokens = []; // The tokens that cover the events delivered so far.
    private ClusterMap? _map;
    private Dictionary<int, ulong> _expected; // The fingerprints according to the newest map.

    // The map and its fingerprints at the time of the last full read. The fingerprints are empty until there has been one.
    private (ClusterMap? Map, Dictionary<int, ulong> Fingerprints) _read = (null, []);

    /// <param name="key">The watched key, or null for a watch of a prefix.</param>
    /// <param name="map">The newest known map, or null if the cluster has none.</param>
    /// <param name="resumeAfter">The parts of the resume token, which are empty for a new watch.</param>
    public WatchCoverage(Key? key, ClusterMap? map, IReadOnlyList<CellToken> resumeAfter)
    {
        (_key, _map, _expected) = (key, map, WatchedShards.GetFingerprints(map, key));
        NeedsFullRead = !AreEqual(_expected, resumeAfter.ToDictionary(part => part.Cell, part => part.Fingerprint));
        if (NeedsFullRead)
            return;
        _read = (map, _expected);
        _tokens = resumeAfter.ToDictionary(part => part.Cell, part => part.Token);
    }

    /// <summary>Gets the numbers of the cells that the watcher must follow.</summary>
    public IReadOnlyCollection<int> Cells => _expected.Keys;

    /// <summary>Gets a value indicating whether changes may have been missed since the watcher last read all its keys.</summary>
    public bool NeedsFullRead { get; private set; }

    /// <summary>Gets a value indicating whether a watched shard has moved since the watcher last read all its keys.</summary>
    public bool HasMoved => _read.Fingerprints.Count > 0 && !AreEqual(_expected, _read.Fingerprints);

    /// <summary>Gets a value indicating whether every cell has confirmed that it reports the changes of its shards.</summary>
    public bool IsCovered => Cells.All(IsConfirmed);

    /// <summary>Gets a value indicating whether the latest response of a cell contradicts the newest known map.</summary>
    public bool HasConflict => !_reported.Keys.All(IsConfirmed);

    /// <summary>Returns true if a cell's latest response agrees with the newest known map.</summary>
    public bool IsConfirmed(int cell) => _reported.TryGetValue(cell, out var reported) && reported == _expected[cell];

    /// <summary>Switches to the newest known map, which may change <see cref="Cells"/>.</summary>
    public void SetMap(ClusterMap? map)
    {
        if (ReferenceEquals(map, _map))
            return;
        (_map, _expected) = (map, WatchedShards.GetFingerprints(map, _key));
        NeedsFullRead |= HasMoved;
        foreach (var cell in _reported.Keys.Except(Cells).ToArray())
            _reported.Remove(cell);
    }

    /// <summary>Handles a response of one of the <see cref="Cells"/>.</summary>
    /// <param name="cell">The number of the cell.</param>
    /// <param name="fingerprint">The fingerprint in the response.</param>
    /// <param name="hasGap">True if the cell may have omitted changes.</param>
    public void OnResponse(int cell, ulong fingerprint, bool hasGap)
    {
        _reported[cell] = fingerprint;
        NeedsFullRead |= hasGap || !_read.Fingerprints.TryGetValue(cell, out var read) || read != fingerprint;
    }

    /// <summary>
    /// Returns true if the watcher may report a cell's change of a key. Only one cell reports a key between two full reads,
    /// because the responses of two cells are not ordered.
    /// </summary>
    public bool MayReport(int cell, Key key) =>
        _read.Fingerprints.Count > 0 && cell == GetCell(_read.Map, key) && cell == GetCell(_map, key);

    /// <summary>
    /// Returns false if a cell has reported a move that the map does not show yet. A read of one of its keys could then wait for
    /// an unavailable cell, so the watcher leaves the key to the next full read.
    /// </summary>
    public bool MayRead(int cell) => IsConfirmed(cell) || _reported[cell] == _read.Fingerprints.GetValueOrDefault(cell);

    /// <summary>Records that the watcher starts to read all its keys. <see cref="IsCovered"/> must be true.</summary>
    public void OnFullRead()
    {
        Invariant.That(IsCovered);
        (_read, NeedsFullRead) = ((_map, _expected), false);
        _tokens.Clear();
    }

    /// <summary>Returns the token that covers the delivered changes of a cell, or null if there is none.</summary>
    public WatchToken? GetToken(int cell) => _tokens.GetValueOrDefault(cell);

    /// <summary>Records that the changes that a cell's token covers are being delivered.</summary>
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
