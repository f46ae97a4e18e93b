// Runs the simulator with fixed seeds in every build. scripts/sim.sh runs it with new random seeds.
using System.Reflection;
using Firecloud.Simulator;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Mutation;
using Firecloud.Simulator.Options;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Simulator;

public sealed class SimulationTests
{
    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_safety_or_liveness_violation_in_1000_runs() => Simulate(seeds: 1000);

    [Fact, Trait("Category", "Soak")]
    public void Simulation_finds_no_violation_in_10_000_runs() => Simulate(seeds: 10_000);

    private static void Simulate(ulong seeds)
    {
        for (var seed = 0ul; seed < seeds; seed++)
        {
            var result = new Simulation(seed, GetBasicSwarm(seed)).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        }
    }

    // Half of the seeds use one of the three swarms (simulation profiles) that combine all kinds of faults.
    private static Swarm GetBasicSwarm(ulong seed) =>
        (seed % 8) switch
        {
            0 or 4 => Swarms.Broad,
            2 => RangeSwarms.AllFaults,
            6 => OverloadSwarms.AllFaults,
            _ => Swarms.Basic[(int)(seed / 2 % (ulong)Swarms.Basic.Count)],
        };

    [Fact]
    public void Default_search_runs_every_declared_swarm_and_finds_no_violation()
    {
        var declared = typeof(Swarm)
            .Assembly.GetTypes()
            .SelectMany(type => type.GetProperties(BindingFlags.Public | BindingFlags.Static))
            .Where(property => property.PropertyType == typeof(Swarm))
            .Select(property => ((Swarm)property.GetValue(null)!).Name)
            .ToHashSet();
        for (var seed = 0; seed < Swarms.All.Count; seed++)
        {
            var result = new Simulation((ulong)seed).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
            declared.Remove(result.Simulation.Swarm.Name);
        }
        Assert.Empty(declared);
    }

    // Detects nondeterminism from per-process hash codes, and from state that leaks from one run into the next.
    [Fact, Trait("Category", "Extended")]
    public Task Simulations_are_deterministic_across_processes_and_run_order() => CompareTracesAsync(seeds: 2);

    [Fact, Trait("Category", "Soak")]
    public Task Simulations_are_deterministic_across_processes_and_run_order_for_100_seeds() => CompareTracesAsync(seeds: 100);

    private static async Task CompareTracesAsync(ulong seeds)
    {
        var command = Command.Dotnet(typeof(Simulation).Assembly.Location, "--traces", $"{seeds}");
        var running = Command.RunAsync(command, maxDuration: TimeSpan.FromMinutes(10));
        var traces = SimulationProgram.GetTraces(Swarms.All.Reverse(), seeds).Order().ToList();
        var other = await running;
        Assert.True(other.ExitCode == 0, other.Errors);
        Assert.Equal(traces, other.Output.Split(Environment.NewLine, StringSplitOptions.RemoveEmptyEntries).Order());
    }

