// KeyWatches.cs - watches keys for the clients of one server: one watch for each prefix, however many follow it.
using Firecloud.Client;
using Firecloud.Protocol;

namespace Firecloud.Host.Resp;

/// <summary>Who is told what changes. Called on any thread, one call after the other for each prefix; must not wait.</summary>
internal interface IKeyFollower
{
    /// <summary>It has gone, and follows nothing any more.</summary>
    bool HasLeft { get; }

    /// <summary>The name of its user, all of whose connections have one share of the prefixes.</summary>
    string User { get; }

    /// <summary>Something has changed, or may have been missed.</summary>
    /// <param name="prefix">Of the keys that are followed.</param>
    /// <param name="told">What.</param>
    void OnTold(string prefix, in WatchEvent told);
}

/// <summary>The watches of one server.</summary>
/// <param name="client">Reads at this node, and at others while this one can't.</param>
internal sealed class KeyWatches(Func<FirecloudClient> client) : IDisposable
{
    private const int MostPrefixes = 512;
    private const int MostOfOne = 64;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);

    // A node that is cut off hears of nothing: its clients must not go on believing what they cache.
    private static readonly WatchOptions Options = new() { OnlyChanges = true, Patience = Patience };

    private readonly Lock _lock = new();
    private readonly Dictionary<string, KeyWatch> _byPrefix = [];
    private readonly Dictionary<IKeyFollower, (Requester User, IReadOnlySet<string> Prefixes)> _taken = [];
    private readonly UserPrefixes _shares = new(MostPrefixes);
    private readonly CancellationTokenSource _stopping = new();

    /// <summary>Follows keys, and no others any more. From its end on every change is told.</summary>
    /// <param name="follower">Who follows.</param>
    /// <param name="prefixes">With which the keys begin.</param>
    /// <returns>Why that can't be, or null.</returns>
    public async Task<string?> FollowAsync(IKeyFollower follower, IReadOnlySet<string> prefixes)
    {
        var began = new List<Task>();
        lock (_lock)
        {
            if (follower.HasLeft)
                return null;
            if (prefixes.Count > MostOfOne)
                return $"ERR Keys with {prefixes.Count} different prefixes would be followed for this client; at most {MostOfOne} are.";
            var user = new Requester(follower.User, null, IsTrusted: false);
            if (_shares.Take(user, prefixes, Environment.TickCount64) is { } why)
                return $"ERR {why}";
            foreach (var prefix in prefixes)
            {
                if (!_byPrefix.TryGetValue(prefix, out var watch))
                    _byPrefix[prefix] = watch = new KeyWatch(client(), prefix, _stopping.Token);
                watch.Add(follower);
                began.Add(watch.Began);
            }
            LeaveOthers(follower, prefixes);
            _taken.Add(follower, (user, prefixes));
        }
        try
        {
            await Task.WhenAll(began).WaitAsync(Patience, _stopping.Token);
            return null;
        }
        catch (Exception e) when (e is TimeoutException or OperationCanceledException)
        {
            return "NOQUORUM This node does not hear of changes now, or watches too many prefixes. Try again, or ask another one.";
        }
    }

    /// <summary>Ends everything that somebody follows.</summary>
    public void Leave(IKeyFollower follower)
    {
        lock (_lock)
            LeaveOthers(follower, new HashSet<string>());
    }

    private void LeaveOthers(IKeyFollower follower, IReadOnlySet<string> prefixes)
    {
        if (!_taken.Remove(follower, out var before))
            return;
        _shares.Give(before.User, before.Prefixes, Environment.TickCount64);
        foreach (var prefix in before.Prefixes)
        {
            var watch = _byPrefix[prefix];
            if (prefixes.Contains(prefix) || watch.Remove(follower))
                continue;
            watch.Stop();
            _byPrefix.Remove(prefix);
        }
    }

    public void Dispose()
    {
        _stopping.Cancel();
        _stopping.Dispose();
    }

    private sealed class KeyWatch
    {
        private readonly CancellationTokenSource _ends;
        private readonly TaskCompletionSource _began = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private volatile IKeyFollower[] _followers = [];

        public KeyWatch(FirecloudClient client, string prefix, CancellationToken stopping)
        {
            _ends = CancellationTokenSource.CreateLinkedTokenSource(stopping);
            _ = RunAsync(client, prefix, _ends.Token);
        }

        public Task Began => _began.Task;

        public void Add(IKeyFollower follower)
        {
            if (!_followers.Contains(follower))
                _followers = [.. _followers, follower];
        }

        /// <returns>False when nobody is left.</returns>
        public bool Remove(IKeyFollower follower) => (_followers = [.. _followers.Where(f => f != follower)]).Length > 0;

        public void Stop()
        {
            _ends.Cancel();
            _ends.Dispose();
        }

        // It goes on for as long as somebody follows: what fails is told as a gap, and begun again.
        private async Task RunAsync(FirecloudClient client, string prefix, CancellationToken stop)
        {
            for (var hasFailed = false; !stop.IsCancellationRequested; hasFailed = true)
            {
                try
                {
                    await foreach (var told in client.WatchAsync(prefix, Options, stop))
                    {
                        // What was read between the failure and now was watched by nobody.
                        if (hasFailed)
                            Tell(prefix, new WatchEvent(WatchEventKind.Gap, default, null));
                        hasFailed = false;
                        if (told.Kind == WatchEventKind.Current)
                            _began.TrySetResult();
                        Tell(prefix, told);
                    }
                }
#pragma warning disable CA1031 // Whatever it is: whoever follows must not be left with what he knows.
                catch (Exception)
#pragma warning restore CA1031
                {
                    Tell(prefix, new WatchEvent(WatchEventKind.Gap, default, null));
                    await Task.Delay(Pause, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                }
            }
            _began.TrySetCanceled(CancellationToken.None);
        }

        private void Tell(string prefix, in WatchEvent told)
        {
            foreach (var follower in _followers)
                follower.OnTold(prefix, told);
        }
    }
}
