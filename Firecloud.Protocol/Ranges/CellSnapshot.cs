using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Ranges;

/// <summary>Reads the snapshots that the members of one cell have taken in one epoch.</summary>
/// <param name="id">The ID of the snapshots.</param>
/// <param name="state">One member's snapshot response, which provides the cell's configuration and key count.</param>
/// <param name="members">The members whose snapshots can be read.</param>
internal sealed class CellSnapshot(ulong id, SnapshotResponse state, IEnumerable<Member> members)
{
    private const int ReadTimeoutMs = 2000;
    private const int MaxReadAttempts = 5;
    private const int MaxRoundsWithoutHashes = 64;

    // Reads go to the shortest prefix of this list that forms a quorum.
    private readonly List<Member> _members = [.. members.OrderByDescending(member => GetVotes(state.Configuration!, member))];

    private readonly BulkWindow _window = new();
    private long _waitedMs; // The total time spent waiting for this cell, which serves as the clock of the window.

    // Unequal hashes waste a round, so each further failure doubles the number of rounds in which all members send records.
    private int _backoffRounds;
    private int _roundsWithoutHashes;

    /// <summary>Gets a value indicating whether all members support <see cref="SnapshotStep.Hash"/>.</summary>
    public bool CanHash { get; init; }

    public Configuration Configuration => state.Configuration!;

    public long KeyCount => state.KeyCount;

    public bool HasQuorum => ChooseQuorum() is not null;

    /// <summary>
    /// Reads the next slice of records from a quorum into the cursor. The caller must send each yielded request and store its
    /// responses before it advances the iterator. If the read fails, <see cref="HasQuorum"/> becomes false. Otherwise, the caller
    /// repeats it while the cursor has no records.
    /// </summary>
    public IEnumerable<SnapshotRound> ReadSlice(Cursor cursor)
    {
        for (var attempt = 1; attempt <= MaxReadAttempts && ChooseQuorum() is { } quorum; attempt++)
        {
            var allowance = _window.GetAllowance(_waitedMs);
            var request = new SnapshotRequest(SnapshotStep.Read, id, allowance.Bytes, cursor.Unread!);
            var round = new SnapshotRound(quorum, request, attempt * _window.GetTimeoutMs(ReadTimeoutMs))
            {
                ComparesHashes = CanHash && quorum.Length > 1 && _roundsWithoutHashes == 0 && attempt == 1,
            };
            yield return round;
            _waitedMs += round.ElapsedMs;
            if (round.Done.Count() == quorum.Length)
            {
                _window.OnResponse(allowance, round.Done.Max(done => SizeOf(done.Response)), _waitedMs);
                SnapshotResponse[] slices = [.. round.Done.Select(done => done.Response)];
                _roundsWithoutHashes = Math.Max(0, _roundsWithoutHashes - 1);
                if (!round.ComparesHashes)
                    Merge(slices, cursor);
                else if (CompareHashes(slices))
                    Merge(slices[..1], cursor);
                yield break;
            }
            foreach (var (member, response) in quorum.Zip(round.Responses).Where(pair => pair.Second is not { IsDone: true }))
            {
                _members.Remove(member);
                if (response is null)
                    _members.Add(member);
            }
        }
        _members.Clear();
    }

    private bool CompareHashes(SnapshotResponse[] slices)
    {
        var hash = SliceHash.Compute(slices[0].Records);
        var areEqual = slices.Skip(1).All(other => other.Hash == hash && other.Last == slices[0].Last);
        _backoffRounds = areEqual ? _backoffRounds / 2 : Math.Min((2 * _backoffRounds) + 1, MaxRoundsWithoutHashes);
        _roundsWithoutHashes = areEqual ? 0 : _backoffRounds;
        return areEqual;
    }

    private static long SizeOf(SnapshotResponse slice) =>
        slice.Records.Sum(each => (long)SnapshotServer.SizeOf(each.Key, each.Stored.Record));

    private static int GetVotes(Configuration configuration, Member member) =>
        configuration.Members.Select((each, slot) => each.HasSameAddress(member) ? configuration.Votes[slot] : 0).Sum();

    // Merges the members' slices by keeping the newest record of each key. The merge stops at the last key that all slices cover.
    private static void Merge(SnapshotResponse[] slices, Cursor cursor)
    {
        var end = slices.Where(slice => slice.Last is not null).MinBy(slice => slice.Last!.Value, Key.ByBytes)?.Last;
        var covered = cursor.Unread!.Through(end, isReverse: false);
        var positions = new int[slices.Length];
        cursor.Unread = cursor.Unread.After(covered, isReverse: false);
        for (Key? previous = null; TakeFirst() is { } next && covered.Contains(next.Key.Span); previous = next.Key)
        {
            if (next.Key != previous)
                cursor.Records.Enqueue(next);
        }

        KeyedRecord? TakeFirst()
        {
            var first = -1;
            for (var i = 0; i < slices.Length; i++)
            {
                if (positions[i] < slices[i].Records.Count && (first < 0 || Precedes(Peek(i), Peek(first))))
                    first = i;
            }
            return first < 0 ? null : slices[first].Records[positions[first]++];
        }

        KeyedRecord Peek(int slice) => slices[slice].Records[positions[slice]];
    }

    // Orders records by their keys, and the records of one key from the latest to the oldest.
    private static bool Precedes(KeyedRecord left, KeyedRecord right) =>
        left.Key == right.Key
            ? left.Stored.Record.Version > right.Stored.Record.Version
            : Key.ByBytes.Compare(left.Key, right.Key) < 0;

    private Member[]? ChooseQuorum()
    {
        var votes = 0;
        for (var count = 1; count <= _members.Count; count++)
        {
            votes += GetVotes(Configuration, _members[count - 1]);
            if (votes >= Configuration.Votes.Quorum)
                return [.. _members.Take(count)];
        }
        return null;
    }

    /// <summary>The position of a read in one cell.</summary>
    internal sealed class Cursor(KeyInterval interval)
    {
        /// <summary>Gets the records that have been read but not consumed, in key order.</summary>
        public Queue<KeyedRecord> Records { get; } = [];

        /// <summary>Gets or sets the interval that has not been read yet, or null if the read is complete.</summary>
        public KeyInterval? Unread { get; set; } = interval;
    }
}
