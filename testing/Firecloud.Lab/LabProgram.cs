// The entry point of scripts/lab.sh. The program runs scenarios in sequence, prints one line per scenario and then prints the
// result tables. See docs/internals/fault-injection.md for the columns and exit codes.
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text.Json;
using Firecloud.Lab.Bottleneck;
using Firecloud.Lab.Cells;
using Firecloud.Lab.Endurance;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Network;
using Firecloud.Lab.Report;
using Firecloud.Lab.Runs;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Grpc.Core;

namespace Firecloud.Lab;

/// <summary>The command-line entry point of the fault-injection test runner.</summary>
internal static class LabProgram
{
    private const int ExitFailed = 1;
    private const int ExitBadArguments = 2;
    private const int ExitTargetMissed = 3;
    private const int ExitUnsupported = 4;
    private const int ExitInterrupted = 130;

    // The scenarios that test the core availability guarantees. MissionTests checks the same guarantees in a single process.
    private static readonly string[] MissionSuite =
    [
        "chain-end",
        "chain-inside",
        "kill-master",
        "kill-others",
        "kill-two",
        "master-alone",
        "no-quorum",
        "split",
    ];
    private static readonly JsonSerializerOptions Json = new() { WriteIndented = true };

    /// <summary>Parses the arguments and runs the selected scenarios or the compare command.</summary>
    /// <param name="args">The command-line arguments.</param>
    /// <returns>The exit code.</returns>
    public static async Task<int> RunAsync(string[] args)
    {
        try
        {
            return args switch
            {
                ["compare", .. var directories] => Compare(directories),
                ["report", var directory] => ReportEndurance(directory),
                _ => await RunAsync(LabArguments.Parse(args)),
            };
        }
        catch (Exception e) when (e is ScenarioException or FileNotFoundException or DirectoryNotFoundException)
        {
            await Console.Error.WriteLineAsync(e.Message);
            return ExitBadArguments;
        }
        catch (OperationCanceledException)
        {
            await Console.Error.WriteLineAsync(
                "The run was interrupted. All processes and network namespaces that it created were removed."
            );
            return ExitInterrupted;
        }
    }

