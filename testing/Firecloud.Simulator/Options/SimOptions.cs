// The configuration of one simulation run, which is generated from the seed. All times are in virtual milliseconds.
//
// Most features are disabled in some runs, because a run with few kinds of faults explores their combinations more deeply than a
// run with all of them (swarm testing, Groce et al. 2012).
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Simulator.Options;

/// <summary>The kinds of faults that a simulation run can inject.</summary>
[Flags]
internal enum Faults
{
    CutLinks = 1,
    Partition = 2,
    Heal = 4,
    Pause = 8,
    Crash = 16,
    LoseState = 32,
    WrongReachability = 64,
    SlowNode = 128,
    Cancel = 256,
    UndetectedLinkFailure = 512,

    /// <summary>
    /// The default set from which a run picks its faults at random. Faults with higher values are used only by tests that
    /// request them.
    /// </summary>
    All = 1023,

    /// <summary>A node's disk becomes full, or a full disk regains free space.</summary>
    FullDisk = 1024,

    /// <summary>
    /// A replica detects store corruption and restarts with an empty store, while its coordinator keeps running.
    /// </summary>
    CorruptStore = 2048,

    /// <summary>
    /// A restore from a backup raises the epoch. Once a range read has reported an epoch, no later write may use a lower one.
    /// </summary>
    Restore = 4096,

    /// <summary>An operator changes the cluster's members or their votes.</summary>
    ChangeMembers = 8192,

    /// <summary>
    /// Most types of messages from one node are delayed for 6 to 10 seconds, while the remaining types are delivered normally.
    /// </summary>
    Stall = 16384,

    /// <summary>
    /// Partitions the latest owner of shard 0 from the other nodes and restores all other links. The owner does not detect the
    /// partition.
    /// </summary>
    IsolateOwner = 32768,

    /// <summary>All nodes of one cell crash.</summary>
    CrashCell = 65536,

    /// <summary>The links between one cell and the other cells fail. Each client stays connected to one side or both.</summary>
    PartitionCells = 131072,

    /// <summary>The wall clock of <see cref="SimOptions.NodeWithWrongClock"/> steps.</summary>
    StepClock = 262144,

    /// <summary>A node announces its shutdown, completes its writes, gives up its shards and restarts.</summary>
    PlannedStop = 524288,

    /// <summary>A node restarts on an old copy of its store. Only runs with heartbeats can detect this fault.</summary>
    RestoreOldCopy = 1048576,
}

internal sealed record SimOptions
{
    public const int OperationKindCount = 8;

    /// <summary>The timeout of requests that must succeed, in milliseconds.</summary>
    public const int HealedTimeoutMs = 5000;

    /// <summary>Gets the number of votes of each initial node.</summary>
    public int[] Votes { get; init; } = [2, 1, 1, 1];

    /// <summary>
    /// Gets the options for a multi-cell run, or null for a single replica group. If set, they override <see cref="Votes"/>.
    /// </summary>
    public CellOptions? Cells { get; init; }

    /// <summary>Gets the options for collections that are stored as B-trees, or null if the run uses no collections.</summary>
    public TreeOptions? Trees { get; init; }

    /// <summary>Gets the options for owners that fail in rounds while they write, or null if there are none.</summary>
    public OwnerFailureOptions? OwnerFailures { get; init; }

    /// <summary>Gets the number of pauses and partitions during which a client leaves its node.</summary>
    public int ClientDepartureRounds { get; init; }

    /// <summary>Gets a value indicating whether at most one member at a time is missing, slow or behind.</summary>
    public bool FailsOneMemberAtATime => OwnerFailures is { AreOnlyFaults: true };

    public int Shards { get; init; } = 1;
    public int Keys { get; init; } = 1;
    public int Clients { get; init; }
    public int Operations { get; init; } = 8;

    /// <summary>Gets the mean time between two client calls, in milliseconds.</summary>
    public int MeanCallIntervalMs { get; init; } = 20;

