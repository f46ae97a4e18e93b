using Firecloud.Protocol.Replicas;

namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) that stress watches.</summary>
internal static class WatchSwarms
{
    /// <summary>
    /// Gets the swarm in which a client watches all keys while nodes crash, links fail and shard ownership
    /// changes.
    /// </summary>
    public static Swarm Watching { get; } =
        new("watches", (options, r) =>
            Swarms.WithContention(options) with
            {
                HasWatcher = true,
                Keys = 1 + r.Next(3),
                Shards = r.Pick(1, 2),
                Operations = 20 + r.Next(30),
                MeanCallIntervalMs = r.Pick(5, 20, 60),
                ExpirationRate = 0,
                RecoversLostState = true,
                AntiEntropyIntervalMs = r.Pick(40, 100),
                MaxExtraDelayMs = Math.Min(options.MaxExtraDelayMs, 1500),
                MaxGateways = 100,
                Faults =
                    Faults.Heal
                    | (r.OneIn(2) ? Faults.CutLinks | Faults.Partition : Faults.UndetectedLinkFailure)
                    | (options.Faults & (Faults.Crash | Faults.Pause | Faults.WrongReachability | Faults.SlowNode)),
                MeanFaultIntervalMs = r.Pick(60, 200, 600),
            }
        );

    /// <summary>
    /// Gets the swarm in which clients create keys again soon after they have expired, and the watcher counts the expirations.
    /// </summary>
    public static Swarm Expiring { get; } = new("expiry-watches", (options, r) =>
        {
            var healthy = Swarms.Healthy.Focus(options, r);
            return healthy with
            {
                HasWatcher = true,
                CountsExpirations = true,
                AntiEntropyIntervalMs = 60, // A replica without this timer never ends an idle poll of its change log.
                Keys = 2,
                Operations = 60,
                MeanCallIntervalMs = r.Pick(10, 30),
                MaxTimeToLiveMs = 400,
                Proposer = healthy.Proposer with { TombstonePurgeDelayMs = 1000 },
            };
        });

    /// <summary>
    /// Gets the swarm in which the watcher often resumes on another node. Each key is written rarely, so
    /// that a later write does not hide a missed one.
    /// </summary>
    public static Swarm Resuming { get; } =
        new("resumes", (options, r) =>
            Watching.Focus(options, r) with
            {
                WatcherSwitchesNodes = true,
                Keys = 8,
                HotKeyShare = 0,
                Shards = 4,
                Operations = 6 + r.Next(10),
                Weights = [0, 1, 0, 0, 0, 0, 0, 0],
                MaxSyncTimeMs = r.Pick(options.MaxSyncTimeMs, 100),
            }
        );

    /// <summary>
    /// Gets the swarm in which members restart, and so start new change logs, while the watching client is disconnected.
    /// </summary>
    public static Swarm ResumingAfterRestarts { get; } =
        new("late-resumes", (options, r) =>
            Resuming.Focus(options, r) with
            {
                WatcherAbsenceMs = r.Pick(500, 2000),
                MeanCallIntervalMs = 100,
                Faults = Faults.Crash | Faults.Heal,
                MeanFaultIntervalMs = 60,
            }
        );

    /// <summary>
    /// Gets the swarm whose change logs are so small that they overflow whenever a watcher lags. Half of the
    /// runs replace faults with slow disk syncs and a steady load, so that the replicas' logs overflow one after another.
    /// </summary>
    public static Swarm Overflowing { get; } = new("log-overflow", (options, r) =>
        {
            var faulty = Watching.Focus(options, r) with
            {
                ChangeLog = new ChangeLogLimits(MaxEntries: r.Pick(2, 4, 8), MaxPageBytes: 1, LookBack: 1),
                Keys = 8,
                HotKeyShare = 0.8,
                Weights = [1, 6, 1, 1, 0, 0, 0, 1],
                MeanCallIntervalMs = r.Pick(2, 10, 30),
                AntiEntropyIntervalMs = r.Pick(100, 1000),
                // The retransmission backlog must be large enough for tombstones to be purged. Unpurged tombstones are
                // rewritten periodically, and those writes would keep the replicas' change logs overflowing forever.
                Proposer = options.Proposer with
                {
                    MaxRetransmitBacklog = 100,
                },
            };
            var steady = faulty with
            {
                ChangeLog = faulty.ChangeLog with { MaxEntries = r.Pick(16, 32) },
                Weights = [0, 1, 0, 0, 0, 0, 0, 0],
                Operations = 40 + r.Next(40),
                MeanCallIntervalMs = 25,
                MaxDelayMs = 2,
                MaxSyncTimeMs = r.Pick(100, 150),
                LossRate = 0,
                ExtraDelayRate = 0,
                MaxExtraDelayMs = 1,
                DuplicateRate = 0,
                ResubmitRate = 0,
                Gateway = options.Gateway with { AttemptTimeoutMs = 400 },
                MeanFaultIntervalMs = 0,
            };
            return r.OneIn(2) ? faulty : steady;
        });

    /// <summary>
    /// Gets the swarm in which a node stalls for many seconds while a client watches keys that are rarely
    /// written.
    /// </summary>
    public static Swarm Stalling { get; } =
        new("stalls", (options, r) =>
            Watching.Focus(options, r) with
            {
                Keys = r.Pick(4, 8),
                Shards = 8,
                Operations = 3 + r.Next(8),
                Weights = [0, 6, 1, 1, 0, 0, 0, 1],
                MeanCallIntervalMs = r.Pick(60, 200),
                Clients = r.Pick(0, 0, 1),
                MeanTimeoutMs = r.Pick(0, 20, 20),
                Gateway = options.Gateway with { AttemptTimeoutMs = 400 },
                Fifo = false,
                TickIntervalMs = 50,
                AntiEntropyIntervalMs = r.Pick(1000, 20_000),
                Faults = Faults.Stall | (r.OneIn(4) ? options.Faults & (Faults.Crash | Faults.Pause) : 0),
                MeanFaultIntervalMs = 200,
            }
        );

    /// <summary>
    /// Gets the swarm in which a client watches all keys while members are replaced and votes are
    /// reassigned.
    /// </summary>
    public static Swarm WatchingMembershipChanges { get; } =
        new("watch-reconfiguration", (options, r) =>
            Swarms.MembershipChanges.Focus(options, r) with
            {
                HasWatcher = true,
                ExpirationRate = 0,
                AntiEntropyIntervalMs = 100,
                MaxGateways = 100,
                ChangeLog = r.OneIn(2) ? new ChangeLogLimits() : new ChangeLogLimits(MaxEntries: 8, MaxPageBytes: 1, LookBack: 1),
            }
        );
}