    private static async Task<int> RunAsync(LabArguments arguments)
    {
        var all = ScenarioFile.LoadAll();
        if (arguments.List)
        {
            foreach (var scenario in all)
                Console.WriteLine($"{scenario.Name, -24} {scenario.Description}");
            foreach (var (name, description) in CellScenarios.Descriptions)
                Console.WriteLine($"{$"cells {name}", -24} {description}");
            return 0;
        }
        if (LabNetwork.UnsupportedReason is { } reason)
        {
            await Console.Error.WriteLineAsync($"The fault-injection tests cannot run on this machine. {reason}");
            return ExitUnsupported;
        }
        using var stop = new CancellationTokenSource();
        using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Cancel);
        using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Cancel);
        await LabSlot.CleanAllAsync();
        Directory.CreateDirectory(arguments.Out);
        if (arguments.Names is ["cells", ..])
            return await RunCellsAsync(arguments, stop.Token);
        if (arguments.Names is ["bottleneck", ..])
            return await RunBottleneckAsync(arguments, stop.Token);
        if (arguments.Names is ["outages", ..])
            return await CompareOutagesAsync(all, arguments, stop.Token);
        if (arguments.Names is ["endurance"])
        {
            await EnduranceRun.RunAsync(arguments, stop.Token);
            return ReportEndurance(arguments.Out);
        }
        var setupFailures = new List<string>();
        var results = await RunAllAsync(SelectScenarios(all, arguments), arguments, setupFailures, stop.Token);
        var table = LabTables.FormatRun(results);
        await File.WriteAllTextAsync(Path.Combine(arguments.Out, "table.md"), table);
        Console.WriteLine($"\n{table}\nTimelines, logs and results: {arguments.Out}");
        return PrintProblemsAndGetExitCode(results, setupFailures);

        void Cancel(PosixSignalContext context)
        {
            context.Cancel = true;
            stop.Cancel();
        }
    }

    private static async Task<int> CompareOutagesAsync(
        IReadOnlyList<Scenario> all,
        LabArguments arguments,
        CancellationToken stop
    )
    {
        var etcdVersion = await ProgramVersion.ReadAsync("etcd");
        string[] names = arguments.Names.Count > 1 ? [.. arguments.Names.Skip(1)] : OutageTable.Scenarios;
        var scenarios = SelectScenarios(all, arguments with { Names = names });
        var setupFailures = new List<string>();
        var firecloud = await RunStoreAsync("firecloud");
        var etcd = await RunStoreAsync("etcd");
        // A missed target is a valid measurement, whereas a failed run is not.
        if (PrintProblemsAndGetExitCode([.. firecloud, .. etcd], setupFailures) == ExitFailed)
            return ExitFailed;
        var table = OutageTable.Format(firecloud, etcd, etcdVersion);
        OutageTable.Section.Write(table);
        Console.WriteLine($"\n{table}\nUpdated {OutageTable.Section.Page}. Timelines, logs and results: {arguments.Out}");
        return 0;

        Task<List<ScenarioResult>> RunStoreAsync(string store)
        {
            var directory = Directory.CreateDirectory(Path.Combine(arguments.Out, store)).FullName;
            return RunAllAsync(scenarios, arguments with { Peer = store, Out = directory }, setupFailures, stop);
        }
    }

    private static async Task<int> RunCellsAsync(LabArguments arguments, CancellationToken stop)
    {
        var report = await CellScenarios.RunAsync(CellScenarios.Select([.. arguments.Names.Skip(1)]), arguments, stop);
        Console.WriteLine($"\n{report.Table}\nLogs and results: {arguments.Out}");
        foreach (var line in report.Failures.Select(f => $"FAILED {f}").Concat(report.MissedTargets.Select(m => $"missed {m}")))
            Console.WriteLine(line);
        return report.Failures.Count > 0 ? ExitFailed
            : report.MissedTargets.Count > 0 ? ExitTargetMissed
            : 0;
    }

    private static async Task<int> RunBottleneckAsync(LabArguments arguments, CancellationToken stop)
    {
        string[] stores = [.. arguments.Names.Skip(1).DefaultIfEmpty(arguments.Peer)];
        if (stores.Except(["firecloud", "etcd"]).FirstOrDefault() is { } unknown)
            throw new ScenarioException($"Unknown store '{unknown}'. Valid names: firecloud, etcd.");
        if (arguments.Profile is not null)
            throw new ScenarioException("The bottleneck run cannot add the delays of a profile. Remove --profile.");
        var results = new List<BottleneckResult>();
        foreach (var store in stores)
        {
            try
            {
                results.Add(await BottleneckRun.RunAsync(store, arguments, stop));
            }
            catch (Exception e) when (IsRunFailure(e))
            {
                Console.WriteLine($"FAILED {store}: could not be run: {e.Message}");
            }
        }
        if (results.Count == 0)
            return ExitFailed;
        var table = BottleneckReport.FormatTable(results, arguments.Bottleneck);
        var chart = BottleneckReport.Draw(results, arguments.Bottleneck);
        await File.WriteAllTextAsync(Path.Combine(arguments.Out, "table.md"), table, stop);
        await File.WriteAllTextAsync(Path.Combine(arguments.Out, "bottleneck.svg"), chart, stop);
        Console.WriteLine($"\n{table}\nTable, chart and logs: {arguments.Out}");
        var missedTargets = results.Where(r => r.Store == "firecloud").SelectMany(r => r.FindMissedTargets()).ToList();
        missedTargets.ForEach(missed => Console.WriteLine($"missed: {missed}"));
        return results.Count < stores.Length ? ExitFailed
            : missedTargets.Count > 0 ? ExitTargetMissed
            : 0;
    }

    private static bool IsRunFailure(Exception e) =>
        e
            is InvalidOperationException
                or TimeoutException
                or IOException
                or RpcException
                or HttpRequestException
                or SetupException;

    private static int ReportEndurance(string directory)
    {
        var (isCorrect, levelsOff, summary) = EnduranceReport.Write(directory);
        Console.WriteLine($"\n{summary}\nReport, plots and logs: {directory}");
        return !isCorrect ? ExitFailed
            : !levelsOff ? ExitTargetMissed
            : 0;
    }

    private static List<Scenario> SelectScenarios(IReadOnlyList<Scenario> all, LabArguments arguments)
    {
        var names =
            arguments.Names is ["all"] ? [.. all.Select(s => s.Name)]
            : arguments.Names is ["mission"] ? MissionSuite
            : arguments.Names is ["health"] ? [.. all.Where(s => s.Diagnosis is not null).Select(s => s.Name)]
            : arguments.Names;
        var chosen = new List<Scenario>();
        foreach (var name in names)
        {
            var scenario = all.FirstOrDefault(s => s.Name == name)
                ?? throw new ScenarioException(
                    $"Unknown scenario '{name}'. Valid names: {string.Join(", ", all.Select(s => s.Name))}."
                );
            scenario = scenario with { Profile = arguments.Profile ?? scenario.Profile };
            if (scenario.ForClusterSize(arguments.Members) is { } adapted)
                chosen.Add(arguments.Seconds is { } s ? adapted.WithDuration(s * 1000) : adapted);
            else
                Console.WriteLine(
                    $"{name}: skipped, because it affects only nodes that a cluster of {arguments.Members} members does not have."
                );
        }
        return chosen;
    }

    private static async Task<List<ScenarioResult>> RunAllAsync(
        List<Scenario> scenarios,
        LabArguments arguments,
        List<string> setupFailures,
        CancellationToken stop
    )
    {
        var runner = new ScenarioRunner(arguments.Peer, arguments.Members, arguments.Out) { Settings = arguments.Settings };
        var results = new List<ScenarioResult>();
        var seed = arguments.Seed ?? Random.Shared.Next(1, 1_000_000);
        Console.WriteLine(
            $"{arguments.Peer}, {arguments.Members} members, {scenarios.Count} scenarios, seed {seed}, {Environment.ProcessorCount} cores"
        );
        foreach (var scenario in scenarios)
        {
            if (await TryRunAsync(runner, scenario, seed, setupFailures, stop) is not { } result)
                continue;
            results.Add(result);
            await File.WriteAllTextAsync(Path.Combine(arguments.Out, $"{scenario.Name}.svg"), TimelineSvg.Draw(result), stop);
            results[^1] = result with { Timeline = null };
            await File.WriteAllTextAsync(
                Path.Combine(arguments.Out, "results.json"),
                JsonSerializer.Serialize(results, Json),
                stop
            );
            var gap = result.LongestGap;
            var locked = result.LockAcquisitions > 0 ? $", {result.LockAcquisitions} lock acquisitions" : "";
            var abandoned = result.AbandonedWrites > 0 ? $", {result.AbandonedWrites} abandoned writes" : "";
            var watched =
                result.WatchEvents > 0
                    ? $", watchers received {result.WatchEvents} changes and {result.WatchGaps} gap events"
                    : "";
            var health = result.HealthSummary is { } effect ? $", {effect}" : "";
            var bank = result.BankSummary is { } summary ? $", {summary}" : "";
            Console.WriteLine(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"{scenario.Name, -24} {result.Verdict}; longest gap {gap?.Ms:0} ms ({gap?.Client}), {result.Operations} operations{abandoned}{locked}{watched}{bank}{health}"
                )
            );
        }
        return results;
    }

    // Runs one scenario. If the scenario cannot be set up, records the failure and returns null, so that the remaining scenarios
    // still run.
    private static async Task<ScenarioResult?> TryRunAsync(
        ScenarioRunner runner,
        Scenario scenario,
        int seed,
        List<string> setupFailures,
        CancellationToken stop
    )
    {
        try
        {
            // Give each attempt its own name, so that it does not overwrite the output files of earlier attempts.
            var result = await ScenarioRepeater.RunAsync(attempt =>
                runner.RunAsync(attempt == 1 ? scenario : scenario with { Name = $"{scenario.Name}.{attempt}" }, seed, stop)
            );
            return result with { Scenario = scenario.Name };
        }
        catch (Exception e) when (IsRunFailure(e))
        {
            Console.WriteLine($"{scenario.Name, -24} could not be run");
            setupFailures.Add($"FAILED {scenario.Name}: could not be run: {e.Message}");
            return null;
        }
    }

    private static int PrintProblemsAndGetExitCode(List<ScenarioResult> results, List<string> setupFailures)
    {
        foreach (var line in setupFailures)
            Console.WriteLine(line);
        foreach (var result in results)
        {
            foreach (var attempt in result.SpoiledAttempts)
                Console.WriteLine($"spoiled {result.Scenario}: {attempt}");
            foreach (var failure in result.Failures)
                Console.WriteLine($"FAILED {result.Scenario}: {failure}");
            foreach (var missed in result.MissedTargets)
                Console.WriteLine($"missed {result.Scenario}: {missed}; {result.DescribeStalls()}");
        }
        var verdicts = results.Select(r => r.Verdict).Concat(setupFailures.Select(_ => "could not be run"));
        Console.WriteLine(string.Join(", ", verdicts.CountBy(verdict => verdict).Select(each => $"{each.Value} {each.Key}")));
        if (setupFailures.Count > 0 || results.Any(r => r.Failures.Count > 0))
            return ExitFailed;
        return results.Any(r => r.MissedTargets.Count > 0) ? ExitTargetMissed : 0;
    }

    private static int Compare(string[] directories)
    {
        if (directories.Length == 0)
            throw new ScenarioException("Usage: compare DIRECTORY... Specify the output directories of earlier runs.");
        var runs = directories
            .Select(f => JsonSerializer.Deserialize<List<ScenarioResult>>(File.ReadAllText(Path.Combine(f, "results.json")))!)
            .ToList();
        Console.Write(LabTables.FormatComparison([.. runs.Where(r => r.Count > 0)]));
        return 0;
    }
}