    [Fact, Trait("Category", "Extended")]
    public void Same_seed_replays_the_same_run()
    {
        var traces = new HashSet<ulong>();
        for (var seed = 0ul; seed < 100; seed++)
        {
            var (first, replay) = (
                new Simulation(seed, GetBasicSwarm(seed)),
                new Simulation(seed, GetBasicSwarm(seed)) { Log = [] }
            );
            first.Run();
            replay.Run();
            Assert.Equal((first.TraceHash, first.EventCount, first.NowMs), (replay.TraceHash, replay.EventCount, replay.NowMs));
            Assert.True(traces.Add(first.TraceHash), $"Seed {seed} produced the same run as an earlier seed.");
        }
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_exercises_the_failure_and_expiration_paths()
    {
        var (done, unknown, issuedAfterFaults, recovered, unaccepted, expired) = (0, 0, 0, 0, 0, 0);
        for (var seed = 0ul; seed < 400; seed++)
        {
            var simulation = new Simulation(seed, GetBasicSwarm(seed));
            simulation.Run();
            done += simulation.Workload.Operations.Count(a => a.Result.Kind == Firecloud.Protocol.Model.ResultKind.Done);
            unknown += simulation.Workload.Operations.Count(a => a.Result.Kind == Firecloud.Protocol.Model.ResultKind.Unknown);
            issuedAfterFaults += simulation.Workload.Operations.Count(a => a.MustSucceed);
            recovered += simulation.Nodes.Count(n => n.HasCompleteState && n.Store.CrashVector[n.Id] > 0);
            expired += simulation.Nodes.Count(n =>
                n.HasCompleteState
                && simulation.Keys.Any(k => HasExpired(n.Store.Get(k.Shard(simulation.Options.Shards), k).Record))
            );
            unaccepted += simulation.Nodes.Count(n =>
                n.HasCompleteState && simulation.Keys.Any(k => n.Store.Get(k.Shard(simulation.Options.Shards), k).IsUnaccepted)
            );
        }
        // A simulator that stopped injecting faults or issuing operations would still pass every other test.
        Assert.True(
            done > 2000 && unknown > 20 && issuedAfterFaults > 400 && recovered > 20 && unaccepted > 5 && expired > 20,
            $"Coverage is too low: done {done}, unknown {unknown}, issued after faults ended {issuedAfterFaults}, recovered {recovered}, unaccepted {unaccepted}, expired {expired}"
        );
    }

    [Fact]
    public void Default_search_exchanges_heartbeats_in_at_least_a_quarter_of_its_runs()
    {
        var options = Enumerable.Range(0, 2000).Select(seed => Swarms.ForSeed((ulong)seed).ForSeed((ulong)seed)).ToList();
        Assert.InRange(options.Count(each => each.ExchangesHeartbeats), options.Count / 4, options.Count);
        Assert.Contains(options, each => each.InterruptsBootstrap);
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulated_nodes_detect_old_copies_of_their_stores_and_recover()
    {
        var results = Enumerable.Range(0, 50).Select(seed => new Simulation((ulong)seed, Swarms.Restarting).Run()).ToList();
        Assert.All(results, result => Assert.True(result.IsOk, result.IsOk ? "" : result.Report()));
        Assert.InRange(results.Sum(result => result.Simulation.DetectedOldCopies), 20, int.MaxValue);
    }

    [Fact]
    public void Simulation_checks_returned_and_omitted_keys_when_a_run_has_range_reads()
    {
        var (returned, omitted, changedMembers) = (0, 0, 0);
        for (var seed = 0ul; seed < 50; seed++)
        {
            var simulation = new Simulation(seed, RangeSwarms.AllFaults);
            var reads = simulation.Run().Operations.Intersect(simulation.Ranges!.Reads).ToList();
            returned += reads.Count(a => a.Result.Value is not null);
            omitted += reads.Count(a => a.Result.Value is null);
            changedMembers += simulation.Group.Newest.Configuration.Epoch > simulation.Configuration.Epoch ? 1 : 0;
        }
        Assert.True(
            returned > 200 && omitted > 200 && changedMembers > 0,
            $"Coverage is too low: returned {returned}, omitted {omitted}, runs with membership changes {changedMembers}"
        );
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_violation_and_refuses_requests_as_busy_under_overload()
    {
        var busy = 0;
        for (var seed = 0ul; seed < 300; seed++)
        {
            var result = new Simulation(seed, seed % 2 == 0 ? OverloadSwarms.AllFaults : OverloadSwarms.Eviction).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
            busy += result.Operations.Count(a => a.Result.Reason == Firecloud.Protocol.Model.RefusalCode.Busy);
        }
        Assert.True(busy > 20, $"Coverage is too low: {busy} requests were refused as busy.");
    }

    [Fact]
    public void Simulation_finds_no_violation_when_a_watcher_resumes_after_members_have_restarted()
    {
        for (var seed = 0ul; seed < 30; seed++)
        {
            var result = new Simulation(seed, WatchSwarms.ResumingAfterRestarts).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        }
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_violation_and_covers_every_outcome_when_a_run_has_transactions()
    {
        var coverage = new TransactionCoverage();
        foreach (var swarm in TransactionSwarms.All.Append(CellLogSwarms.Losses))
        {
            var seeds =
                swarm == TransactionSwarms.AllFaults ? 100ul
                : swarm == TransactionSwarms.LongHistories ? 3ul
                : 20ul;
            for (var seed = 0ul; seed < seeds; seed++)
            {
                var result = new Simulation(seed, swarm).Run();
                Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
                coverage.Add(result.Simulation);
            }
        }
        Assert.True(coverage.Counts.Values.Min() >= 5, $"Coverage is too low: {coverage}");
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_of_Redis_connections_finds_no_violation_and_covers_every_command_group_event()
    {
        var coverage = new TransactionCoverage();
        foreach (var swarm in GroupSwarms.All.Append(OutageSwarms.Outage))
        {
            var seeds =
                swarm == GroupSwarms.AllFaults ? 300ul
                : swarm == GroupSwarms.LongHistories ? 2ul
                : 20ul;
            for (var seed = 0ul; seed < seeds; seed++)
            {
                var result = new Simulation(seed, swarm).Run();
                Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
                coverage.Add(result.Simulation);
            }
        }
        Assert.True(Enum.GetNames<GroupEvent>().All(name => coverage.Counts[name] >= 3), $"Coverage is too low: {coverage}");
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_of_collections_finds_no_violation_and_covers_every_B_tree_event()
    {
        var coverage = new TransactionCoverage();
        foreach (var swarm in TreeSwarms.All)
        {
            for (var seed = 0ul; seed < (swarm == TreeSwarms.Races ? 30ul : 15ul); seed++)
            {
                var result = new Simulation(seed, swarm).Run();
                Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
                coverage.Add(result.Simulation);
            }
        }
        Assert.True(Enum.GetNames<TreeEvent>().All(name => coverage.Counts[name] > 0), $"Coverage is too low: {coverage}");
    }

    [Fact]
    public void Simulation_finds_no_write_that_takes_effect_after_it_was_undone()
    {
        foreach (var swarm in LateWriteSwarms.All)
        {
            for (var seed = 0ul; seed < 25; seed++)
            {
                var result = new Simulation(seed, swarm).Run();
                Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
            }
        }
    }

    [Fact]
    public void Simulation_finds_that_every_backup_is_a_consistent_snapshot()
    {
        foreach (var swarm in BackupSwarms.All)
        {
            var results = Enumerable.Range(0, 20).Select(seed => new Simulation((ulong)seed, swarm).Run()).ToList();
            Assert.All(results, result => Assert.True(result.IsOk, result.IsOk ? "" : result.Report()));
            Assert.InRange(
                results.Sum(result => result.Simulation.Transactions!.Snapshots.Count(s => s.IsComplete)),
                10,
                int.MaxValue
            );
        }
    }

    private static bool HasExpired(Firecloud.Protocol.Model.Record record) =>
        record.IsTombstone && record.RecentRequests.Count > 0 && !record.IsUnchangedSince(record.RecentRequests[^1]);

    [Fact]
    public void Failure_report_contains_the_seed_the_options_and_the_counterexample()
    {
        var mutant = Mutant.GetByName("RetryIgnoresDedupWatermark");
        var result = Enumerable
            .Range(0, (int)MutantSeeds.MaxSchedules)
            .Select(s => mutant.RunFocused((ulong)s))
            .First(r => r.Failure == FailureKind.NotLinearizable);
        var report = result.Report();
        Assert.Contains($"scripts/sim.sh --seed {result.Simulation.Seed}", report, StringComparison.Ordinal);
        Assert.Contains("shards=", report, StringComparison.Ordinal);
        Assert.Contains("No linearization exists for these", report, StringComparison.Ordinal);
    }
}