    /// <summary>
    /// Gets the relative frequency of each kind of operation, in the order that the workload defines.
    /// </summary>
    public int[] Weights { get; init; } = [4, 2, 2, 1, 1, 2, 1, 1];

    /// <summary>Gets the probability that a call is submitted at the same endpoint as the previous call.</summary>
    public double EndpointAffinity { get; init; }

    /// <summary>
    /// Gets the fraction of calls that go to the first key. The remaining calls are spread evenly over all keys.
    /// </summary>
    public double HotKeyShare { get; init; }

    /// <summary>Gets the mean timeout of a client call, in milliseconds, or 0 for no timeout.</summary>
    public int MeanTimeoutMs { get; init; }

    /// <summary>Gets the fraction of calls that the client submits at several nodes with the same request ID.</summary>
    public double ResubmitRate { get; init; }

    /// <summary>Gets the fraction of unknown writes that the client undoes or checks at another endpoint.</summary>
    public double UndoRate { get; init; }

    public int MaxDelayMs { get; init; } = 5;
    public int MaxLocalDelayMs { get; init; }
    public double LossRate { get; init; }
    public double DuplicateRate { get; init; }

    /// <summary>Gets the fraction of messages that receive an additional delay of up to <see cref="MaxExtraDelayMs"/>.</summary>
    public double ExtraDelayRate { get; init; }
    public int MaxExtraDelayMs { get; init; } = 1500;
    public bool Fifo { get; init; }

    /// <summary>
    /// Gets a value indicating whether a failed link buffers half of its messages and delivers them when it is restored.
    /// </summary>
    public bool BuffersOnFailedLinks { get; init; }

    public Faults Faults { get; init; }

    /// <summary>Gets the mean time between two injected faults, in milliseconds, or 0 to inject no faults.</summary>
    public int MeanFaultIntervalMs { get; init; }

    /// <summary>Gets the mean time, in milliseconds, that an endpoint takes to detect a change in reachability.</summary>
    public int MeanDetectionDelayMs { get; init; } = 100;

    /// <summary>
    /// Gets a value indicating whether the nodes start empty and derive their views from real heartbeats. Otherwise, the
    /// simulator sets the views directly.
    /// </summary>
    public bool ExchangesHeartbeats { get; init; }

    /// <summary>
    /// Gets a value indicating whether the calls and faults of a run with heartbeats start before the bootstrap.
    /// </summary>
    public bool InterruptsBootstrap { get; init; }

    /// <summary>Gets the maximum duration of a disk sync, in milliseconds. If 0, every write is durable immediately.</summary>
    public int MaxSyncTimeMs { get; init; }

    /// <summary>
    /// Gets a value indicating whether a simulated client watches all keys and must know their final values at the end of the
    /// run.
    /// </summary>
    public bool HasWatcher { get; init; }

    /// <summary>
    /// Gets a value indicating whether the watching client often switches to another node, even if no fault has occurred.
    /// </summary>
    public bool WatcherSwitchesNodes { get; init; }

    /// <summary>
    /// Gets how long the watching client waits before it resumes its watch after a voluntary node switch, in milliseconds.
    /// </summary>
    public int WatcherAbsenceMs { get; init; }

    /// <summary>Gets the probability that a range read starts together with a client call, or 0 for no range reads.</summary>
    public double RangeReadRate { get; init; }

    /// <summary>Gets the probability that the deletion of a range starts together with a client call.</summary>
    public double RangeDeletionRate { get; init; }

    /// <summary>Gets the time for which a replica keeps the records of a deleted range, in milliseconds.</summary>
    public int RangeErasureDelayMs { get; init; }

    /// <summary>Gets a value indicating whether the nodes must distribute new configurations.</summary>
    public bool ChangesEpochs => AllowsReconfiguration || RangeDeletionRate > 0;

    /// <summary>Gets the probability that a transaction reads a range, or is replaced by a snapshot of one.</summary>
    public double RangeTransactionRate { get; init; }

