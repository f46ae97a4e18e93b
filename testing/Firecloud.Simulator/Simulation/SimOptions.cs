// SimOptions.cs - what one simulated run is like. Everything is drawn from the seed, most of it switched off in some runs: a run
// with few kinds of faults goes further into their combinations than one with all of them (swarm testing, Groce et al. 2012).
//
// All times are virtual milliseconds.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>What the faults of one run may be.</summary>
[Flags]
internal enum Faults
{
    CutLinks = 1,
    Partition = 2,
    Heal = 4,
    Pause = 8,
    Crash = 16,
    LoseMemory = 32,
    WrongReachability = 64,
    SlowNode = 128,
    Cancel = 256,
    QuietCut = 512,

    /// <summary>What a world may be drawn with; the others belong to swarms.</summary>
    All = 1023,

    /// <summary>A disk fills up, or has room again.</summary>
    FullDisk = 1024,

    /// <summary>A replica finds its store damaged and begins anew, while its coordinator goes on.</summary>
    DamagedStore = 2048,

    /// <summary>
    /// A backup is restored from somewhere: what is asked there from then on gets versions above all of the backup.
    /// </summary>
    Restore = 4096,

    /// <summary>An operator changes members or votes.</summary>
    ChangeMembers = 8192,

    /// <summary>Most types of messages from one node are delayed for 6 to 10 seconds, while the other types pass.</summary>
    Stall = 16384,

    /// <summary>
    /// Partitions the latest owner of shard 0 from all other nodes without that owner detecting it, and restores all other links.
    /// </summary>
    IsolateOwner = 32768,
}

internal sealed record SimOptions
{
    /// <summary>One entry per node.</summary>
    public int[] Votes { get; init; } = [2, 1, 1, 1];

    public int Shards { get; init; } = 1;
    public int Keys { get; init; } = 1;
    public int Clients { get; init; }
    public int Operations { get; init; } = 8;

    /// <summary>Mean time between two calls.</summary>
    public int CallEvery { get; init; } = 20;

    /// <summary>How often each kind of operation is called, by its place in <see cref="Workload"/>.</summary>
    public int[] Weights { get; init; } = [4, 2, 2, 1, 1, 2, 1, 1];

    /// <summary>How often a call is made at the same place as the one before.</summary>
    public double Loyalty { get; init; }

    /// <summary>The share of calls that go to the first key. The remaining calls are spread evenly over all keys.</summary>
    public double HotKeyShare { get; init; }

    /// <summary>Time a caller gives; 0 is for ever.</summary>
    public int Timeout { get; init; }

    /// <summary>Share of calls that a caller tries at several nodes under one id.</summary>
    public double Repeats { get; init; }

    public int Delay { get; init; } = 5;
    public int LocalDelay { get; init; }
    public double Loss { get; init; }
    public double Duplicates { get; init; }

    /// <summary>Share of messages that take up to <see cref="LateBy"/> longer.</summary>
    public double Late { get; init; }
    public int LateBy { get; init; } = 1500;
    public bool Fifo { get; init; }

    /// <summary>A cut link keeps half of what is sent and delivers it when it is healed.</summary>
    public bool CutLinksHold { get; init; }

    public Faults Faults { get; init; }

    /// <summary>Mean time between two faults; 0 is never.</summary>
    public int FaultEvery { get; init; }

    /// <summary>Time until a change of the links is noticed.</summary>
    public int DetectAfter { get; init; } = 100;

    /// <summary>Time that a store needs to sync; 0 is none, and nothing is ever unsynced.</summary>
    public int SyncTime { get; init; }

    /// <summary>Somebody watches all keys, and has to know them in the end.</summary>
    public bool Watches { get; init; }

    /// <summary>The bounds of each replica's change log.</summary>
    public ChangeLogLimits ChangeLog { get; init; } = new();

    /// <summary>Members may change: there are machines to spare.</summary>
    public bool Changes { get; init; }

    /// <summary>A node that lost its memory takes it over from a quorum of others; else it stays out.</summary>
    public bool Recovers { get; init; }

    /// <summary>Pause between two comparisons of hash trees; 0 is none, and no tombstones are tidied up either.</summary>
    public int CompareEvery { get; init; }

