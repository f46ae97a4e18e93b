using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Tracks what a gateway knows about each shard: the highest chosen version (the floor), the owner and the coordinators' ballots.
/// Owners and ballots may be outdated. A floor never decreases.
/// </summary>
internal sealed class ShardKnowledge(int shards)
{
    private readonly RecordVersion[] _floors = new RecordVersion[shards];
    private readonly Ballot[,] _ballots = new Ballot[Votes.MaxMembers, shards];
    private readonly int[] _owners = [.. Enumerable.Repeat(-1, shards)];

    /// <summary>Returns the highest version of a shard that the gateway knows to be chosen.</summary>
    public RecordVersion GetFloor(int shard) => _floors[shard];

    /// <summary>Returns the ballot that a coordinator is believed to hold for a shard.</summary>
    public Ballot GetBallot(int coordinator, int shard) => _ballots[coordinator, shard];

    /// <summary>Returns the owner of a shard according to the last redirect, or -1 if the owner is unknown.</summary>
    public int GetOwner(int shard) => _owners[shard];

    public void SetOwner(int shard, int owner) => _owners[shard] = owner;

    public void ForgetOwner(int shard) => _owners[shard] = -1;

    /// <summary>Discards the cached shard owners and ballots, which become invalid when the configuration changes.</summary>
    public void ForgetOwnersAndBallots()
    {
        Array.Clear(_ballots);
        Array.Fill(_owners, -1);
    }

    public void OnReply(int from, Reply reply)
    {
        if (reply.Status is ReplyStatus.Done or ReplyStatus.BallotMismatch && !reply.Ballot.IsNone)
            _ballots[from, reply.Shard] = reply.Ballot;
        RaiseFloor(reply.Shard, reply.Chosen);
    }

    public void OnAnnouncement(int from, Announcement announcement)
    {
        _ballots[from, announcement.Shard] = announcement.Ballot;
        RaiseFloor(announcement.Shard, announcement.Chosen);
    }

    public void RaiseFloor(int shard, RecordVersion chosen)
    {
        if (_floors[shard] < chosen)
            _floors[shard] = chosen;
    }
}