    /// <summary>Gets the probability that a transaction starts together with a client call, or 0 for no transactions.</summary>
    public double TransactionRate { get; init; }

    /// <summary>
    /// Gets the probability, per request, that a client abandons its transaction instead of sending the request. The rate of
    /// injected client stalls is proportional to this value.
    /// </summary>
    public double TransactionStopRate { get; init; }

    /// <summary>Gets the probability that a Redis pipeline starts together with a client call, or 0 for no pipelines.</summary>
    public double PipelineRate { get; init; }

    public bool HasGroups => PipelineRate > 0 || Cells is { HasOutage: true };

    /// <summary>Gets the fraction of Redis commands that are scripts that access undeclared keys.</summary>
    public double ScriptRate { get; init; }

    /// <summary>Gets a value indicating whether the coordinators receive random reports of load and health.</summary>
    public bool DrawsHints { get; init; }

    /// <summary>Gets the fraction of Redis pipelines that read all keys and write none.</summary>
    public double ReadOnlyBatchRate { get; init; }

    /// <summary>Gets the fraction of Redis connections whose user has opted out of ordering.</summary>
    public double UnorderedRate { get; init; }

    /// <summary>Gets the fraction of Redis pipelines that are preceded by a WATCH command.</summary>
    public double WatchRate { get; init; }

    /// <summary>
    /// Gets the request timeout for Redis command groups, in milliseconds. It applies only until the simulation heals all faults.
    /// </summary>
    public int GroupTimeoutMs { get; init; }

    /// <summary>
    /// Gets the probability that a commit slot (a key that records a transaction's outcome) is deleted after a client call.
    /// </summary>
    public double SlotCleanupRate { get; init; }

    /// <summary>Gets the probability that a backup snapshot starts together with a client call.</summary>
    public double SnapshotRate { get; init; }

    /// <summary>
    /// Gets the probability that a transaction's commit races with the cleanup of its commit slot (the key that records its
    /// outcome).
    /// </summary>
    public double CommitCleanupRate { get; init; }

    /// <summary>Gets the probability that an owner crashes or is cut off shortly after it writes a commit to the log.</summary>
    public double CommitFaultRate { get; init; }

    /// <inheritdoc cref="TransactionContext.PreferredMode"/>
    public CommitMode PreferredMode { get; init; } = CommitMode.Log;

    /// <summary>Gets the lock timeout of a transaction's first attempt, in milliseconds.</summary>
    public int LockTimeoutMs { get; init; } = 250;

    /// <summary>Gets the size limits of each replica's change log.</summary>
    public ChangeLogLimits ChangeLog { get; init; } = new();

    /// <summary>Gets a value indicating whether the run supports membership changes, which adds spare nodes.</summary>
    public bool AllowsReconfiguration { get; init; }

    /// <summary>
    /// Gets a value indicating whether a node that lost its state recovers from the other members. If false, the node never votes
    /// again.
    /// </summary>
    public bool RecoversLostState { get; init; }

    /// <summary>
    /// Gets the interval between anti-entropy rounds, in milliseconds. 0 disables anti-entropy and the background cleanup of old
    /// tombstones.
    /// </summary>
    public int AntiEntropyIntervalMs { get; init; }

    /// <summary>
    /// Gets a value indicating whether the failure detector can wrongly report a member as suspected (possibly down).
    /// </summary>
    public bool InjectsSuspicions { get; init; }

    /// <summary>Gets a value indicating whether a node that suspects itself is demoted.</summary>
    public bool InjectsDemotions { get; init; }

    /// <summary>
    /// Gets the value size, in bytes, above which a quorum read fetches the value only from the local replica. Most simulated
    /// values have 4 or 5 bytes.
    /// </summary>
    public int LargeValueThreshold { get; init; } = 4096;

    /// <summary>Gets the size and timing limits for streaming records between replicas.</summary>
    public StreamLimits Stream { get; init; } = new(RetryMs: 100, TurnMs: 5);

