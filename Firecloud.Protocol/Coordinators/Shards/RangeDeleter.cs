// A range is deleted by a configuration record that starts an epoch, in which the older records of the range do not exist. See
// "Deleting a range" in docs/internals/protocol.md.
//
// That record can take effect long after it was written, and would then undo the writes in between. No owner therefore serves the
// epoch once the record may be chosen. Like a log slot, its key is read and written again in every takeover.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Executes <see cref="OperationKind.DeleteRange"/> at the owner.</summary>
/// <param name="context">The state that all shard owners share.</param>
internal sealed class RangeDeleter(ProposerContext context)
{
    // Each deletion interrupts all clients briefly. A restore also assumes that a cluster uses at most one epoch per second.
    private const int MinIntervalMs = 1000;

    private const int MaxDrainMs = 1000;
    private const int RepeatReportMs = 250;

    private KeyState? _state; // The state of the configuration's key, which is never evicted, or null if this is not the owner.
    private RecordVersion? _takeoverVersion; // The version that supersedes the writes of earlier owners, or null until loaded.
    private Deletion? _deletion;
    private (ConfigurationRecord Record, RecordVersion Version)? _next;
    private long _reportAtMs;

    /// <summary>Gets a value indicating whether a deletion is about to end the epoch.</summary>
    public bool IsActive => _deletion is not null || _next is not null;

    /// <summary>Gets a value indicating whether the takeover has decided if an earlier owner has deleted a range.</summary>
    public bool IsDecided => _takeoverVersion <= _state?.ChosenUpTo;

    private ShardOwner Owner => context.Log.Owner;

    /// <summary>Returns true if a request must be retried later. The other nodes may still read the configuration.</summary>
    public bool Delays(Request request) =>
        IsActive && (request.Key != ConfigurationRecord.Key || request.Operation.Kind == OperationKind.DeleteRange);

    /// <summary>Starts to read the configuration record under a new log ballot.</summary>
    public void Load() => _state = Owner.Load(ConfigurationRecord.Key);

    /// <summary>Starts a deletion that has not been applied yet, or responds that the node is busy.</summary>
    /// <returns>False if the keys must be deleted individually.</returns>
    public bool TryStart(PendingOperation pending)
    {
        var intervals = RangeDeletionCodec.Decode(pending.Request.Operation);
        if (pending.Request.Key != ConfigurationRecord.Key || FindRecordToExtend(intervals) is not { } current)
            return false;
        if (IsActive || context.NowMs < context.Node.LastRangeDeletionMs + MinIntervalMs)
        {
            Reply(pending, ReplyStatus.Busy);
            return true;
        }
        // A new owner that finds no record has nothing to supersede, so the key must have a value before the first deletion.
        if (_state!.Latest!.Value is null)
        {
            var write = Decision.Write(ConfigurationCodec.Encode(current), expiresAt: 0, keepsPrevious: false);
            Owner.Accept(_state, _state.Latest.Apply(Owner.NextVersion(), request: default, write), null, default);
        }
        var epoch = current.Configuration.Epoch + 1;
        var next = current.WithEpoch(epoch).WithDeletedRanges(current.Configuration.DeletedRanges.Add(intervals, epoch));
        _deletion = new Deletion(pending, next, _state.Latest!, context.NowMs + MaxDrainMs);
        context.Node.LastRangeDeletionMs = context.NowMs;
        return true;
    }

    /// <summary>Follows the progress of the calls in flight.</summary>
    public void Advance()
    {
        if (_takeoverVersion is null && _state?.Latest is not null)
            OnLoaded();
        if (_deletion is not { } deletion || _next is not null)
            return;
        // Another write of the key may be a fence of this request, or a change of the members.
        if (_state!.Latest != deletion.Previous)
            End(ReplyStatus.Busy);
        else if (context.Log is { IsEmpty: true, HasUndecidedWrites: false } && _state.ChosenUpTo >= deletion.Previous.Version)
            Write(deletion);
        else if (context.NowMs >= deletion.DeadlineMs)
            End(ReplyStatus.Busy);
    }

    /// <summary>Returns the chosen record of the next epoch if the host must now distribute it, and otherwise null.</summary>
    public ConfigurationRecord? TakeChosen()
    {
        if (_next is not var (record, version) || _state!.ChosenUpTo < version || context.NowMs < _reportAtMs)
            return null;
        _reportAtMs = context.NowMs + RepeatReportMs;
        return record;
    }

    /// <summary>
    /// Ends a deletion with the loss of the log ballot. That is also how it succeeds: its retry finds it in the record, at an
    /// owner of the next epoch.
    /// </summary>
    public void Abandon(ReplyStatus unsentStatus)
    {
        End(_next is null ? unsentStatus : ReplyStatus.Deposed);
        _state = null;
        _takeoverVersion = null;
        _next = null;
    }

    // The record that is installed can be newer than the stored one, for example after a forced recovery.
    private ConfigurationRecord? FindRecordToExtend(KeyInterval[] intervals)
    {
        var installed = context.Configuration;
        var current =
            _state!.Latest!.Value is { } value ? ConfigurationCodec.Decode(value)
            : installed.Epoch == Configuration.FirstEpoch ? new ConfigurationRecord(installed)
            : null;
        var isPossible =
            current is { HasUnfinishedWork: false, Configuration: { Placement.HasOtherCells: false } stored }
            && stored.Epoch == installed.Epoch
            && intervals.Length > 0
            && stored.DeletedRanges.Items.Length + intervals.Length <= DeletedRanges.MaxCount
            && Array.TrueForAll(intervals, each => !each.IsEmpty && each.Intersect(ReservedKeys.Interval) is null);
        // A full store needs its space back at once, and may be unable to empty the log.
        return isPossible && context.Reachability.DiskFullMembers.IsEmpty && context.Node.MayDeleteRanges() ? current : null;
    }

    private void OnLoaded()
    {
        if (_state!.Latest!.Value is not { } value)
        {
            _takeoverVersion = RecordVersion.None;
            return;
        }
        if (_state.InFlight.Count == 0)
            Owner.Rewrite(_state, _state.Latest);
        _takeoverVersion = _state.Latest.Version;
        var record = ConfigurationCodec.Decode(value);
        if (record.Configuration.DeletedRanges.Items.Any(range => range.Epoch > context.Configuration.Epoch))
            _next = (record, _state.Latest.Version);
    }

    // The request is not attached to the write, because its response must wait until the next epoch has started.
    private void Write(Deletion deletion)
    {
        var write = Decision.Write(ConfigurationCodec.Encode(deletion.Next), expiresAt: 0, keepsPrevious: false);
        var record = deletion.Previous.Apply(Owner.NextVersion(), deletion.Pending.Request.Id, write);
        Owner.AcceptWithoutReply(_state!, record, deletion.Pending.Request);
        _next = (deletion.Next, record.Version);
    }

    private void End(ReplyStatus status)
    {
        if (_deletion is { Pending: var pending })
            Reply(pending, status);
        _deletion = null;
    }

    private void Reply(PendingOperation pending, ReplyStatus status) =>
        context.Outbox.Reply(pending.Origin, Owner.Replies.NotExecuted(pending.Request, status));

    private sealed record Deletion(PendingOperation Pending, ConfigurationRecord Next, Record Previous, long DeadlineMs);
}
