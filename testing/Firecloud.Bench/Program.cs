using System.CommandLine;
using System.Globalization;
using Firecloud.Bench.Applications;
using Firecloud.Bench.Bulk;
using Firecloud.Bench.Cells;
using Firecloud.Bench.Fairness;
using Firecloud.Bench.Latency;
using Firecloud.Bench.Locks;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Suites;
using Firecloud.Bench.Sweep;
using Firecloud.TestSupport.Processes;

if (args is [LockCallers.CommandName, var address, var endAt])
{
    await LockCallers.RunAsync(address, long.Parse(endAt, CultureInfo.InvariantCulture));
    return 0;
}

Suite[] suites =
[
    ResultsBench.Suite,
    ApplicationsBench.Suite,
    VersionsBench.Suite,
    NetworksBench.Suite,
    BulkBench.Suite,
    AbuseBench.Suite,
    TransactionsBench.Suite,
    RangesBench.Suite,
    CollectionsBench.Suite,
    StreamsBench.Suite,
    CellsBench.Suite,
    CommitsBench.Suite,
    WatchBench.Suite,
    LocksBench.Suite,
    LogsBench.Suite,
];
var root = new RootCommand("Benchmarks Firecloud and compares it with other stores.");
foreach (var suite in suites)
    root.Subcommands.Add(SuiteCommand.Create(suite));
root.Subcommands.Add(SweepCommand.Create());
ServerProcess.KillAllOnSignals();
var parsed = root.Parse(args);
var exitCode = await parsed.InvokeAsync();
return parsed.Errors.Count > 0 ? SuiteCommand.CannotRun : exitCode;
