using System.CommandLine;
using Firecloud.Bench.Bulk;
using Firecloud.Bench.Fairness;
using Firecloud.Bench.Latency;
using Firecloud.Bench.Persistence;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Suites;
using Firecloud.TestSupport.Processes;

Suite[] suites =
[
    ResultsBench.Suite,
    VersionsBench.Suite,
    BulkBench.Suite,
    AbuseBench.Suite,
    OverloadBench.Suite,
    LatencyBench.Suite,
    GrowthBench.Suite,
    RangesBench.Suite,
    ScriptsBench.Suite,
    CollectionsBench.Suite,
    PersistenceBench.Suite,
    CellsBench.Suite,
    WatchBench.Suite,
    OverheadBench.Telemetry,
    OverheadBench.Idle,
    LossBench.Suite,
    TransportBench.Suite,
    StoreBench.Suite,
];
var root = new RootCommand("Benchmarks Firecloud and compares it with other stores.");
foreach (var suite in suites)
    root.Subcommands.Add(SuiteCommand.Create(suite));
ServerProcess.KillAllOnSignals();
var parsed = root.Parse(args);
var exitCode = await parsed.InvokeAsync();
return parsed.Errors.Count > 0 ? SuiteCommand.CannotRun : exitCode;
