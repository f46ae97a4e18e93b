using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>Finds the channel of a watch request, and the channels that cover a key.</summary>
internal sealed class ChannelIndex
{
    private readonly Dictionary<byte[], WatchChannel> _byPrefix = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], WatchChannel> _byPrefixInAllDatabases = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], WatchChannel> _byKey = new(BytesComparer.Instance);
    private readonly List<WatchChannel> _filtered = []; // Filtered channels, which are in none of the tables.

    // The number of prefixes of each length in each of the two tables of prefixes.
    private readonly Dictionary<(bool InAllDatabases, int Length), int> _prefixCounts = [];
    private readonly List<WatchChannel> _covering = [];

    public WatchChannel? Find(WatchRequest request) =>
        request.Filter.Length == 0
            ? GetTable(request.IsExactKey, request.InAllDatabases).GetValueOrDefault(request.Prefix)
            : FindFiltered(request);

    /// <summary>Returns the channels that cover a key. The next call reuses the list.</summary>
    public List<WatchChannel> FindCovering(Key key)
    {
        _covering.Clear();
        var name = DatabaseKeys.TrimPrefix(key.Span);
        foreach (var (inAllDatabases, length) in _prefixCounts.Keys)
        {
            var table = GetTable(isExactKey: false, inAllDatabases).GetAlternateLookup<ReadOnlySpan<byte>>();
            if (length <= name.Length && table.TryGetValue(name[..length], out var channel) && channel.Covers(key))
                _covering.Add(channel);
        }
        foreach (var channel in _filtered)
        {
            if (channel.Covers(key))
                _covering.Add(channel);
        }
        if (_byKey.TryGetValue(key.Bytes, out var exact) && exact.Covers(key))
            _covering.Add(exact);
        return _covering;
    }

    public void Add(WatchChannel channel)
    {
        if (channel.Filter.Length > 0)
        {
            _filtered.Add(channel);
            return;
        }
        GetTable(channel.IsExactKey, channel.InAllDatabases).Add(channel.Prefix, channel);
        CountPrefix(channel, 1);
    }

    public void Remove(WatchChannel channel)
    {
        if (channel.Filter.Length > 0)
        {
            _filtered.Remove(channel);
            return;
        }
        GetTable(channel.IsExactKey, channel.InAllDatabases).Remove(channel.Prefix);
        CountPrefix(channel, -1);
    }

    private void CountPrefix(WatchChannel channel, int change)
    {
        if (channel.IsExactKey)
            return;
        var group = (channel.InAllDatabases, channel.Prefix.Length);
        _prefixCounts[group] = _prefixCounts.GetValueOrDefault(group) + change;
        if (_prefixCounts[group] == 0)
            _prefixCounts.Remove(group);
    }

    private WatchChannel? FindFiltered(WatchRequest request) => _filtered.Find(channel => channel.Matches(request));

    private Dictionary<byte[], WatchChannel> GetTable(bool isExactKey, bool inAllDatabases) =>
        isExactKey ? _byKey
        : inAllDatabases ? _byPrefixInAllDatabases
        : _byPrefix;
}
