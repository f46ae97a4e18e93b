// ChangeLog.cs - the keys for which one replica has recently stored a new version, in order. Nodes that have watchers follow
// the logs of all members (protocol.md section 12).
//
// WHY       Every member receives each version, by an Accept or by anti-entropy. The logs therefore do not depend on which
//           node owns the key or which node fails.
// WATCH     an entry says nothing about what is decided. It is told once it is synced, like every answer of the replica.
namespace Firecloud.Protocol;

/// <summary>The bounds of a <see cref="ChangeLog"/>.</summary>
/// <param name="MaxEntries">
/// The number of entries kept while a node follows the log. The default holds several seconds of writes at full load.
/// </param>
/// <param name="MaxPageBytes">The approximate size of one response. A response holds at least one entry.</param>
/// <param name="LookBack">The number of entries kept while no node follows the log, and sent to a new follower.</param>
internal sealed record ChangeLogLimits(
    int MaxEntries = 64 * 1024,
    int MaxPageBytes = 32 * 1024,
    int LookBack = ChangeLog.LookBack
);

/// <summary>A bounded log in memory. It begins anew, under another number, with each start of the replica.</summary>
/// <param name="random">For its number.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="limits">The bounds of the log and of its pages.</param>
/// <param name="rules">The protocol's, but in tests.</param>
internal sealed class ChangeLog(Random random, int self, ChangeLogLimits limits, Rules rules)
{
    /// <summary>
    /// So many entries are kept also while nobody follows: who begins gets them, so that it knows what is under way.
    /// </summary>
    public const int LookBack = 4096;

    private const int EachChange = 24; // bytes of a version
    private const long AnswerAfterMs = 1500; // half of what who follows waits
    private const long FollowedForMs = 60_000;

    private readonly Ring<Change> _changes = new();
    private readonly ChangesQuestion?[] _waiting = new ChangesQuestion?[Votes.MaxMembers];
    private readonly long[] _askedMs = new long[Votes.MaxMembers];
    private int _waits; // questions in _waiting
    private long _beganMs = -1;
    private long _nowMs;
    private long _followedMs = -FollowedForMs;

    private ulong Number => field != 0 ? field : field = (ulong)random.NextInt64(1, long.MaxValue);

    /// <summary>Somebody waits for what is there.</summary>
    public bool HasAnswers { get; private set; }

    /// <summary>Logs a version that the replica has accepted or has copied from another member.</summary>
    public void Add(Key key, EntryVersion version)
    {
        _changes.Add(new Change(key, version));
        var max = _nowMs - _followedMs < FollowedForMs ? limits.MaxEntries : limits.LookBack;
        while (_changes.Count > max)
            _changes.RemoveFirst();
        HasAnswers |= _waits > 0;
    }

    /// <summary>A member follows, or goes on. Only its last question counts.</summary>
    public void OnQuestion(ChangesQuestion question)
    {
        if (_waiting[question.From] is null)
            _waits++;
        _waiting[question.From] = question;
        (_askedMs[question.From], _followedMs) = (_nowMs, _nowMs);
        HasAnswers |= IsDue(question);
    }

    /// <summary>Time passes.</summary>
    public void OnTick(long nowMs)
    {
        if (_beganMs < 0)
            _beganMs = nowMs;
        _nowMs = nowMs;
        HasAnswers |= Array.Exists(_waiting, q => q is not null && IsDue(q));
    }

    /// <summary>The members of another epoch ask anew.</summary>
    public void Forget()
    {
        Array.Clear(_waiting);
        (_waits, HasAnswers) = (0, false);
    }

    /// <summary>Answers whoever waits and can be told something.</summary>
    public void AnswerTo(ReplicaOutbox outbox, uint epoch)
    {
        HasAnswers = false;
        for (var member = 0; member < _waiting.Length; member++)
        {
            if (_waiting[member] is not { } question || !IsDue(question))
                continue;
            _waiting[member] = null;
            _waits--;
            outbox.Add(ReplicaReceiver.Watcher, member, Answer(question, epoch));
        }
    }

    private bool IsDue(ChangesQuestion question) =>
        question.AtOnce
        || !IsKept(question)
        || question.After < _changes.Next
        || _nowMs - _askedMs[question.From] >= AnswerAfterMs;

    private bool IsKept(ChangesQuestion question) =>
        question.Log == Number && question.After >= _changes.First && question.After <= _changes.Next;

    private ChangesAnswer Answer(ChangesQuestion question, uint epoch)
    {
        var lookBack = Math.Min(limits.LookBack, rules.LookBack);
        var after = IsKept(question) ? question.After : Math.Max(_changes.First, _changes.Next - lookBack);
        var changes = new List<Change>();
        for (var (place, bytes) = (after, 0); place < _changes.Next && bytes < limits.MaxPageBytes; place++)
        {
            changes.Add(_changes[place]);
            bytes += changes[^1].Key.Length + EachChange;
        }
        return new ChangesAnswer(
            self,
            epoch,
            question.Nonce,
            Number,
            _nowMs - Math.Max(0, _beganMs),
            after,
            changes,
            IsAll: after + changes.Count == _changes.Next
        );
    }
}
