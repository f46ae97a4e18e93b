// An ordered log of the keys for which a replica has recently stored a new version. Nodes that have watchers poll the logs of all
// members (see watches in docs/protocol.md).
//
// Every member receives each version, either by an Accept or by anti-entropy. The logs therefore do not depend on which node owns
// the key or which node fails.
//
// An entry does not imply that the write is chosen. Like every replica response, an entry is sent only after it has been synced.
namespace Firecloud.Protocol;

/// <summary>The size limits of a <see cref="ChangeLog"/>.</summary>
/// <param name="MaxEntries">
/// The number of entries retained while a node polls the log. The default holds several seconds of writes at full load.
/// </param>
/// <param name="MaxPageBytes">The approximate size of one response. A response holds at least one entry.</param>
/// <param name="LookBack">
/// The number of entries retained while no node polls the log. A node that starts polling receives these entries first.
/// </param>
internal sealed record ChangeLogLimits(
    int MaxEntries = 64 * 1024,
    int MaxPageBytes = 32 * 1024,
    int LookBack = ChangeLog.LookBack
);

/// <summary>
/// A bounded in-memory log of stored versions. Each start of the replica creates an empty log with a new random ID.
/// </summary>
/// <param name="random">The random source for the log ID.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="limits">The size limits of the log and of its responses.</param>
/// <param name="rules">The protocol rules, which tests can override.</param>
internal sealed class ChangeLog(Random random, int self, ChangeLogLimits limits, Rules rules)
{
    /// <summary>
    /// The number of entries retained even when no node polls the log. A node that starts polling receives them, so that it
    /// learns about writes that are still in flight.
    /// </summary>
    public const int LookBack = 4096;

    private const int EachChange = 24; // The estimated size of one entry in bytes, excluding the key.
    private const long AnswerAfterMs = 1500; // This is half of the polling node's response timeout.
    private const long FollowedForMs = 60_000;

    private readonly Ring<Change> _changes = new();
    private readonly ChangesQuestion?[] _waiting = new ChangesQuestion?[Votes.MaxMembers];
    private readonly long[] _askedMs = new long[Votes.MaxMembers];
    private int _waits; // The number of non-null entries in _pendingRequests.
    private long _beganMs = -1;
    private long _nowMs;
    private long _followedMs = -FollowedForMs;

    private ulong Number => field != 0 ? field : field = (ulong)random.NextInt64(1, long.MaxValue);

    /// <summary>Gets a value indicating whether a pending poll request is ready for a response.</summary>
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

    /// <summary>Registers a member's poll request, which replaces any pending request from that member.</summary>
    public void OnQuestion(ChangesQuestion question)
    {
        if (_waiting[question.From] is null)
            _waits++;
        _waiting[question.From] = question;
        (_askedMs[question.From], _followedMs) = (_nowMs, _nowMs);
        HasAnswers |= IsDue(question);
    }

    /// <summary>Advances the clock and checks whether a pending poll request is due for a response.</summary>
    public void OnTick(long nowMs)
    {
        if (_beganMs < 0)
            _beganMs = nowMs;
        _nowMs = nowMs;
        HasAnswers |= Array.Exists(_waiting, q => q is not null && IsDue(q));
    }

    /// <summary>
    /// Discards all pending poll requests after an epoch change. The members send new requests in the new epoch.
    /// </summary>
    public void Forget()
    {
        Array.Clear(_waiting);
        (_waits, HasAnswers) = (0, false);
    }

    /// <summary>Adds a response to the outbox for every pending poll request that is due.</summary>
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