/// <summary>The command-line arguments of the fault-injection tests.</summary>
internal sealed record LabArguments
{
    public bool List { get; init; }

    public IReadOnlyList<string> Names { get; init; } = ["all"];

    public string Peer { get; init; } = "firecloud";

    public int Members { get; init; } = 4;

    /// <summary>Gets the duration of each scenario or load step in seconds, or null to use its default.</summary>
    public int? Seconds { get; init; }

    /// <summary>Gets the duration of an endurance run.</summary>
    public int Minutes { get; init; } = 90;

    /// <summary>Gets the number of keys that an endurance run loads before it starts.</summary>
    public int Keys { get; init; } = 1_000_000;

    /// <summary>Gets the total number of steps per second across all workloads in an endurance run.</summary>
    public int Rate { get; init; } = 75;

    /// <summary>Gets the number of cells to which an endurance run grows temporarily.</summary>
    public int Cells { get; init; } = 2;

    /// <summary>Gets the profile for every scenario, or null to use the profile in the scenario file.</summary>
    public DeploymentProfile? Profile { get; init; }

    public BottleneckOptions Bottleneck { get; init; } = new();

    public int? Seed { get; init; }

    /// <summary>
    /// Gets the path of a HOCON file with additional settings for the Firecloud nodes, or null if there is none.
    /// </summary>
    public string? Settings { get; init; }