    /// <inheritdoc cref="AntiEntropyLimits.MinRecordsForPass"/>
    public int MinRecordsForRepairPass { get; init; } = 64;

    /// <summary>
    /// Gets the maximum delay, in milliseconds, for which a node batches its output. If 0, the node flushes after every input.
    /// </summary>
    public int MaxFlushDelayMs { get; init; }
    public int TickIntervalMs { get; init; } = 25;
    public int AnnounceIntervalMs { get; init; } = 200;
    public bool SerializesMessages { get; init; }

    /// <summary>
    /// Gets a value indicating whether every healthy endpoint must complete a put and a get after the cluster has healed.
    /// </summary>
    public bool VerifiesEveryEndpoint { get; init; }

    /// <summary>Gets the fraction of calls that set an expiration.</summary>
    public double ExpirationRate { get; init; }

    /// <summary>Gets the fraction of client calls that write a value with a lease or a sliding expiration.</summary>
    public double LeaseRate { get; init; }

    /// <summary>Gets a value indicating whether the keys are those of locks, on which a duration is a lease.</summary>
    public bool UsesLockKeys { get; init; }

    /// <summary>
    /// Gets a value indicating whether clients only create absent keys with an expiration, so that the watcher can count them.
    /// </summary>
    public bool CountsExpirations { get; init; }

    /// <summary>
    /// Gets the fraction of calls that modify the current value. These calls add a decimal number, or append or overwrite bytes
    /// if <see cref="UsesByteUpdates"/> is true.
    /// </summary>
    public double UpdateRate { get; init; }

    public bool UsesByteUpdates { get; init; }

    /// <summary>
    /// Gets the latency limit for each call, in milliseconds. A positive value also disables all faults. If 0, latency is not
    /// checked.
    /// </summary>
    public int FaultFreeLatencyLimitMs { get; init; }

    /// <summary>Gets the maximum time to live of an expiring value, in milliseconds.</summary>
    public int MaxTimeToLiveMs { get; init; } = 200;

    /// <summary>Gets the maximum error of each node's wall clock, in milliseconds.</summary>
    public int MaxClockSkewMs { get; init; }

    /// <summary>Gets the node whose wall clock can be wrong by far more than <see cref="MaxClockSkewMs"/>, or null.</summary>
    public int? NodeWithWrongClock { get; init; }

    /// <summary>Gets the proposer's limits. By default, all optional mechanisms are off.</summary>
    public ProposerLimits Proposer { get; init; } =
        new(10_000, 1000, 100, 100, 20, 0, 0)
        {
            HedgeAfterMs = 0,
            AcceptDelayMs = 0,
            ReclaimAfterGets = 0,
            MaxDedupEntries = 0,
            LogSlots = 1,
            HandOverTimeoutMs = 0,
            MaxBatches = int.MaxValue,
        };

    public GatewayLimits Gateway { get; init; } = new(1000, 150, 20, 100);
    public int MaxGateways { get; init; } = 100;

    /// <summary>
    /// Gets a value indicating whether the run can have more gateways than a coordinator tracks, so that gateways are evicted.
    /// </summary>
    public bool EvictsGateways => MaxGateways < 100;

    /// <summary>Gets a value indicating whether requests can be held back because the flow-control window is full.</summary>
    public bool HasSmallWindow => Gateway.WindowBytes < long.MaxValue;

    public int FrameSize { get; init; } = 48 << 10;

    /// <summary>Gets the seed from which the options were drawn.</summary>
    private ulong Seed { get; init; }

    /// <summary>Draws the options of a run, before a swarm adjusts them.</summary>
    public static SimOptions Generate(ulong seed) =>
        new SimOptions { Seed = seed }
            .WithScenario()
            .WithExpiry()
            .WithMechanisms();

    /// <summary>Returns the default options, which have no faults or expirations, with the mechanisms of the same seed.</summary>
    public SimOptions WithDefaultScenario() => new SimOptions { Seed = Seed }.WithMechanisms();

