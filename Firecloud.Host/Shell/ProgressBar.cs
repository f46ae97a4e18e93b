using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Spectre.Console;

namespace Firecloud.Host.Shell;

/// <summary>
/// Shows the progress of a backup, restore, export, import or deletion. The bar is drawn on standard error, because standard
/// output may carry data.
/// </summary>
internal static class ProgressBar
{
    /// <summary>
    /// Runs an operation and shows its progress, unless JSON output is selected. If an output stream is redirected, the progress
    /// is printed as lines.
    /// </summary>
    public static async Task<T> RunAsync<T>(bool json, Func<IProgress<BulkProgress>?, Task<T>> run)
    {
        if (json || Console.IsErrorRedirected || Console.IsOutputRedirected)
            return await run(json ? null : new LineReporter());
        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(Console.Error) });
        return await console
            .Progress()
            .AutoClear(true)
            .Columns(new TaskDescriptionColumn(), new ProgressBarColumn())
            .StartAsync(context => run(new BarReporter(context)));
    }

    private static string Describe(BulkProgress value)
    {
        var culture = CultureInfo.InvariantCulture;
        string?[] parts =
        [
            value.Fraction > 0 ? $"{(int)(100 * value.Fraction)}%" : null,
            string.Create(culture, $"{value.Records:N0} keys"),
            value.Bytes > 0 ? string.Create(culture, $"{value.Bytes / 1e6:N1} MB") : null,
            value.RecordsPerSecond > 0 ? string.Create(culture, $"{value.RecordsPerSecond:N0} keys/s") : null,
            value.RemainingTime is { Ticks: > 0 } time
                ? $"{(int)time.TotalHours}:{time.Minutes:00}:{time.Seconds:00} left"
                : null,
        ];
        return $"{value.Step}: {string.Join(", ", parts.OfType<string>())}";
    }

    /// <summary>Prints progress lines infrequently enough for a log file. A short operation prints nothing.</summary>
    private sealed class LineReporter : IProgress<BulkProgress>
    {
        private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);

        private readonly Stopwatch _sincePrinted = Stopwatch.StartNew();

        public void Report(BulkProgress value)
        {
            if (_sincePrinted.Elapsed < Interval)
                return;
            _sincePrinted.Restart();
            Printer.PrintError(Describe(value));
        }
    }

    private sealed class BarReporter(ProgressContext context) : IProgress<BulkProgress>
    {
        private (string Step, ProgressTask Task)? _currentStep;

        public void Report(BulkProgress value)
        {
            if (_currentStep is not { } current || current.Step != value.Step)
            {
                _currentStep?.Task.StopTask();
                current = (value.Step, context.AddTask(value.Step, maxValue: 1));
                _currentStep = current;
            }
            current.Task.Value = value.Fraction;
            current.Task.Description = Describe(value);
        }
    }
}
