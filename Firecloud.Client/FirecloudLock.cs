// FirecloudLock.cs - a lock that ends by itself: a key whose value names its holder, and which is a lease (protocol.md, section
// 11).
//
// LOST     the holder counts from before it sent the request that the owner decided, by a clock that nobody sets, and gives up a
//          tenth of the time early. The owner counts from when it decided. So the holder knows first.
// WATCH    a process that stands still (a paused machine, a long garbage collection) learns nothing while it does. What must
//          not be done by two therefore checks the token: of two holders the later one's is higher.
using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>How a lock is taken and held.</summary>
public sealed record LockOptions
{
    /// <summary>
    /// How long the lock lasts after its holder was heard of last: when it dies, others wait so long. Default 15 s.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Below 1 s or above an hour.</exception>
    public TimeSpan Lease
    {
        get;
        init =>
            field =
                value >= TimeSpan.FromSeconds(1) && value <= TimeSpan.FromHours(1)
                    ? value
                    : throw new ArgumentOutOfRangeException(nameof(Lease), value, "1 s to 1 hour are allowed, for example 15 s.");
    } = TimeSpan.FromSeconds(15);

    /// <summary>How long to wait while somebody else has it; 0 tries once. Default: until cancelled.</summary>
    public TimeSpan Wait { get; init; } = Timeout.InfiniteTimeSpan;

    /// <summary>
    /// Whether the lock's key is watched, so that <see cref="FirecloudLock.Lost"/> fires at once when somebody deletes or
    /// replaces it; else the next renewal finds that out. It begins after a quarter of a second, for up to 32 locks of one
    /// client. Default on.
    /// </summary>
    public bool Watch { get; init; } = true;
}

/// <summary>A lock that this process has. Dispose it to give it back.</summary>
public sealed class FirecloudLock : IAsyncDisposable
{
    // Most locks are given back sooner, and cost no watch.
    private static readonly TimeSpan WatchAfter = TimeSpan.FromMilliseconds(250);

    private readonly FirecloudClient _client;
    private readonly LockKey _key;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _lost = new();
    private readonly CancellationTokenSource _given = new();
    private readonly ITimer _end;
    private readonly Task _renewing;
    private long _until; // by the timestamps of _time

    /// <param name="client">The client.</param>
    /// <param name="key">What was taken.</param>
    /// <param name="version">Of the write that took it.</param>
    /// <param name="sentAt">Before that was sent, by the timestamps of <c>time</c>.</param>
    /// <param name="time">A clock that nobody sets.</param>
    internal FirecloudLock(FirecloudClient client, LockKey key, EntryVersion version, long sentAt, TimeProvider time)
    {
        (_client, _key, _time, Token, Lost) = (client, key, time, version.ToToken(), _lost.Token);
        _end = time.CreateTimer(_ => WaitForEnd(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        HoldSince(sentAt);
        _renewing = RenewAsync(sentAt);
        if (key.IsWatched)
            _ = WatchAsync();
    }

    /// <summary>
    /// Fires when the lock is lost, before anybody else can have it. Giving it back is not losing it.
    /// </summary>
    public CancellationToken Lost { get; }

    /// <summary>False when it is lost or given back, by the clock at this moment.</summary>
    public bool IsHeld =>
        !_lost.IsCancellationRequested && !_given.IsCancellationRequested && _time.GetTimestamp() < Volatile.Read(ref _until);

    /// <summary>
    /// A text that is higher, compared by its characters, than that of everybody who had the lock before: give it to what the
    /// lock protects, and let that refuse lower ones.
    /// </summary>
    public string Token { get; }

    /// <summary>Gives the lock back. If no node can be reached it ends by itself.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_given.IsCancellationRequested)
            return;
        var wasHeld = IsHeld;
        await _given.CancelAsync().ConfigureAwait(false);
        await _renewing.ConfigureAwait(false);
        await _end.DisposeAsync().ConfigureAwait(false);
        if (wasHeld)
            await _key.ReleaseAsync(_client).ConfigureAwait(false);
    }

    /// <summary>Stops the renewals and reports the lock as lost. The key stays until its lease ends.</summary>
    internal void Abandon() => Lose();

    private void HoldSince(long sentAt)
    {
        Volatile.Write(ref _until, sentAt + (long)(_key.Lease.TotalSeconds * 0.9 * _time.TimestampFrequency));
        WaitForEnd();
    }

    // A timer may come early, as it counts whole milliseconds by a coarser clock; or the lock was renewed meanwhile.
    private void WaitForEnd()
    {
        var left = _time.GetElapsedTime(_time.GetTimestamp(), Volatile.Read(ref _until));
        if (left <= TimeSpan.Zero)
            Lose();
        else
            _end.Change(left + TimeSpan.FromMilliseconds(1), Timeout.InfiniteTimeSpan);
    }

    // Not here: callbacks may wait for this very timer, by giving the lock back.
    private void Lose()
    {
        if (!_given.IsCancellationRequested)
            _ = _lost.CancelAsync();
    }

    private async Task WatchAsync()
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(_given.Token, Lost);
        await Task.Delay(WatchAfter, _time, ended.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var place = _client.Watches.LockPlaces.WaitAsync(ended.Token);
        await place.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!place.IsCompletedSuccessfully)
            return;
        // However else it ends: renewals and the clock guard the lock without it.
        var removed = _key.UntilRemovedAsync(_client, ended.Token);
        await removed.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (removed.IsCompletedSuccessfully)
            Lose();
        await Task.Delay(WatchChannels.OneKeyKeptMs).ConfigureAwait(false); // so long the node has it in mind
        _client.Watches.LockPlaces.Release();
    }

    // Renews the lock periodically. The client measures the lease from the time at which it sent the last request, so each
    // renewal is scheduled from that time rather than from the arrival of the response.
    private async Task RenewAsync(long sentAt)
    {
        var interval = _key.RenewEvery;
        while (true)
        {
            var pause = interval - _time.GetElapsedTime(sentAt);
            await Task.Delay(pause > TimeSpan.Zero ? pause : TimeSpan.Zero, _time, _given.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!IsHeld)
                return;
            sentAt = _time.GetTimestamp();
            var renewed = await _key.RenewAsync(_client, null, _given.Token).ConfigureAwait(false);
            if (!IsHeld)
                return; // A late response must not revive a lock that was already reported as not held.
            if (renewed is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            {
                HoldSince(sentAt);
            }
            else if (renewed.Kind == ResultKind.Done)
            {
                Volatile.Write(ref _until, 0); // somebody has removed it
                Lose();
                return;
            }
            interval = renewed.Kind == ResultKind.Done ? _key.RenewEvery : _key.RenewEvery / 5;
        }
    }
}