    /// <summary>
    /// Enables heartbeats in half of the runs with one cell. Call this method after a swarm has set the other options.
    /// </summary>
    public SimOptions WithDrawnHeartbeats()
    {
        var hasHeartbeats = ExchangesHeartbeats || (Cells is null && Draw(nameof(ExchangesHeartbeats)).OneIn(2));
        if (!hasHeartbeats)
            return this;
        var hasRandomFaults = MeanFaultIntervalMs > 0 && FaultFreeLatencyLimitMs == 0 && OwnerFailures is null;
        return this with
        {
            ExchangesHeartbeats = true,
            InterruptsBootstrap = hasRandomFaults && Draw(nameof(InterruptsBootstrap)).OneIn(8),
            Faults = Faults.HasFlag(Faults.LoseState) ? Faults | Faults.RestoreOldCopy : Faults,
            RecoversLostState = true,
            MaxSyncTimeMs = Math.Max(1, MaxSyncTimeMs), // Only a store with syncs numbers its batches.
        };
    }

    private SimRandom Draw(string option) => SimRandom.ForOption(Seed, option);

    private SimOptions WithScenario() =>
        this with
        {
            Shards = Draw(nameof(Shards)).Pick(1, 1, 2, 4),
            Keys = Draw(nameof(Keys)).Pick(1, 1, 1, 2, 3),
            Clients = Draw(nameof(Clients)).Pick(0, 1, 1, 2),
            Operations = 6 + Draw(nameof(Operations)).Next(9),
            MeanCallIntervalMs = Draw(nameof(MeanCallIntervalMs)).Pick(5, 20, 60),
            Weights = GenerateWeights(Draw(nameof(Weights))),
            EndpointAffinity = Draw(nameof(EndpointAffinity)).Pick(0, 0, 0.5, 0.9),
            MeanTimeoutMs = Draw("HasTimeouts").OneIn(4) ? Draw(nameof(MeanTimeoutMs)).Next(50, 1500) : 0,
            ResubmitRate = Draw(nameof(ResubmitRate)).OneIn(8) ? 0.5 : 0,
            UndoRate = Draw(nameof(UndoRate)).OneIn(3) ? 0.7 : 0,
            MaxDelayMs = Draw(nameof(MaxDelayMs)).Pick(2, 10, 40),
            MaxLocalDelayMs = Draw(nameof(MaxLocalDelayMs)).Pick(0, 0, 2, 20),
            LossRate = Draw(nameof(LossRate)).Pick(0, 0.02, 0.05, 0.15),
            DuplicateRate = Draw(nameof(DuplicateRate)).Pick(0, 0.03, 0.1),
            ExtraDelayRate = Draw("HasNoExtraDelays").OneIn(4) ? 0 : 1.0 / Draw(nameof(ExtraDelayRate)).Next(6, 66),
            MaxExtraDelayMs = Draw("HasExtremeDelays").OneIn(16) ? 200_000 : Draw(nameof(MaxExtraDelayMs)).Pick(300, 1500),
            Fifo = Draw(nameof(Fifo)).OneIn(4),
            BuffersOnFailedLinks = Draw(nameof(BuffersOnFailedLinks)).OneIn(2),
            Faults = (Faults)Draw(nameof(Faults)).Next((int)Faults.All + 1) | Faults.Heal,
            MeanFaultIntervalMs = Draw(nameof(MeanFaultIntervalMs)).Pick(0, 30, 100, 300),
            MeanDetectionDelayMs = Draw(nameof(MeanDetectionDelayMs)).Pick(10, 100, 400),
            MaxSyncTimeMs = Draw(nameof(MaxSyncTimeMs)).Pick(0, 0, 0, 5, 30),
            RecoversLostState = !Draw(nameof(RecoversLostState)).OneIn(4),
            AntiEntropyIntervalMs = Draw(nameof(AntiEntropyIntervalMs)).Pick(0, 0, 0, 0, 100, 400),
            MaxFlushDelayMs = Draw(nameof(MaxFlushDelayMs)).Pick(0, 0, 2, 10),
            TickIntervalMs = Draw(nameof(TickIntervalMs)).Pick(15, 50),
            AnnounceIntervalMs = Draw(nameof(AnnounceIntervalMs)).Pick(50, 200, 1000),
            SerializesMessages = Draw(nameof(SerializesMessages)).OneIn(2),
            VerifiesEveryEndpoint = Draw(nameof(VerifiesEveryEndpoint)).OneIn(8),
            Proposer = Proposer with
            {
                MaxCachedKeys = Draw(nameof(Proposer.MaxCachedKeys)).Pick(0, 1, 1000),
                MaxRetransmitBacklog = Draw(nameof(Proposer.MaxRetransmitBacklog)).Pick(0, 2, 100),
                RetransmitAfterMs = Draw(nameof(Proposer.RetransmitAfterMs)).Pick(40, 100, 300),
                ReadQuorumTimeoutMs = Draw(nameof(Proposer.ReadQuorumTimeoutMs)).Pick(5, 20, 50),
                BlindWriteDelayMs = Draw(nameof(Proposer.BlindWriteDelayMs)).Pick(0, 0, 0, 500),
                TombstonePurgeDelayMs = Draw(nameof(Proposer.TombstonePurgeDelayMs)).Pick(0, 0, 0, 300),
            },
            Gateway = Gateway with
            {
                AttemptTimeoutMs = Draw(nameof(Gateway.AttemptTimeoutMs)).Pick(40, 150, 400),
                BackoffMs = Draw(nameof(Gateway.BackoffMs)).Pick(5, 20),
                QuorumGraceMs = Draw(nameof(Gateway.QuorumGraceMs)).Pick(0, 100),
            },
            // A limit of 2 forces gateway evictions, and a limit of 100 is never reached.
            MaxGateways = Draw(nameof(MaxGateways)).OneIn(8) ? 2 : 100,
            FrameSize = Draw(nameof(FrameSize)).OneIn(8) ? 150 : 48 << 10,
        };

