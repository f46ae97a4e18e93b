using Akka.Actor;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Load;

/// <summary>
/// Stores the most recent slow requests of each user, and the slowest requests of the last five minutes. This class is
/// thread-safe.
/// </summary>
/// <param name="time">The clock of the node.</param>
internal sealed class SlowLog(TimeProvider time)
{
    public const int MaxEntriesPerUser = 128;

    private const int MaxClientNameLength = 64;
    private const int MaxAgeMs = 300_000;
    private const int PeriodMs = 10_000;
    private const int MaxCandidates = 1024;

    private readonly Lock _lock = new();
    private readonly Dictionary<string, Queue<SlowRequest>> _byUser = [];
    private List<SlowRequest> _candidates = []; // The entries from which GetSlowest selects its result.
    private long _nextId;

    public void Add(in ServedRequest request)
    {
        var clientName = request.ClientName ?? "";
        var entry = new SlowRequest(
            Interlocked.Increment(ref _nextId) - 1,
            time.UnixMs(),
            (long)request.Duration.TotalMicroseconds,
            (long)request.RunTime.TotalMicroseconds,
            request.User,
            Escaping.Line(request.Client is Address address ? $"{address.Host}:{address.Port}" : $"{request.Client}"),
            Escaping.Line(clientName[..Math.Min(clientName.Length, MaxClientNameLength)]),
            request.Command,
            request.Script,
            request.FormatKey()
        );
        lock (_lock)
        {
            if (!_byUser.TryGetValue(entry.User, out var entries))
            {
                entries = [];
                _byUser[entry.User] = entries;
            }
            if (entries.Count == MaxEntriesPerUser)
                entries.Dequeue();
            entries.Enqueue(entry);
            _candidates.Add(entry);
            if (_candidates.Count >= MaxCandidates)
                PruneCandidates();
        }
    }

    /// <summary>Returns the slowest requests of the last five minutes, even if they have left the per-user logs.</summary>
    public SlowRequest[] GetSlowest()
    {
        // Select from a copy, because slow requests wait for the lock.
        SlowRequest[] candidates;
        lock (_lock)
            candidates = [.. _candidates];
        return LoadStatus.SelectSlowest(SelectRecent(candidates));
    }

    /// <summary>Returns the entries of a user, or those of all users if the name is null, newest first.</summary>
    public SlowRequest[] GetEntries(string? user)
    {
        lock (_lock)
            return [.. GetQueues(user).SelectMany(entries => entries).OrderByDescending(entry => entry.Id)];
    }

    /// <summary>Removes the entries of a user, or those of all users if the name is null.</summary>
    public void Clear(string? user)
    {
        lock (_lock)
        {
            foreach (var entries in GetQueues(user))
                entries.Clear();
            _candidates.RemoveAll(entry => user is null || entry.User == user);
        }
    }

    // Keeps the slowest entries of each 10-second period, so that newer entries are still available when older, slower ones
    // expire.
    private void PruneCandidates() =>
        _candidates = [.. SelectRecent(_candidates).GroupBy(entry => entry.AtMs / PeriodMs).SelectMany(LoadStatus.SelectSlowest)];

    private IEnumerable<SlowRequest> SelectRecent(IEnumerable<SlowRequest> entries)
    {
        var nowMs = time.UnixMs();
        // Use the absolute difference, because the wall clock can jump backward.
        return entries.Where(entry => Math.Abs(nowMs - entry.AtMs) <= MaxAgeMs);
    }

    private IEnumerable<Queue<SlowRequest>> GetQueues(string? user) =>
        _byUser.Where(each => user is null || each.Key == user).Select(each => each.Value);
}
