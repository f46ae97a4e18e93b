// Scripted schedules for mutants that random simulation detects rarely or never. Each schedule produces a linearizable history
// with the unmodified protocol and a violation with its mutant.
using System.Text;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal static partial class Scripts
{
    /// <summary>
    /// Gets the scripts by name. A script's name is the name of the mutant that it detects, followed by a comma and a variant if
    /// the mutant has several scripts.
    /// </summary>
    public static IReadOnlyDictionary<string, Action<Script>> ByName { get; } =
        new Dictionary<string, Action<Script>>
        {
            ["heardabove"] = HeardInAnExchange,
            ["heardabove, an increment"] = HeardBeforeAnIncrement,
            ["heardabove, in a recovery"] = HeardInARecovery,
            ["newestcounted"] = ValueOfAnOutdatedAnswer,
            ["nolives"] = Amnesia,
            ["countheard"] = HeardInRecovery,
            ["joinread"] = GetAtADeposedOwner,
            ["oldconfirm"] = GetJoinsAnOldConfirm,
            ["belowfloor"] = AttemptBelowItsFloor,
            ["keepballot"] = BallotKept,
            ["nochosen"] = GetOfAWriteInFlight,
            ["nofence"] = NoThatIsWrittenNowhere,
            ["repeated"] = AnswerThatComesTwice,
            ["repeatedrequests"] = RequestThatComesTwice,
            ["reordered"] = RequestOvertaken,
            ["forgottenorder"] = RequestOvertakenAndForgotten,
            ["samepath"] = RequestPassedOn,
            ["lowretry"] = RetryUnderALowerBallot,
            ["blindanyballot"] = AttemptUnderAnotherBallot,
            ["noregister"] = LifeNotNoted,
            ["droppedfirst"] = LatePutAfterRecovery,
            ["nodropped"] = LatePutAfterDrop,
            ["exchangefree"] = LateRepair,
            ["rewriteold"] = TwoTooOld,
            ["rewriteold, both decided"] = TwoTooOldThatAreDecided,
            ["believedreport"] = ReportOfAFastClock,
            ["expiredno"] = NoBeforeAnExpiry,
            ["toldexpired"] = OwnerWithASlowClockFollows,
            ["leasebyclock"] = LeaseAndAFastClock,
            ["readerexpires"] = ReaderWithAFastClock,
        };

    /// <summary>Returns the name of the mutant that a script detects.</summary>
    public static string TrapOf(string name) => name.Split(',')[0];

    public static SimResult Play(string name, Rules rules)
    {
        var script = new Script(rules);
        ByName[name](script);
        return script.Result() with { Why = string.Join('\n', script.Log) };
    }

    // Node 1 promises node 2's ballot and then loses its state, before the master's response completes the quorum for node 2.
    private static void Amnesia(Script s)
    {
        s.Call(3, Exchange(101)); // Node 3 becomes the owner, and all replicas store 101.
        s.DeliverAll();
        s.At(2).Saw(s.At(0).Promised);
        s.Call(2, Exchange(202)); // Node 2 sends a Prepare that only node 1 receives.
        s.Deliver(p => (p.Asks(ReplicaAsk.Lookup) && p.To == 1) || (p.Answers() && p.From == 1));
        s.At(1).Forget(s.World.Nodes[0], s.World.Nodes[2], s.World.Nodes[3]);
        s.Call(3, Exchange(303)); // The old owner writes to nodes 1, 2 and 3.
        s.Deliver(p => (p.Asks(ReplicaAsk.Accept) && p.From == 3 && p.To != 0) || (p.Answers() && p.To == 3) || p.To == 4);
        // The master now receives node 2's Prepare.
        s.Deliver(p => p.Between(0, 2) && (p.Asks(ReplicaAsk.Lookup) || p.Answers()));
        s.Deliver(p => p.Between(0, 1, 2) && (p.Asks(ReplicaAsk.Accept) || p.Answers()));
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Only the master stores an unfinished write, which a newer owner's Prepare at nodes 1, 2 and 3 did not see. Node 1 loses its
    // state and recovers that write from the master. A quorum now stores the write, although the write is not chosen.
    private static void HeardInRecovery(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        s.At(2).Saw(s.At(0).Promised);
        s.Call(3, Put(202)); // This put reaches only the master.
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) && p.To == 0);
        s.Lose(p => p.Asks(ReplicaAsk.Accept) || p.Answers());
        s.Call(2, Exchange(303)); // A newer owner sends a Prepare to nodes 1, 2 and 3.
        s.Deliver(p => (p.Asks(ReplicaAsk.Lookup) && p.To != 0) || p.Answers());
        s.At(1).Forget(s.World.Nodes[0], s.World.Nodes[2]);
        s.Read(0); // This read receives responses from nodes 0 and 1.
        s.Deliver(p => (p.Asks(ReplicaAsk.Read) && p.To < 2) || (p.Answers() && p.To == 0) || p.To == 4);
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) || p.Answers()); // The newer owner's write is chosen.
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // A quorum accepts node 3's write, but the acknowledgements are delayed. Node 2 then takes over and writes a newer value. A
    // later get at node 3 must not return node 3's write without a new Confirm.
    private static void GetAtADeposedOwner(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) && p.To != 2);
        s.At(2).Saw(s.At(0).Promised);
        s.Call(2, Put(303));
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) || (p.Answers() && p.To == 2) || p.To == 4);
        s.Call(3, Operation.Get);
        s.Deliver(p => (p.Answers() && p.To == 3) || p.To == 4);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The replicas acknowledge node 3's Confirm before node 2 takes over. A get that starts after node 2's write must not reuse
    // that Confirm.
    private static void GetJoinsAnOldConfirm(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        s.Call(3, Operation.Get);
        s.Deliver(p => p.Asks(ReplicaAsk.Confirm)); // The acknowledgements stay in transit.
        s.At(2).Saw(s.At(0).Promised);
        s.Call(2, Put(202));
        s.Deliver(p => p.Between(0, 1, 2) || p.To == 4);
        s.Call(3, Operation.Get);
        s.DeliverAll();
    }

    // An increment specifies a ballot below its gateway's floor, which a write to another key has raised. If the increment runs
    // under that ballot, its deduplication entry is evicted with a version below the floor, and the retry wrongly concludes that
    // it was never applied.
    private static void AttemptBelowItsFloor(Script s)
    {
        s.Call(3, Put(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        s.At(2).Saw(ballot);
        s.Call(2, Put(50), key: 1);
        s.Deliver(p => p.Between(0, 1, 2) || p.To == 4);
        s.Lose(_ => true);
        var increment = s.CallNaming(3, Operation.Increment(1), ballot, s.Floor);
        s.Deliver(p => p.Between(3)); // The increment reaches only node 3's local replica.
        s.Lose(_ => true);
        s.At(1).Saw(s.At(0).Promised);
        for (var i = 1; i <= 4; i++)
        {
            s.Call(1, Exchange(1000 * i));
            s.Deliver(p => p.Between(1, 2, 3) || p.To == 4);
        }
        s.Arrives(increment, 1, attempt: 2, ballot);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Node 2 completes a Prepare at {0, 2}, which is a quorum in epoch 1. In epoch 3, {1, 3} is a quorum that has not seen node
    // 2's ballot.
    private static void BallotKept(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        s.At(2).Saw(s.At(0).Promised);
        s.Call(2, Exchange(303));
        s.Deliver(p => (p.Asks(ReplicaAsk.Lookup) && p.To is 0 or 2) || (p.Answers() && p.To == 2));
        s.Lose(_ => true);
        var third = new Configuration(s.World.Configuration.Members, new Votes([1, 2, 1, 1]), 1, epoch: 3);
        for (var node = 0; node < 4; node++)
            s.At(node).Adopt(new ConfigurationRecord(third), keepsCoordinator: node == 2);
        s.Deliver(p => p.Message is ConfigurationAdopted);
        s.Call(3, Exchange(404));
        s.Deliver(p => p.Between(1, 3) || p.To == 4);
        s.Lose(_ => true);
        // Advance time so that node 2 retransmits its pending requests.
        s.World.Nodes[2].Coordinator!.OnTick(1_000_000);
        s.World.Nodes[2].Flush();
        s.Deliver(p => p.Between(0, 2) || p.To == 4); // Nodes 0 and 2 form a quorum only in epoch 1.
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    private static Operation Put(int value) => Operation.Put(Text(value));

    private static Operation Exchange(int value) => Operation.Put(Text(value), returnsOld: true);

    private static byte[] Text(int value) => Encoding.ASCII.GetBytes($"{value}");
}