    private SimOptions WithExpiry() =>
        Draw("HasExpirations").OneIn(4)
            ? this with
            {
                ExpirationRate = Draw(nameof(ExpirationRate)).Pick(0.2, 0.4, 0.7),
                MaxTimeToLiveMs = Draw(nameof(MaxTimeToLiveMs)).Pick(20, 100, 400),
                MaxClockSkewMs = Draw(nameof(MaxClockSkewMs)).Pick(0, 20, 200, 2000),
            }
            : this;

    // Enables the optional mechanisms of the protocol, with limits that a short run can reach.
    private SimOptions WithMechanisms()
    {
        var maxBatches = Draw(nameof(Proposer.MaxBatches)).Pick(1, 2, int.MaxValue, int.MaxValue);
        return this with
        {
            PreferredMode = Draw(nameof(PreferredMode)).OneIn(4) ? CommitMode.ReplicatedLocks : CommitMode.Log,
            InjectsSuspicions = Draw(nameof(InjectsSuspicions)).OneIn(3),
            LargeValueThreshold = Draw(nameof(LargeValueThreshold)).Pick(-1, 4, 4096, 4096),
            MinRecordsForRepairPass = Draw(nameof(MinRecordsForRepairPass)).Pick(1, 64),
            Stream = Stream with { SliceRecords = Draw(nameof(Stream.SliceRecords)).Pick(1, 2, 3, 4) },
            Gateway = Gateway with { MaxBatches = maxBatches },
            Proposer = Proposer with
            {
                MaxBatches = maxBatches,
                LogSlots = Draw(nameof(Proposer.LogSlots)).Pick(1, 2, 4, LogSlots.Count),
                HandOverTimeoutMs = Gateway.AttemptTimeoutMs / 2,
                ExaminationsBeforeAgreement = Draw(nameof(Proposer.ExaminationsBeforeAgreement)).Pick(1, 1, 64),
                TakeoverDelayMs = Gateway.AttemptTimeoutMs / 3,
                MaxDedupEntries = Draw(nameof(Proposer.MaxDedupEntries)).Pick(0, 8, PackedDedupList.MaxEntries),
                AcceptDelayMs = Draw(nameof(Proposer.AcceptDelayMs)).Pick(0, 0, 0, 10),
                ThrottleAfterMs = Draw(nameof(Proposer.ThrottleAfterMs)).Pick(0, 500),
                HedgeAfterMs = Draw(nameof(Proposer.HedgeAfterMs)).Pick(0, 1, 10, 50),
                ReclaimAfterGets = Draw(nameof(Proposer.ReclaimAfterGets)).Pick(0, 1, 2),
                MinDeltaCopyBytes = Draw(nameof(Proposer.MinDeltaCopyBytes)).Pick(1, 384, 384),
            },
        };
    }

