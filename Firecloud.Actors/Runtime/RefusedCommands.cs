using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Runtime;

/// <summary>Counts the Redis commands that a node has refused, by name. This class is thread-safe.</summary>
internal sealed class RefusedCommands
{
    /// <summary>The name under which all unrecognized commands are counted.</summary>
    public const string Unknown = "unknown";

    private readonly Lock _lock = new();
    private readonly Dictionary<string, RefusedCommandStatus> _byName = [];

    /// <summary>Counts a refusal. Entries are never removed, so the texts must not come from a client.</summary>
    public void Add(string command, string advice, long nowUnixMs)
    {
        lock (_lock)
        {
            var count = _byName.GetValueOrDefault(command)?.Count ?? 0;
            _byName[command] = new RefusedCommandStatus(command, count + 1, nowUnixMs, advice);
        }
    }

    public IReadOnlyList<RefusedCommandStatus> GetStatuses()
    {
        lock (_lock)
            return [.. _byName.Values];
    }
}
