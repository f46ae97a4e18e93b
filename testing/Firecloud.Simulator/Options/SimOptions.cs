// The configuration of one simulation run, which is generated from the seed. All times are in virtual milliseconds.
//
// Most features are disabled in some runs, because a run with few kinds of faults explores their combinations more deeply than a
// run with all of them (swarm testing, Groce et al. 2012).
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Streaming;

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

    /// <summary>Gets the fraction of client calls that write a value with a lease.</summary>
    public double LeaseRate { get; init; }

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

    public ProposerLimits Proposer { get; init; } = new(10_000, 1000, 100, 100, 20, 0, 0);
    public GatewayLimits Gateway { get; init; } = new(1000, 150, 20, 100);
    public int MaxGateways { get; init; } = 100;

    /// <summary>
    /// Gets a value indicating whether the run can have more gateways than a coordinator tracks, so that gateways are evicted.
    /// </summary>
    public bool EvictsGateways => MaxGateways < 100;

    /// <summary>Gets a value indicating whether requests can be held back because the flow-control window is full.</summary>
    public bool HasSmallWindow => Gateway.WindowBytes < long.MaxValue;

    public int FrameSize { get; init; } = 48 << 10;

    public static SimOptions Generate(SimRandom random) =>
        new()
        {
            Shards = random.Pick(1, 1, 2, 4),
            Keys = random.Pick(1, 1, 1, 2, 3),
            Clients = random.Pick(0, 1, 1, 2),
            Operations = 6 + random.Next(9),
            MeanCallIntervalMs = random.Pick(5, 20, 60),
            Weights = GenerateWeights(random),
            EndpointAffinity = random.Pick(0, 0, 0.5, 0.9),
            MeanTimeoutMs = random.OneIn(4) ? random.Next(50, 1500) : 0,
            ResubmitRate = random.OneIn(8) ? 0.5 : 0,
            MaxDelayMs = random.Pick(2, 10, 40),
            MaxLocalDelayMs = random.Pick(0, 0, 2, 20),
            LossRate = random.Pick(0, 0.02, 0.05, 0.15),
            DuplicateRate = random.Pick(0, 0.03, 0.1),
            ExtraDelayRate = random.OneIn(4) ? 0 : 1.0 / random.Next(6, 66),
            MaxExtraDelayMs = random.OneIn(16) ? 200_000 : random.Pick(300, 1500),
            Fifo = random.OneIn(4),
            BuffersOnFailedLinks = random.OneIn(2),
            Faults = (Faults)random.Next((int)Faults.All + 1) | Faults.Heal,
            MeanFaultIntervalMs = random.Pick(0, 30, 100, 300),
            MeanDetectionDelayMs = random.Pick(10, 100, 400),
            MaxSyncTimeMs = random.Pick(0, 0, 0, 5, 30),
            RecoversLostState = !random.OneIn(4),
            AntiEntropyIntervalMs = random.OneIn(3) ? random.Pick(100, 400) : 0,
            MaxFlushDelayMs = random.Pick(0, 0, 2, 10),
            TickIntervalMs = random.Pick(15, 50),
            AnnounceIntervalMs = random.Pick(50, 200, 1000),
            SerializesMessages = random.OneIn(2),
            VerifiesEveryEndpoint = random.OneIn(8),
            Proposer = new(
                10_000,
                random.Pick(0, 1, 1000),
                random.Pick(0, 2, 100),
                random.Pick(40, 100, 300),
                random.Pick(5, 20, 50),
                random.Pick(0, 0, 0, 500),
                random.Pick(0, 0, 0, 300)
            ),
            Gateway = new(1000, random.Pick(40, 150, 400), random.Pick(5, 20), random.Pick(0, 100)),
            // A limit of 2 forces gateway evictions, and a limit of 100 is never reached.
            MaxGateways = random.OneIn(8) ? 2 : 100,
            FrameSize = random.OneIn(8) ? 150 : 48 << 10,
        };

    /// <summary>
    /// Returns a copy of these options that limits the in-flight batches for 40% of seeds, and also delays Accept requests for
    /// half of those seeds. For three in seven seeds, writers are throttled as soon as expiration or tombstone purging falls
    /// behind. The choices consume no random numbers, so the other options of a seed stay unchanged.
    /// </summary>
    public SimOptions WithBatchWindows(ulong seed)
    {
        var maxBatches = (seed % 5) switch
        {
            1 => 1,
            4 => 2,
            _ => int.MaxValue,
        };
        return this with
        {
            Proposer = Proposer with
            {
                MaxBatches = maxBatches,
                MaxDedupEntries = seed % 3 == 0 ? 0 : 8,
                HandOverTimeoutMs = Gateway.AttemptTimeoutMs / 2,
                AcceptDelayMs = seed % 5 == 1 ? 10 : 0,
                ThrottleAfterMs = seed % 7 < 3 ? 0 : Proposer.ThrottleAfterMs,
            },
            Gateway = Gateway with { MaxBatches = maxBatches },
        };
    }

    /// <summary>
    /// Returns a copy that sets <see cref="InjectsSuspicions"/> for one in three seeds. The choice does not consume random
    /// numbers, so the other options of a seed stay unchanged.
    /// </summary>
    public SimOptions WithSuspicions(ulong seed) => this with { InjectsSuspicions = seed % 3 == 1 };

    /// <summary>
    /// Returns a copy that lowers <see cref="LargeValueThreshold"/> for half of the seeds, so that some or all values count as
    /// large. The choice does not consume random numbers, so the other options of a seed stay unchanged.
    /// </summary>
    public SimOptions WithLargeValues(ulong seed) =>
        this with
        {
            LargeValueThreshold = ((seed >> 3) % 4) switch
            {
                2 => -1,
                3 => 4,
                _ => LargeValueThreshold,
            },
        };

    /// <summary>
    /// Returns a copy of the options in which hedged reads are enabled for 75% of seeds. The choice is computed directly from the
    /// seed, so that it does not affect the other randomly chosen options.
    /// </summary>
    public SimOptions WithHedges(ulong seed)
    {
        var afterMs = ((seed >> 7) % 4) switch
        {
            0 => 0,
            1 => 1,
            2 => 10,
            _ => 50,
        };
        return this with { Proposer = Proposer with { HedgeAfterMs = afterMs } };
    }

    /// <summary>
    /// Returns a copy in which, for two in three seeds, repeated gets cause a former owner to reacquire its shard. The choice
    /// does not consume random numbers, so the other options of a seed stay unchanged.
    /// </summary>
    public SimOptions WithReclaims(ulong seed) =>
        this with
        {
            Proposer = Proposer with { ReclaimAfterGets = (int)((seed >> 9) % 3) },
        };

    /// <summary>
    /// Returns a copy of these options in which replicas stream only one to four records per page. For half of the seeds, a
    /// single record that differs between replicas triggers a streamed repair. The choice does not consume random numbers, so the
    /// other options of a seed stay unchanged.
    /// </summary>
    public SimOptions WithTinyPages(ulong seed) =>
        this with
        {
            Stream = Stream with { PageRecords = 1 + (int)((seed >> 5) % 4) },
            MinRecordsForRepairPass = (seed >> 4) % 2 == 0 ? 1 : MinRecordsForRepairPass,
        };

    /// <summary>
    /// Returns a copy that enables expiring values for one in four seeds. The method uses a separate random generator, so the
    /// other options of a seed stay unchanged.
    /// </summary>
    public SimOptions WithExpiry(ulong seed)
    {
        if (seed % 4 != 3)
            return this;
        var random = new SimRandom(seed ^ 0xE791);
        return this with
        {
            ExpirationRate = random.Pick(0.2, 0.4, 0.7),
            MaxTimeToLiveMs = random.Pick(20, 100, 400),
            MaxClockSkewMs = random.Pick(0, 20, 200, 2000),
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
        + $"weights={string.Join(',', Weights)} affinity={EndpointAffinity} timeout={MeanTimeoutMs} resubmit={ResubmitRate}\n  "
        + $"delay={MaxDelayMs} local={MaxLocalDelayMs} loss={LossRate} duplicates={DuplicateRate} late={ExtraDelayRate:f3}/{MaxExtraDelayMs} ms fifo={Fifo} "
        + $"buffering={BuffersOnFailedLinks} faults=[{Faults}]/{MeanFaultIntervalMs} ms detect={MeanDetectionDelayMs} sync={MaxSyncTimeMs} reconfiguration={AllowsReconfiguration} recovers={RecoversLostState} antiEntropy={AntiEntropyIntervalMs}\n  "
        + $"flush={MaxFlushDelayMs} tick={TickIntervalMs} announce={AnnounceIntervalMs} codec={SerializesMessages} suspects={InjectsSuspicions} demotes={InjectsDemotions} largeAbove={LargeValueThreshold} everyNode={VerifiesEveryEndpoint} expiring={ExpirationRate}/{MaxTimeToLiveMs} ms leasing={LeaseRate} skew={MaxClockSkewMs} wrongClock={NodeWithWrongClock} updating={UpdateRate}/{UsesByteUpdates} watches={HasWatcher} ranges={RangeReadRate} healthy={FaultFreeLatencyLimitMs} "
        + $"transactions={TransactionRate} stops={TransactionStopRate} cleanups={SlotCleanupRate}/{CommitCleanupRate} lockTimeout={LockTimeoutMs} "
        + $"pipelines={PipelineRate}/{GroupTimeoutMs} ms scripts={ScriptRate} watching={WatchRate} {Trees} "
        + $"{Proposer} {Gateway} {ChangeLog} gateways={MaxGateways} frame={FrameSize} {Stream} pass={MinRecordsForRepairPass} {Cells}";
}
