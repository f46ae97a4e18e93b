// Carries out the membership change that an operator has requested (see reconfiguration in docs/protocol.md). Every node has a
// reconfigurator, but only the one on the preferred member makes changes. If that member fails, the next preferred member
// continues from the stored configuration record.
//
// Each step reads the record, plans the next configuration, and replaces the record with a compare-and-set on its version, so
// that two concurrent reconfigurators are safe. The write uses a ballot of the epoch that the step follows. Its success proves
// that a quorum has installed that epoch, so nothing can be chosen in an earlier epoch any more.
//
// Only chosen records are published, that is, the result of a get or of a successful compare-and-set.
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol;

/// <summary>Changes the cluster's membership and votes, one step at a time.</summary>
/// <param name="self">The member slot of the local node.</param>
/// <param name="record">The configuration record that the local node has installed.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class ConfigurationDriver(int self, ConfigurationRecord record, Rules? rules = null)
{
    private const int RequestTimeoutMs = 2000;
    // The polling interval when no membership change is known to be in progress.
    private const int LookEveryMs = 10_000;
    // The polling interval while another node carries out a change, because this node may miss the completion notification.
    private const int OthersLookEveryMs = 2_000;

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private ConfigurationRecord _record = record;
    private Sweep? _sweep;
    private uint _whole;
    private long _nowMs;
    private long _lookedMs = long.MinValue / 2;
    private bool _isAsking;

    /// <summary>Gets the requests that the hosting actor must submit to the local gateway.</summary>
    public List<PendingRequest> Requests { get; } = [];

    /// <summary>Gets the scan requests that the hosting actor must send to the members' replicas.</summary>
    public IReadOnlyList<(int Member, ScanQuestion Question)> Questions => _sweep?.Questions ?? [];

    /// <summary>
    /// Gets the newest committed configuration record that the local node has not installed yet, or null if there is none.
    /// </summary>
    public ConfigurationRecord? News { get; private set; }

    /// <summary>Gets the re-replication in progress, for status reporting, or null if none is running.</summary>
    public Sweep? Sweep => _sweep;

    /// <summary>
    /// Gets the interval between reads of the configuration record during a membership change, in milliseconds.
    /// </summary>
    public int PauseMs { get; init; } = 50;

    private bool IsMine => _record.Configuration.Preferred(0, _whole) == self;

    /// <summary>Handles the installation of a configuration record on the local node.</summary>
    public void OnAdopted(ConfigurationRecord adopted)
    {
        if (!adopted.IsNewerThan(_record))
            return;
        if (adopted.Configuration.Epoch != _record.Configuration.Epoch)
            _sweep = null;
        _record = adopted;
        _lookedMs = long.MinValue / 2;
        if (News is not null && !News.IsNewerThan(adopted))
            News = null;
    }

    /// <summary>Polls the configuration record when a poll is due, and advances a running re-replication.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="whole">
    /// A bit mask of the reachable voting members, including the local node. Bit i represents member i.
    /// </param>
    public void OnTick(long nowMs, uint whole)
    {
        (_nowMs, _whole) = (nowMs, whole);
        if (!IsMine)
        {
            _sweep = null;
            if (!_isAsking && _record.IsUnderWay && nowMs - _lookedMs >= OthersLookEveryMs)
                Look();
            return;
        }
        if (_sweep is not null)
        {
            _sweep.OnTick(nowMs, whole);
            Take(_sweep);
        }
        if (!_isAsking && nowMs - _lookedMs >= (_record.IsUnderWay ? PauseMs : LookEveryMs))
            Look();
    }

    /// <summary>Passes a scan page to the running re-replication.</summary>
    public void OnPage(ScanAnswer page)
    {
        if (_sweep is null)
            return;
        _sweep.OnPage(page, _nowMs);
        Take(_sweep);
    }

    /// <summary>
    /// Commits an operator's membership command to the configuration record. The preferred member then carries out the change.
    /// </summary>
    /// <param name="change">
    /// A function that computes the next record from the latest committed record, or returns null to reject the command.
    /// </param>
    /// <param name="told">
    /// A callback that receives true if the change was committed, false if nothing was changed, or null if the outcome is
    /// unknown.
    /// </param>
    public void Order(Func<ConfigurationRecord, ConfigurationRecord?> change, Action<bool?> told) =>
        Read(
            (newest, version) =>
            {
                if (newest is null || change(newest) is not { } next)
                    told(false);
                else
                    Decide(newest, version, next, told);
            }
        );

    private void Look()
    {
        (_isAsking, _lookedMs) = (true, _nowMs);
        Read(
            (newest, version) =>
            {
                _isAsking = false;
                if (newest is not null && !Tells(newest) && IsMine)
                    GoOn(newest, version);
            }
        );
    }

    // A newer committed record must be installed locally before the next step is planned, because each step is committed in the
    // epoch that it follows.
    private bool Tells(ConfigurationRecord newest)
    {
        if (!newest.IsNewerThan(_record))
            return false;
        if (newest.IsNewerThan(News))
            News = newest;
        return true;
    }

    private void GoOn(ConfigurationRecord newest, EntryVersion version)
    {
        var step = ConfigurationPlan.Next(newest, _whole, _rules);
        if (step.MustSweep && _sweep is null)
        {
            _sweep = new Sweep(newest.Configuration, _rules);
            _sweep.OnTick(_nowMs, _whole);
            Take(_sweep);
        }
        var next =
            step.MustSweep && _sweep!.IsDone ? newest with { Unsettled = [], Revision = newest.Revision + 1 } : step.Record;
        if (next is null)
            return;
        _isAsking = true;
        Decide(newest, version, next, _ => (_isAsking, _sweep) = (false, null));
    }

    private void Take(Sweep sweep)
    {
        Requests.AddRange(sweep.Gets);
        sweep.Gets.Clear();
    }

    // The installed record is used if it is newer than the stored record or if none is stored. No record is stored before the
    // first membership change, and a forced recovery starts an epoch that was never committed.
    private void Read(Action<ConfigurationRecord?, EntryVersion> told) => Ask(Operation.Get, default, result =>
        {
            if (result.Kind != ResultKind.Done)
                told(null, default);
            else
                told(Newest(result.Value), result.Version);
        });

    private ConfigurationRecord Newest(byte[]? kept) =>
        kept is not null && ConfigurationCodec.Decode(kept) is var record && !_record.IsNewerThan(record) ? record : _record;

    private void Decide(ConfigurationRecord before, EntryVersion version, ConfigurationRecord next, Action<bool?> told)
    {
        // The write must not use a ballot of an earlier epoch, because a quorum that has not installed the current epoch could
        // then keep choosing values in the earlier epoch.
        var least = new EntryVersion(new Ballot(before.Configuration.Epoch, 0, 0, 0), 0);
        Ask(Operation.CompareAndSet(version, ConfigurationCodec.Encode(next)), least, result =>
        {
            var isDone = result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };
            if (isDone)
                Tells(next);
            told(
                isDone ? true
                : result.Kind == ResultKind.Unknown ? null
                : false
            );
        });
    }

    private void Ask(Operation operation, EntryVersion least, Action<OperationResult> told) =>
        Requests.Add(new Request(operation, told) { Least = least });

    private sealed class Request(Operation operation, Action<OperationResult> told)
        : PendingRequest(ConfigurationRecord.Key, operation, RequestTimeoutMs)
    {
        public override void Complete(in OperationResult result) => told(result);
    }
}