    /// <summary>Whoever is deceived about its links may suspect members instead, wrongly or not.</summary>
    public bool Suspects { get; init; }

    /// <summary>Longer values are large: a Read gets them from the own replica only. Values have 4 or 5 bytes, mostly.</summary>
    public int LargeAbove { get; init; } = 4096;

    /// <summary>Bytes of records that a recovery holds: <see cref="Recovery.MostHeld"/>.</summary>
    public long MostHeld { get; init; } = Recovery.MostHeld;

    /// <summary>Inputs that arrive within this time are flushed together; 0 flushes after each.</summary>
    public int FlushAfter { get; init; }
    public int TickEvery { get; init; } = 25;
    public int AnnounceEvery { get; init; } = 200;
    public bool ThroughCodec { get; init; }

    /// <summary>After the healing, every healthy node has to do a put and a get of its own.</summary>
    public bool AsksEveryNode { get; init; }

    /// <summary>Share of calls that give a value an expiry.</summary>
    public double Expiring { get; init; }

    /// <summary>The share of calls that write a lease.</summary>
    public double Leasing { get; init; }

    /// <summary>
    /// Share of calls that compute a new value on what is there: decimal sums, or with <see cref="Appending"/> other bytes.
    /// </summary>
    public double Updating { get; init; }

    public bool Appending { get; init; }

    /// <summary>
    /// Nothing ever goes wrong, and every call has to end within this many milliseconds; 0 where much goes wrong.
    /// </summary>
    public int HealthyMs { get; init; }

    /// <summary>Until it expires, at most.</summary>
    public int LifeTime { get; init; } = 200;

    /// <summary>Every node's wall clock is wrong by up to this.</summary>
    public int ClockSkew { get; init; }

    public ProposerLimits Proposer { get; init; } = new(10_000, 1000, 100, 100, 20, 0, 0);
    public GatewayLimits Gateway { get; init; } = new(1000, 150, 20, 100);
    public int MaxGateways { get; init; } = 100;

    /// <summary>There are more gateways than a coordinator remembers.</summary>
    public bool ForgetsGateways => MaxGateways < 100;

    public int FrameSize { get; init; } = 48 << 10;

    public static SimOptions Draw(SimRandom r) =>
        new()
        {
            Shards = r.Pick(1, 1, 2, 4),
            Keys = r.Pick(1, 1, 1, 2, 3),
            Clients = r.Pick(0, 1, 1, 2),
            Operations = 6 + r.Next(9),
            CallEvery = r.Pick(5, 20, 60),
            Weights = DrawWeights(r),
            Loyalty = r.Pick(0, 0, 0.5, 0.9),
            Timeout = r.OneIn(4) ? r.Next(50, 1500) : 0,
            Repeats = r.OneIn(8) ? 0.5 : 0,
            Delay = r.Pick(2, 10, 40),
            LocalDelay = r.Pick(0, 0, 2, 20),
            Loss = r.Pick(0, 0.02, 0.05, 0.15),
            Duplicates = r.Pick(0, 0.03, 0.1),
            Late = r.OneIn(4) ? 0 : 1.0 / r.Next(6, 66),
            LateBy = r.OneIn(16) ? 200_000 : r.Pick(300, 1500),
            Fifo = r.OneIn(4),
            CutLinksHold = r.OneIn(2),
            Faults = (Faults)r.Next((int)Faults.All + 1) | Faults.Heal,
            FaultEvery = r.Pick(0, 30, 100, 300),
            DetectAfter = r.Pick(10, 100, 400),
            SyncTime = r.Pick(0, 0, 0, 5, 30),
            Recovers = !r.OneIn(4),
            CompareEvery = r.OneIn(3) ? r.Pick(100, 400) : 0,
            FlushAfter = r.Pick(0, 0, 2, 10),
            TickEvery = r.Pick(15, 50),
            AnnounceEvery = r.Pick(50, 200, 1000),
            ThroughCodec = r.OneIn(2),
            AsksEveryNode = r.OneIn(8),
            Proposer = new(
                10_000,
                r.Pick(0, 1, 1000),
                r.Pick(0, 2, 100),
                r.Pick(40, 100, 300),
                r.Pick(5, 20, 50),
                r.Pick(0, 0, 0, 500),
                r.Pick(0, 0, 0, 300)
            ),
            Gateway = new(1000, r.Pick(40, 150, 400), r.Pick(5, 20), r.Pick(0, 100)),
            MaxGateways = r.OneIn(8) ? 2 : 100, // fewer than there are, or more
            FrameSize = r.OneIn(8) ? 150 : 48 << 10,
        };

