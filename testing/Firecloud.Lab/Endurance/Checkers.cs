// These checkers run while the load runs. Their memory grows with the number of failed writes, but not with the number of
// operations. Each check returns a description of the violation, or null.
using System.Collections;
using System.Collections.Concurrent;
using System.Globalization;
using System.Security.Cryptography;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Endurance;

/// <summary>Tracks the last acknowledged write of each key in the data set. Each key must have only one writer.</summary>
internal sealed class DataSetChecker(int keys)
{
    public const string Prefix = SecureCluster.Prefix + "data/";

    // Writes are numbered across all keys. The initial value of every key has the number 0.
    private readonly int[] _acknowledged = new int[keys];
    private readonly ConcurrentDictionary<int, Outcome> _failed = [];
    private int _lastWrite;

    public int Keys => keys;

    public static string GetKey(int key) => $"{Prefix}{key:D8}";

    /// <summary>Returns a value of about 100 bytes that identifies its key and its write, and compresses poorly.</summary>
    public static string GetValue(int key, int write) =>
        $"{write:D10}:{Convert.ToBase64String(SHA512.HashData(BitConverter.GetBytes(((long)key << 32) + write)))}";

    public int BeginWrite() => Interlocked.Increment(ref _lastWrite);

    public void EndWrite(int key, int write, Outcome outcome)
    {
        if (outcome == Outcome.Done)
            _acknowledged[key] = write;
        else
            _failed[write] = outcome;
    }

    /// <summary>Checks a value that the writer of the key has read.</summary>
    public string? CheckRead(int key, string? value) => Check(key, value, _acknowledged[key]);

    /// <summary>Checks that a scan contains each key once, with every write that was acknowledged before this call.</summary>
    public async Task<string?> CheckScanAsync(IAsyncEnumerable<(string Key, string Value)> entries)
    {
        var (acknowledged, seen, count) = (_acknowledged.ToArray(), new BitArray(keys), 0);
        await foreach (var (name, value) in entries)
        {
            var key = int.Parse(name.AsSpan(Prefix.Length), CultureInfo.InvariantCulture);
            if ((seen[key] ? $"{name} was returned twice" : Check(key, value, acknowledged[key])) is { } violation)
                return violation;
            (seen[key], count) = (true, count + 1);
        }
        return count == keys ? null : $"{keys - count} of {keys} keys are missing";
    }

    private string? Check(int key, string? value, int acknowledged)
    {
        if (!int.TryParse(value?.Split(':')[0], CultureInfo.InvariantCulture, out var write) || value != GetValue(key, write))
            return $"{GetKey(key)} is {value ?? "absent"}, which no client has written";
        return _failed.GetValueOrDefault(write, Outcome.Done) switch
        {
            Outcome.Refused => $"{GetKey(key)} has the value of the refused write {write}",
            _ when write < acknowledged => $"{GetKey(key)} has write {write}, but write {acknowledged} was acknowledged",
            _ => null,
        };
    }
}

/// <summary>An expiring key. Its time to live started at an unknown moment during its last write.</summary>
internal sealed record Session(string Key, string Value, TimeSpan TimeToLive, DateTime Call, DateTime Return)
{
    // The nodes read the same clock as the harness, but with a lower resolution.
    private static readonly TimeSpan Tolerance = TimeSpan.FromMilliseconds(20);

    public string? CheckRead(string? value, DateTime call, DateTime @return) =>
        value switch
        {
            null when @return < Call + TimeToLive - Tolerance =>
                $"{Key} was absent {Call + TimeToLive - @return} before it expires",
            null => null,
            _ when value != Value => $"{Key} has a value that no client has written",
            _ when call > Return + TimeToLive + Tolerance => $"{Key} existed {call - Return - TimeToLive} after it had expired",
            _ => null,
        };
}

/// <summary>Checks that each acknowledged job is delivered once, and that no refused job is delivered.</summary>
internal sealed class QueueChecker
{
    // Maps each undelivered job to the time its push was acknowledged, or to DateTime.MaxValue if delivery is not required.
    private readonly ConcurrentDictionary<long, DateTime> _waiting = [];
    private long _lastJob;

    /// <summary>Gets the number of acknowledged jobs that have not been delivered.</summary>
    public int Waiting => _waiting.Count(job => job.Value != DateTime.MaxValue);

    public long BeginPush()
    {
        var job = Interlocked.Increment(ref _lastJob);
        _waiting[job] = DateTime.MaxValue;
        return job;
    }

    public string? EndPush(long job, Outcome outcome, DateTime now)
    {
        if (outcome == Outcome.Done)
            _waiting.TryUpdate(job, now, DateTime.MaxValue);
        return outcome == Outcome.Refused && !_waiting.TryRemove(job, out _) ? $"the refused job {job} was delivered" : null;
    }

    public string? Deliver(long job) => _waiting.TryRemove(job, out _) ? null : $"job {job} was refused or was delivered twice";

    /// <summary>Reports, once, the jobs that were acknowledged before the given time and have not been delivered.</summary>
    public string? CheckDelivered(DateTime before)
    {
        long[] lost =
        [
            .. _waiting.Where(j => j.Value < before && _waiting.TryUpdate(j.Key, DateTime.MaxValue, j.Value)).Select(j => j.Key),
        ];
        return lost is [] ? null : $"{lost.Length} acknowledged jobs were not delivered, starting with job {lost.Min()}";
    }
}

/// <summary>Checks that the holders of a lock exclude each other, and that their fencing tokens increase.</summary>
internal sealed class LockChecker
{
    private readonly Lock _gate = new();
    private (string Token, bool IsHeld, CancellationToken Lost) _last = ("", false, default);

    public string? Acquire(string token, CancellationToken lost)
    {
        lock (_gate)
        {
            if (lost.IsCancellationRequested)
                return null;
            var previous = _last;
            _last = (token, true, lost);
            return previous is { IsHeld: true, Lost.IsCancellationRequested: false }
                    ? $"the holders with the tokens {previous.Token} and {token} held the lock concurrently"
                : string.CompareOrdinal(previous.Token, token) >= 0
                    ? $"the fencing token {previous.Token} was followed by {token}"
                : null;
        }
    }

    /// <summary>Records that a holder is about to release the lock.</summary>
    public void Release(string token)
    {
        lock (_gate)
            _last.IsHeld &= _last.Token != token;
    }
}