    private static int[] GenerateWeights(SimRandom random)
    {
        var weights = new int[OperationKindCount];
        for (var i = 0; i < weights.Length; i++)
            weights[i] = random.OneIn(3) ? 0 : 1 + random.Next(4);
        weights[0] = 2 + random.Next(4); // Always include gets, because few violations are observable without reads.
        return weights;
    }

    // The compiler-generated ToString would not print the contents of the arrays.
    public override string ToString() =>
        $"votes={string.Join(',', Votes)} shards={Shards} keys={Keys} hot={HotKeyShare} clients={Clients} operations={Operations}/{MeanCallIntervalMs} ms "
        + $"weights={string.Join(',', Weights)} affinity={EndpointAffinity} timeout={MeanTimeoutMs} resubmit={ResubmitRate} undo={UndoRate}\n  "
        + $"delay={MaxDelayMs} local={MaxLocalDelayMs} loss={LossRate} duplicates={DuplicateRate} late={ExtraDelayRate:f3}/{MaxExtraDelayMs} ms fifo={Fifo} "
        + $"buffering={BuffersOnFailedLinks} faults=[{Faults}]/{MeanFaultIntervalMs} ms detect={MeanDetectionDelayMs} heartbeats={ExchangesHeartbeats}/{InterruptsBootstrap} sync={MaxSyncTimeMs} reconfiguration={AllowsReconfiguration} recovers={RecoversLostState} antiEntropy={AntiEntropyIntervalMs}\n  "
        + $"flush={MaxFlushDelayMs} tick={TickIntervalMs} announce={AnnounceIntervalMs} codec={SerializesMessages} suspects={InjectsSuspicions} demotes={InjectsDemotions} largeAbove={LargeValueThreshold} everyNode={VerifiesEveryEndpoint} expiring={ExpirationRate}/{MaxTimeToLiveMs} ms leasing={LeaseRate} skew={MaxClockSkewMs} wrongClock={NodeWithWrongClock} updating={UpdateRate}/{UsesByteUpdates} watches={HasWatcher} ranges={RangeReadRate}/{RangeTransactionRate}/{RangeDeletionRate} healthy={FaultFreeLatencyLimitMs} "
        + $"transactions={TransactionRate} stops={TransactionStopRate} cleanups={SlotCleanupRate}/{CommitCleanupRate} lockTimeout={LockTimeoutMs} "
        + $"commitFaults={CommitFaultRate} mode={PreferredMode} hints={DrawsHints} reads={ReadOnlyBatchRate} unordered={UnorderedRate} "
        + $"pipelines={PipelineRate}/{GroupTimeoutMs} ms scripts={ScriptRate} watching={WatchRate} lockKeys={UsesLockKeys} countsExpirations={CountsExpirations} {Trees} "
        + $"{Proposer} {Gateway} {ChangeLog} gateways={MaxGateways} frame={FrameSize} {Stream} pass={MinRecordsForRepairPass} {Cells} {OwnerFailures} departures={ClientDepartureRounds}";
}
