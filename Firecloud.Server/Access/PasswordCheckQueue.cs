// Password verification is deliberately slow, and unauthenticated clients can request it. This queue bounds the cost. It has a
// fixed capacity, runs one check at a time, and serves client addresses round-robin. An address needs no limit here, because
// it makes one attempt at a time (see LoginSource.Turn).
namespace Firecloud.Server.Access;

/// <summary>A bounded queue that runs slow password checks one at a time. This class is thread-safe.</summary>
internal sealed class PasswordCheckQueue
{
    /// <summary>The maximum number of queued password checks.</summary>
    public const int MaxWaiting = 64;

    private readonly Lock _lock = new();
    private readonly List<Check> _waiting = [];
    private Check? _running;
    private bool _isWorking;
    private long _scheduleOrder = 2;

    /// <summary>Gets the number of checks that have not started.</summary>
    public int WaitingCount
    {
        get
        {
            lock (_lock)
                return _waiting.Count;
        }
    }

    /// <summary>Queues a password check, or joins a pending check of the same credentials.</summary>
    /// <param name="password">A digest that identifies the combination of user name and password.</param>
    /// <param name="source">The address that the login attempt comes from.</param>
    /// <param name="matches">The slow function that verifies the password.</param>
    /// <returns>Null if the queue is full. Otherwise, a task whose result indicates whether the password matches.</returns>
    public Task<bool>? TryEnqueueAsync(string password, LoginSource source, Func<bool> matches)
    {
        lock (_lock)
        {
            var check = _running?.Password == password ? _running : _waiting.Find(c => c.Password == password);
            if (check is null)
            {
                if (_waiting.Count >= MaxWaiting)
                    return null;
                if (source.ScheduleOrder == 0)
                    source.ScheduleOrder = _scheduleOrder - 1;
                check = new Check(password, source, matches);
                _waiting.Add(check);
                // A series of checks would block a thread of the pool, which serves all other clients, for seconds.
                if (!_isWorking)
                    new Thread(ProcessQueue) { IsBackground = true, Name = "Password checks" }.Start();
                _isWorking = true;
            }
            return check.Completion.Task;
        }
    }

    private void ProcessQueue()
    {
        while (DequeueNext() is { } check)
        {
            try
            {
                check.Completion.SetResult(check.Matches());
            }
            catch (Exception e)
            {
                check.Completion.SetException(e);
            }
        }
    }

    // Dequeues a check from the address that was served least recently. A new address goes behind the waiting addresses, so that
    // an attacker cannot jump the queue by changing addresses. The address that was just served goes last.
    private Check? DequeueNext()
    {
        lock (_lock)
        {
            _running = _waiting.MinBy(c => c.Source.ScheduleOrder);
            _isWorking = _running is not null;
            if (_running is null)
                return null;
            _waiting.Remove(_running);
            _scheduleOrder += 2;
            _running.Source.ScheduleOrder = _scheduleOrder;
            return _running;
        }
    }

    private sealed class Check(string password, LoginSource source, Func<bool> matches)
    {
        public string Password => password;

        public LoginSource Source => source;

        public Func<bool> Matches => matches;

        public TaskCompletionSource<bool> Completion { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