    public string Out { get; init; } = "";

    /// <summary>Parses the command-line arguments.</summary>
    /// <exception cref="ScenarioException">An argument is invalid.</exception>
    public static LabArguments Parse(string[] args)
    {
        var (arguments, names) = (new LabArguments(), new List<string>());
        for (var i = 0; i < args.Length; i++)
        {
            var bottleneck = arguments.Bottleneck;
            arguments = args[i] switch
            {
                "list" => arguments with { List = true },
                "--peer" => arguments with
                {
                    Peer = ReadValue() is "etcd" or "firecloud"
                        ? args[i]
                        : throw InvalidValue("--peer must be etcd or firecloud"),
                },
                "--members" => arguments with { Members = ReadNumber(3, 4) },
                "--profile" => arguments with { Profile = ScenarioFile.ParseProfile(ReadValue()) },
                "--seconds" => arguments with { Seconds = ReadNumber(2, 600) },
                "--minutes" => arguments with { Minutes = ReadNumber(1, 10_080) },
                "--keys" => arguments with { Keys = ReadNumber(100, 100_000_000) },
                "--rate" => arguments with { Rate = ReadNumber(10, 10_000) },
                "--cells" => arguments with { Cells = ReadNumber(1, 2) },
                "--mbits" => With(bottleneck with { MegabitsPerSecond = ReadNumber(2, 1000) }),
                "--queue-ms" => With(bottleneck with { QueueMs = ReadNumber(5, 500) }),
                "--value-bytes" => With(bottleneck with { ValueBytes = ReadNumber(1, 16 << 20) }),
                "--steps" => With(bottleneck with { Steps = [.. ReadValue().Split(',').Select(ParseStep).Order()] }),
                "--connections" => With(bottleneck with { Connections = ReadNumber(1, 9000) }),
                "--forwarded" => With(bottleneck with { IsForwarded = true }),
                "--tcp" => With(bottleneck with { HasCompetitor = true }),
                "--seed" => arguments with { Seed = ReadNumber(0, int.MaxValue) },
                "--out" => arguments with { Out = ReadValue() },
                "--settings" => arguments with
                {
                    Settings = File.Exists(Path.GetFullPath(ReadValue()))
                        ? Path.GetFullPath(args[i])
                        : throw InvalidValue("--settings must be an existing file"),
                },
                _ when args[i].StartsWith('-') => throw new ScenarioException(
                    $"Unknown option '{args[i]}'. To list the options, run scripts/lab.sh --help."
                ),
                _ => AddScenarioName(args[i]),
            };

            string ReadValue() =>
                ++i < args.Length ? args[i] : throw new ScenarioException($"Option {args[i - 1]} requires a value.");

            ScenarioException InvalidValue(string allowed) => new($"{allowed}, but was '{args[i]}'.");

            int ReadNumber(int min, int max) =>
                int.TryParse(ReadValue(), NumberStyles.None, CultureInfo.InvariantCulture, out var number)
                && number >= min
                && number <= max
                    ? number
                    : throw InvalidValue($"{args[i - 1]} must be an integer from {min} to {max}");

            double ParseStep(string text) =>
                double.TryParse(text, CultureInfo.InvariantCulture, out var step) && step is >= 0.01 and <= 100
                    ? step
                    : throw InvalidValue("--steps must be numbers from 0.01 to 100, separated by commas");

            LabArguments With(BottleneckOptions options) => arguments with { Bottleneck = options };

            LabArguments AddScenarioName(string name)
            {
                names.Add(name);
                return arguments;
            }
        }
        if (names.Count > 0)
            arguments = arguments with { Names = names };
        return arguments.Out.Length > 0
            ? arguments
            : arguments with
            {
                Out = Path.Combine(Path.GetTempPath(), $"firecloud-lab-{arguments.Peer}-{arguments.Members}"),
            };
    }
}
