using System.CommandLine;
using System.Numerics;
using Firecloud.Bench.Load;
using static System.FormattableString;
using ProgramVersion = Firecloud.TestSupport.Processes.ProgramVersion;
using SetupException = Firecloud.TestSupport.Processes.SetupException;

namespace Firecloud.Bench.Runner;

/// <summary>The command line of a suite, which measures the selected rows and prints their report.</summary>
internal static class SuiteCommand
{
    /// <summary>The exit code for an invalid argument or a failed setup.</summary>
    public const int CannotRun = 2;

    public static Command Create(Suite suite)
    {
        var defaults = suite.Defaults;
        var only = new Option<string?>("--only");
        var rounds = CreateNumber("--rounds", "Number of rounds", defaults.Rounds, 1, 99);
        var seconds = CreateNumber("--seconds", "Duration of each run in seconds", defaults.Seconds, 0.1, 600);
        var warm = CreateNumber("--warm", "Minimum warm-up of each cluster in seconds", defaults.WarmSeconds, 0, 600);
        var maxWarm = CreateNumber("--max-warm", "Seconds to wait for the JIT compilers", defaults.MaxWarmSeconds, 0, 600);
        var keys = CreateNumber("--keys", "Number of keys", defaults.Keys, Workload.DefaultKeys, 100_000_000);
        var memory = new Option<bool>("--memory") { Description = "Use in-memory storage instead of disk storage." };
        var command = new Command(suite.Name, suite.Description) { only, rounds, seconds, warm, maxWarm };
        if (defaults.Keys > 0)
            command.Add(keys);
        if (defaults.InMemory is not null)
            command.Add(memory);
        foreach (var option in suite.Options)
            command.Add(option);
        var ids = suite.CreateRows(defaults with { Arguments = command.Parse("") }).Select(row => row.Id).Distinct();
        only.Description = $"Comma-separated rows: {string.Join(", ", ids)}.";
        command.SetAction(
            async (parsed, stop) =>
            {
                var plan = new Plan(parsed.GetValue(rounds), parsed.GetValue(seconds), parsed.GetValue(warm))
                {
                    MaxWarmSeconds = parsed.GetValue(maxWarm),
                    Keys = parsed.GetValue(keys),
                    InMemory = parsed.GetValue(memory),
                    Arguments = parsed,
                };
                try
                {
                    return await RunAsync(suite, plan, parsed.GetValue(only), stop);
                }
                catch (SetupException e)
                {
                    await Console.Error.WriteLineAsync(e.Message, CancellationToken.None);
                    return CannotRun;
                }
            }
        );
        return command;
    }

    private static async Task<int> RunAsync(Suite suite, Plan plan, string? only, CancellationToken stop)
    {
        var rows = suite.SelectRows(plan, only);
        var conditions = DescribeConditions(suite, plan);
        var peers = await ReadPeerVersionsAsync(rows);
        await using var stores = new StoreManager(suite.PausesIdleStores);
        var samples = await new MetricRunner(stores, plan).RunAsync(rows.SelectMany(row => row.Metrics), stop);
        var report = new Report(rows, samples, conditions) { Peers = peers };
        if (suite.CreateDetails is not null)
            Console.Write($"\n{suite.CreateDetails(report).ToText()}");
        Console.WriteLine($"\n{report.ToTable().ToText()}\n{report.Summary}\n{report.Conditions}");
        if (Environment.GetEnvironmentVariable("FIRECLOUD_PUBLISH") == "1") // Set by scripts/bench.sh publish.
            suite.Publish?.Invoke(report);
        return report.HasPassed ? 0 : 1;
    }

    private static async Task<Dictionary<ExternalProgram, string>> ReadPeerVersionsAsync(Row[] rows)
    {
        var metrics = rows.SelectMany(row => row.Metrics).Where(metric => metric.UnsupportedReason is null);
        var versions = new Dictionary<ExternalProgram, string>();
        foreach (var peer in metrics.Select(metric => metric.Contender.Cluster.Peer).OfType<ExternalProgram>().Distinct())
            versions.Add(peer, await ProgramVersion.ReadAsync(peer.Name));
        return versions;
    }

    private static string DescribeConditions(Suite suite, Plan plan)
    {
        var commit = Environment.GetEnvironmentVariable("FIRECLOUD_COMMIT") ?? "unknown";
        var model = File.ReadLines("/proc/cpuinfo").FirstOrDefault(l => l.StartsWith("model name", StringComparison.Ordinal));
        var cpu = model?.Split(':', 2)[1].Trim() ?? "unknown CPU";
        var options =
            Invariant($"--rounds {plan.Rounds} --seconds {plan.Seconds} --warm {plan.WarmSeconds}")
            + (plan.MaxWarmSeconds == suite.Defaults.MaxWarmSeconds ? "" : Invariant($" --max-warm {plan.MaxWarmSeconds}"))
            + (plan.Keys == suite.Defaults.Keys ? "" : Invariant($" --keys {plan.Keys}"))
            + (plan.InMemory == true ? " --memory" : "");
        foreach (var option in suite.Options)
        {
            if (plan.Arguments?.GetResult(option) is { Implicit: false } result)
                options += $" {option.Name} {string.Join(' ', result.Tokens)}".TrimEnd();
        }
        if (Environment.GetEnvironmentVariable("FIRECLOUD_COMMIT_BEFORE") is { } baseline)
            options = $"{baseline} {options}";
        return $"Measured with `scripts/bench.sh {suite.Name} {options}` at commit {commit}\n"
            + Invariant($"on {DateTime.UtcNow:yyyy-MM-dd}: {cpu}, {Environment.ProcessorCount} cores, ")
            + $"disk sync {DiskSync.Measure()}.";
    }

    public static Option<T> CreateNumber<T>(string name, string description, T defaultValue, T min, T max)
        where T : struct, INumber<T>
    {
        var option = new Option<T>(name)
        {
            Description = Invariant($"{description} ({min} to {max})."),
            DefaultValueFactory = _ => defaultValue,
        };
        option.Validators.Add(result =>
        {
            var value = result.GetValueOrDefault<T>();
            if (!(value >= min && value <= max)) // The comparison is negated so that NaN is rejected too.
                result.AddError(Invariant($"{name} {value} is out of range. Specify {min} to {max}."));
        });
        return option;
    }
}
