// Password verification is deliberately slow, and unauthenticated clients can request it. To bound the cost, only one check runs
// at a time, the queue has a fixed capacity, client addresses are served round-robin, and a check is removed from the queue when
// no client waits for it.
using System.Net;

namespace Firecloud.Host.Resp;

/// <summary>Tracks the login attempts from one client address, for throttling and fair scheduling.</summary>
/// <param name="address">The client address, as normalized by <see cref="RespPlaces.GroupOf"/>.</param>
internal sealed class LoginSource(IPAddress address)
{
    /// <summary>
    /// The number of failed logins that are allowed before throttling starts, so that typing errors cause no delay.
    /// </summary>
    public const int FreeFailures = 8;

    private const int FirstPauseMs = 200;
    private const int LongestPauseMs = 5_000;
    private const long ForgottenAfterMs = 600_000;

    private int _failures;
    private long _failedMs;
    private long _heldUntilMs;

    public IPAddress Address => address;

    /// <summary>True if a client has logged in successfully from this address.</summary>
    public bool HasLoggedIn { get; set; }

    /// <summary>
    /// The position of this address in the round-robin order of password checks. The lowest value is served first.
    /// </summary>
    public long Turn { get; set; }

    /// <summary>
    /// Returns the remaining time, in milliseconds, during which passwords from this address are not checked. Zero or less means
    /// that the address is not throttled.
    /// </summary>
    public long HeldFor(long nowMs) => _heldUntilMs - nowMs;

    /// <summary>
    /// Records a failed login. After <see cref="FreeFailures"/> failures, each further failure doubles the delay, up to 5
    /// seconds.
    /// </summary>
    public void Fail(long nowMs)
    {
        if (nowMs - _failedMs > ForgottenAfterMs)
            _failures = 0;
        _failedMs = nowMs;
        var pauses = ++_failures - FreeFailures;
        if (pauses > 0)
            _heldUntilMs = nowMs + Math.Min(LongestPauseMs, FirstPauseMs << Math.Min(pauses - 1, 10));
    }
}

/// <summary>A bounded queue that runs slow password checks one at a time. This class is thread-safe.</summary>
internal sealed class PasswordChecks
{
    /// <summary>The maximum number of queued password checks.</summary>
    public const int MaxWaiting = 64;

    /// <summary>The maximum number of queued password checks from a single client address.</summary>
    public const int MaxOfOne = 16;

    private readonly Lock _lock = new();
    private readonly List<Check> _waiting = [];
    private Check? _underWay;
    private bool _isWorking;
    private long _turn = 2;

    /// <summary>True if a password check is running.</summary>
    public bool IsBusy
    {
        get
        {
            lock (_lock)
                return _underWay is not null;
        }
    }

    /// <summary>Queues a password check, or joins a pending check of the same credentials.</summary>
    /// <param name="password">A digest that identifies the combination of user name and password.</param>
    /// <param name="source">The address that the login attempt comes from.</param>
    /// <param name="matches">The slow function that verifies the password.</param>
    /// <param name="gone">
    /// A token that is canceled when the client stops waiting. A check that has already started still returns its result.
    /// </param>
    /// <returns>
    /// A task with the result of the check, or null if the queue is full. The task's result is null if the check was evicted in
    /// favor of a check from another address.
    /// </returns>
    public Task<bool?>? TryAsync(string password, LoginSource source, Func<bool> matches, CancellationToken gone)
    {
        lock (_lock)
        {
            var check = _underWay?.Password == password ? _underWay : _waiting.Find(c => c.Password == password);
            if (check is null)
            {
                var own = _waiting.Count(c => c.Source == source);
                if (own >= MaxOfOne || (_waiting.Count >= MaxWaiting && !TryMakeRoom(own)))
                    return null;
                if (source.Turn == 0)
                    source.Turn = _turn - 1;
                check = new Check(password, source, matches);
                _waiting.Add(check);
                if (!_isWorking)
                    _ = Task.Run(Work, CancellationToken.None);
                _isWorking = true;
            }
            check.Askers++;
            return WaitAsync(check, gone);
        }
    }

    private async Task<bool?> WaitAsync(Check check, CancellationToken gone)
    {
        try
        {
            return await check.Done.Task.WaitAsync(gone);
        }
        catch (OperationCanceledException) when (!TryLeave(check))
        {
            return await check.Done.Task;
        }
    }

    // Frees a slot in a full queue by evicting the newest check of the address with the most queued checks. Nothing is evicted
    // unless that address has more checks than the requesting address would have afterwards.
    private bool TryMakeRoom(int own)
    {
        var most = _waiting.GroupBy(c => c.Source).MaxBy(g => g.Count())!;
        if (most.Count() <= own + 1)
            return false;
        var last = most.Last();
        _waiting.Remove(last);
        last.Done.SetResult(null);
        return true;
    }

    // Removes one waiter from a queued check. Returns false if the check is no longer queued, for example because it has started.
    private bool TryLeave(Check check)
    {
        lock (_lock)
        {
            if (!_waiting.Contains(check))
                return false;
            if (--check.Askers == 0)
                _waiting.Remove(check);
            return true;
        }
    }

    private void Work()
    {
        while (Next() is { } check)
        {
            try
            {
                check.Done.SetResult(check.Matches());
            }
            catch (Exception e)
            {
                check.Done.SetException(e);
            }
        }
    }

    // Dequeues a check from the address that was served least recently. A new address is ordered after all waiting addresses but
    // before the one that is being served, because otherwise an attacker that keeps changing its address would always be first.
    private Check? Next()
    {
        lock (_lock)
        {
            _underWay = _waiting.MinBy(c => c.Source.Turn);
            _isWorking = _underWay is not null;
            if (_underWay is null)
                return null;
            _waiting.Remove(_underWay);
            _underWay.Source.Turn = _turn += 2;
            return _underWay;
        }
    }

    private sealed class Check(string password, LoginSource source, Func<bool> matches)
    {
        public string Password => password;

        public LoginSource Source => source;

        public Func<bool> Matches => matches;

        public int Askers { get; set; }

        public TaskCompletionSource<bool?> Done { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
