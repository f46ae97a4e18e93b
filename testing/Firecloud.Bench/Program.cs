// The command-line entry point of the benchmarks. Comparisons run all stores on the local machine, in alternating order.
using System.CommandLine;
using Firecloud.Bench.Cluster;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Peers.Ranges;
using Firecloud.Bench.Storage;
using Firecloud.Bench.Targets;
using Firecloud.Bench.Transport;
using Firecloud.TestSupport.Processes;

var root = new RootCommand("Benchmarks Firecloud and compares it with other stores.");
root.Subcommands.Add(TransportBench.Command());
root.Subcommands.Add(StressBench.LossCommand());
root.Subcommands.Add(StressBench.OverloadCommand());
root.Subcommands.Add(StoreBench.Command());
root.Subcommands.Add(DurableBench.Command());
root.Subcommands.Add(ComparisonBench.Command());
root.Subcommands.Add(VersionsBench.Command());
root.Subcommands.Add(VersionsBench.TelemetryCommand());
root.Subcommands.Add(TargetsBench.Command());
root.Subcommands.Add(GrowthBench.Command());
root.Subcommands.Add(RangesBench.Command());
root.Subcommands.Add(ReplaceBench.Command());
root.Subcommands.Add(ClientsBench.Command());
root.Subcommands.Add(WatchBench.Command());
root.Subcommands.Add(OwnerThreadBench.Command());
ServerProcess.KillAllOnSignals();
return await root.Parse(args).InvokeAsync();