    /// <summary>
    /// The same world, where in two of five few batches may be on their way; drawn apart, so that the others stay as they are.
    /// </summary>
    public SimOptions WithBatchWindows(ulong seed)
    {
        var most = (seed % 5) switch
        {
            1 => 1,
            4 => 2,
            _ => int.MaxValue,
        };
        return this with { Proposer = Proposer with { MaxBatches = most }, Gateway = Gateway with { MaxBatches = most } };
    }

    /// <summary>The same world, with suspicions in one of three; drawn apart, so that the others stay as they are.</summary>
    public SimOptions WithSuspicions(ulong seed) => this with { Suspects = seed % 3 == 1 };

    /// <summary>
    /// The same world, in one of four with large values only and in one with both; drawn apart, so that the others stay as they
    /// are.
    /// </summary>
    public SimOptions WithLargeValues(ulong seed) =>
        this with
        {
            LargeAbove = ((seed >> 3) % 4) switch
            {
                2 => -1,
                3 => 4,
                _ => LargeAbove,
            },
        };

    /// <summary>
    /// The same world, where three of four ask a quorum before they ask everybody; drawn apart, so that the others stay as they
    /// are.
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
    /// The same world, where in two of three gets take a shard back; drawn apart, so that the others stay as they are.
    /// </summary>
    public SimOptions WithReclaims(ulong seed) =>
        this with
        {
            Proposer = Proposer with { ReclaimAfterGets = (int)((seed >> 9) % 3) },
        };

    /// <summary>
    /// The same world, with little memory for recoveries in half of them; drawn apart, so that the others stay as they are.
    /// </summary>
    public SimOptions WithLittleMemory(ulong seed) =>
        this with
        {
            MostHeld = ((seed >> 5) % 4) switch
            {
                1 => 1,
                2 => 1000,
                _ => MostHeld,
            },
        };

    /// <summary>
    /// The same world, with values that expire in one of four; drawn apart, so that the others stay as they are.
    /// </summary>
    public SimOptions WithExpiry(ulong seed)
    {
        if (seed % 4 != 3)
            return this;
        var r = new SimRandom(seed ^ 0xE791);
        return this with
        {
            Expiring = r.Pick(0.2, 0.4, 0.7),
            LifeTime = r.Pick(20, 100, 400),
            ClockSkew = r.Pick(0, 20, 200, 2000),
        };
    }

    private static int[] DrawWeights(SimRandom r)
    {
        var weights = new int[Workload.Kinds];
        for (var i = 0; i < weights.Length; i++)
            weights[i] = r.OneIn(3) ? 0 : 1 + r.Next(4);
        weights[0] = 2 + r.Next(4); // without gets little is seen
        return weights;
    }

    // The record's own text would not show the arrays.
    public override string ToString() =>
        $"votes={string.Join(',', Votes)} shards={Shards} keys={Keys} hot={HotKeyShare} clients={Clients} operations={Operations}/{CallEvery} ms "
        + $"weights={string.Join(',', Weights)} loyalty={Loyalty} timeout={Timeout} repeats={Repeats}\n  "
        + $"delay={Delay} local={LocalDelay} loss={Loss} duplicates={Duplicates} late={Late:f3}/{LateBy} ms fifo={Fifo} "
        + $"holds={CutLinksHold} faults=[{Faults}]/{FaultEvery} ms detect={DetectAfter} sync={SyncTime} changes={Changes} recovers={Recovers} compare={CompareEvery}\n  "
        + $"flush={FlushAfter} tick={TickEvery} announce={AnnounceEvery} codec={ThroughCodec} suspects={Suspects} largeAbove={LargeAbove} everyNode={AsksEveryNode} expiring={Expiring}/{LifeTime} ms leasing={Leasing} skew={ClockSkew} updating={Updating}/{Appending} watches={Watches} healthy={HealthyMs} "
        + $"{Proposer} {Gateway} {ChangeLog} gateways={MaxGateways} frame={FrameSize} held={MostHeld}";
}
